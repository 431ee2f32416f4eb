import { NodeAvailability, NodeRole, NodeState, Reachability, UpdateState } from '#proto'
import { enumNames } from './enum-names.js'

/** Docker's names for a node's availability. */
export const availabilities = enumNames<NodeAvailability>('availability', {
  active: NodeAvailability.ACTIVE,
  pause: NodeAvailability.PAUSE,
  drain: NodeAvailability.DRAIN,
})
/** Docker's names for a node's role. */
export const roles = enumNames<NodeRole>('role', { worker: NodeRole.WORKER, manager: NodeRole.MANAGER })

/** Docker's names for the states of nodes. */
export const NODE_STATES: Record<NodeState, string> = {
  [NodeState.NODE_UNKNOWN]: 'unknown',
  [NodeState.NODE_DOWN]: 'down',
  [NodeState.NODE_READY]: 'ready',
  [NodeState.NODE_DISCONNECTED]: 'disconnected',
}
/** Docker's names for whether a manager is reached. */
export const REACHABILITIES: Record<Reachability, string> = {
  [Reachability.REACHABILITY_UNKNOWN]: 'unknown',
  [Reachability.UNREACHABLE]: 'unreachable',
  [Reachability.REACHABLE]: 'reachable',
}
/** Docker's names for the states of an update. */
export const UPDATE_STATES: Record<UpdateState, string> = {
  [UpdateState.UPDATE_NONE]: '',
  [UpdateState.UPDATE_UPDATING]: 'updating',
  [UpdateState.UPDATE_PAUSED]: 'paused',
  [UpdateState.UPDATE_COMPLETED]: 'completed',
  [UpdateState.ROLLBACK_STARTED]: 'rollback_started',
  [UpdateState.ROLLBACK_PAUSED]: 'rollback_paused',
  [UpdateState.ROLLBACK_COMPLETED]: 'rollback_completed',
}
