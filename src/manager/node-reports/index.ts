// What the managers accept of the reports of nodes (docs/internals/node-reports.md).
export { withDescription } from './description.js'
export { nodeReports } from './feature.js'
export { withConfirmedHostname } from './hostname.js'
export { DESCRIPTION_COST_MIN, STATUS_COST_MIN, WRITE_RATE } from './options.js'
export { acceptedStatus } from './task-status.js'
export { type ReportedWrite, WriteLimiter } from './write-limiter.js'
