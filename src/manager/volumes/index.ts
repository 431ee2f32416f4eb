export * from './contract.js'
export { ensureHome, findVolume, restartUsers, switchToStagedCopy } from './homes.js'
export { volumeUses } from './uses.js'
export { VolumeIndex, volumeName } from './volume-index.js'
