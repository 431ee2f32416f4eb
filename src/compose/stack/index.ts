export {
  envFileConflicts,
  findConflicts,
  type NodeVolume,
  newNetworkErrors,
  renamedVolumeWarnings,
  volumesOf,
  withDeployedVolumes,
} from './conflicts.js'
export { hostAddress, replacing } from './host-options.js'
export { oneHostWarnings } from './one-host-warnings.js'
export {
  type Existing,
  inactiveProfileWarnings,
  type Pin,
  planStack,
  type ServiceStep,
  type StackPlan,
  serviceText,
} from './plan.js'
export { planRollback, type RollbackPlan, specChanges } from './rollback-plan.js'
export { type FindFile, isOneShot, networkName, networksOf, serviceSpec } from './spec.js'
export { differences } from './spec-diff.js'
export { hasEnded, hasFailed, type State, slotOf, stateOf } from './state.js'
export {
  deployedSpec,
  hasSchedule,
  isJob,
  isOfProject,
  isOneOffService,
  runsOnce,
  type Service,
  type ServiceSpec,
  STACK,
  type StoredFile,
  type Task,
} from './types.js'
export { checkForSwarm } from './unsupported.js'
