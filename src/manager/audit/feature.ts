import { Audit } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { AuditLog } from './audit-log.js'

/** The part of the audit log that the store keeps. */
export const audit: Feature<AuditLog> = {
  api: { service: Audit, create: (modules) => new AuditLog(forComponent(modules, 'audit')) },
}
