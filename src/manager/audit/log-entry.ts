import type { AuditEvent } from '#proto'
import type { Logger } from '../../common/log.js'

/** Writes an audit entry to the daemon's log. */
export function logAuditEntry(
  logger: Logger,
  { user, address, action, object, stack, details, result, status }: AuditEvent,
): void {
  const fields = Object.entries({ user, address, action, object, stack, details, result, status })
  logger.info('audit', Object.fromEntries(fields.filter(([, value]) => value)))
}
