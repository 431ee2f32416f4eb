export { admitErrorLimit, type ErrorLimitResult, errorLimitOf, errorLimitResult } from './error-limit.js'
export { ReleaseMonitor } from './monitor.js'
export { releaseProblems } from './problems.js'
export { dataRollbackAdvice, latestPointOf } from './rollback-advice.js'
export {
  EPHEMERAL_PORT_MIN,
  expectedPorts,
  type ObservedService,
  type Verification,
  verificationsOf,
} from './verification.js'
