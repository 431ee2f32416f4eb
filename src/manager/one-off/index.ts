export { oneOff } from './feature.js'
export { checkSlot } from './new-task.js'
export { stopReason } from './reaper.js'
