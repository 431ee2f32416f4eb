export type { AccessStatus, Credential, UserDirectory } from './access/index.js'
export { type AuditedKind, type AuditedObject, logAuditEntry } from './audit/index.js'
export { decisionText } from './autoscale/index.js'
export * from './backups/index.js'
export {
  createCaClient,
  diagnoseCertificateTime,
  type ManagerTime,
  parseJoinToken,
  readIdentity,
} from './ca/index.js'
export type { ChangeBatch, Changes } from './change-tracker.js'
export { checklist, hasOwnHealthCheck, isServer, unavailableChecklist } from './checklist/index.js'
export * from './contract.js'
export { CLUSTER_DEFAULTS, checkClusterInit, localAttachments, remoteAttachments } from './control/index.js'
export {
  currentImagesJson,
  failedPages,
  listImageUpdates,
  listRehearsals,
  listServingRevisions,
  managerImages,
  rehearsalJson,
} from './deploys/index.js'
export type { FilterVerdict, NodeVerdict, ServiceVerdict, TaskVerdict } from './explain/explain.js'
export { losslessObstacle } from './failover/expected-loss.js'
export type { FeatureApis } from './features.js'
export type { DomainExplanation, DomainSummary, GatewayApi, GatewaySummary } from './gateway/index.js'
export { defaultPoolFor } from './ipam/host-routes.js'
export { formatUnlockKey, openNodeKey, parseUnlockKey, sealNodeKey } from './keys/index.js'
export { findLogSource, type LogTarget } from './log-retention/index.js'
export type { MaintenanceApi } from './maintenance/index.js'
export { createManager } from './manager.js'
export { forwardTarget } from './node-proxy/index.js'
export type { TaskContainer } from './node-proxy/task-containers.js'
export {
  AUTOLOCK_HINT,
  autoscalePolicy,
  checkConstraint,
  countVoters,
  desiredReplicas,
  hostnameOf,
  isTerminal,
  isWanted,
  lookUp,
  lookUpPresentNode,
  matchesConstraints,
  NO_LEADER,
  networksOf,
  ranUntilReplaced,
  rollbackRevision,
  specName,
  stackOf,
  stateOf,
  volumeJobId,
} from './objects/index.js'
export { isProjectService } from './objects/one-off.js'
export type { Operation } from './objects/operation-contract.js'
export { checkSlot, stopReason } from './one-off/index.js'
export type { OperationStatus } from './operations/index.js'
export type { ActiveProblem, ClusterStatus, Problem, ServiceSummary, StatusSource } from './problems/index.js'
export { diskProblems, incidentsOf, missingAddressProblem, problemKey, withoutDiskConsumers } from './problems/index.js'
export { retainedProjectFiles } from './project-policy/index.js'
export { listProtection, protectionContext, protectionOf } from './protection/index.js'
export { checkCopyQuota } from './quotas/copy-check.js'
export { quotaConstraintsOf } from './quotas/nodes.js'
export type { InspectedManager } from './raft-inspector.js'
export { MOVES_MAX, type PlannedMove } from './rebalance/contract.js'
export { checkPlannedTasks } from './scheduler/index.js'
export {
  authorizeAdoption,
  authorizeBackup,
  authorizeConversion,
  authorizeCopyRead,
  authorizeMoveCancellation,
  authorizePointRestore,
  authorizeService,
  authorizeVolumeRemoval,
  authorizeVolumeWrite,
  type BackupAccess,
  isGrantedTo,
  isRestricted,
  ownCopyFilter,
  ownerOf,
  ownVolumeFilter,
  type PlannedStack,
  requireAdmin,
  requireStack,
} from './stack-policy/index.js'
export * from './store/index.js'
export { type TimelineFilter, taskLogRedactor } from './timeline/index.js'
export type { ReportedFormerCopy } from './volume-model/index.js'
export { type ClusterVolume, lacksWantedVersion, listVolumes } from './volume-model/index.js'
export { failoverLoss } from './volume-model/standby-state.js'
export { locateSource } from './volumes/locate-source.js'
export { listShortRetentions } from './volumes/point-reach.js'
export { fileSystemProblems } from './volumes/size-checks.js'
