export { BackupService } from './backup-service.js'
export { backupStatus, damageOf, repairRemedy } from './damage.js'
export { dumpFailureText } from './dumps.js'
export { isPartlyLoaded } from './failed-restores.js'
export { backups } from './feature.js'
export { FormerManagerMonitor } from './former-managers.js'
export { isCombined } from './group-restores.js'
export { backupId, chooseSnapshot, needsNewBackup, shortId, stateJobId, volumeOfJob } from './jobs.js'
export { misdatedWarnings } from './order.js'
export { checkOtherClusters } from './other-clusters.js'
export { prepareRebuild } from './rebuild.js'
export { isPlacementPending, projectsLeftDown } from './rebuilt-projects.js'
export { shrinkageRemedy, shrinkageText } from './shrinkage.js'
export { type Backup, type BackupManifest, readBackup, writeBackup } from './swarm-backup-file.js'
export { type RestoredManager, type RestoreOptions, restoreManager } from './swarm-restore.js'
export {
  checkHasCredentials,
  imageRepository,
  parseCredentials,
  parseKey,
  parseTargetUrl,
  stateRepository,
} from './targets.js'
export { lastVerification } from './verifications.js'
