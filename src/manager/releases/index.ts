export { admitErrorLimit, type ErrorLimitResult, errorLimitResult } from './error-limit.js'
export { ReleaseMonitor } from './monitor.js'
export { releaseProblems } from './problems.js'
export { dataRollbackAdvice, latestPointOf } from './rollback-advice.js'
