export { volumes } from './feature.js'
export { promoteStandby } from './promote-standby.js'
export { VolumeControl } from './volume-control.js'
