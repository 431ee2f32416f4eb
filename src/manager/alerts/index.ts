export { AlertNotifier } from './notifier.js'
export { QuorumAlert } from './quorum-alert.js'
export { AlertReceivers } from './receivers.js'
export { Sender } from './sender.js'
