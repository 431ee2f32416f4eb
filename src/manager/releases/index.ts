export { acceptanceOf, fitOf, isAccepted, isOfRelease, latestRun, type Release } from './data-fit.js'
export * from './data-releases.js'
export {
  admitErrorLimit,
  type ErrorLimitResult,
  errorLimitOf,
  errorLimitResult,
  errorRateText,
  failingReleaseWarning,
  isWithinErrorLimit,
} from './error-limit.js'
export { failingRoutesOf } from './failing-routes.js'
export { findJob, jobDigest, jobState } from './job-versions.js'
export * from './migrations.js'
export { mismatchOf, mismatchProblems } from './mismatch-problems.js'
export { ReleaseMonitor } from './monitor.js'
export { releaseProblems } from './problems.js'
export { releaseJobs, releaseOfRevision, revisionBeforeMigration, serversOf } from './release-jobs.js'
export { requestRestore } from './restore-choice.js'
export { automaticRollbackProblems } from './rollback-problems.js'
export {
  expectedPorts,
  type ObservedService,
  type Verification,
  verificationsOf,
} from './verification.js'
