export { appendEntries } from './audit-log.js'
export type { AuditedKind, AuditedObject } from './describe.js'
export { audit } from './feature.js'
export { logAuditEntry } from './log-entry.js'
