export { admitErrorLimit, type ErrorLimitResult, errorLimitOf, errorLimitResult } from './error-limit.js'
export { failingRoutesOf } from './failing-routes.js'
export { ReleaseMonitor } from './monitor.js'
export { releaseProblems } from './problems.js'
export { dataRollbackAdvice, latestPointOf } from './rollback-advice.js'
export {
  expectedPorts,
  type ObservedService,
  type Verification,
  verificationsOf,
} from './verification.js'
