export { authorizeObject, authorizePayloadUpdate, authorizeService, authorizeSpec } from './authorize.js'
export { isRestricted, requireAdmin, requireStack } from './caller.js'
export { stackPolicy } from './feature.js'
export { isGrantedTo } from './grants.js'
export { ownerOf } from './owners.js'
export type { PlannedStack } from './preflight.js'
export { StackScope } from './scope.js'
export {
  authorizeAdoption,
  authorizeConversion,
  authorizeCopyRead,
  authorizeMoveCancellation,
  ownCopyFilter,
} from './volume-copies.js'
export { VolumeOwners } from './volume-owners.js'
export {
  authorizeBackup,
  authorizePointRestore,
  authorizeVolumeRemoval,
  authorizeVolumeWrite,
  type BackupAccess,
  ownVolumeFilter,
  requireOwnVolume,
} from './volumes.js'
