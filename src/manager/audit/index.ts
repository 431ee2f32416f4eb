export type { AuditedKind, AuditedObject } from './describe.js'
export { audit } from './feature.js'
