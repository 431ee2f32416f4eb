/** The error on a host that is in no swarm. These messages are Docker's: clients and scripts match on them. */
export const NOT_IN_SWARM =
  'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.'
/** The error of a worker to a call that only managers can carry out. */
export const IS_WORKER =
  "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."
export { IN_SWARM } from '../api/index.js'
/** The error for `leave` on a host that is in no swarm. */
export const NO_SWARM = 'This node is not part of a swarm'
/** The error of a manager that needs its unlock key. */
export const LOCKED =
  'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.'
/** The error for another key than the one that encrypts this manager's disk. */
export const WRONG_UNLOCK_KEY =
  'invalid key: it does not unlock this manager; see `docker swarm unlock-key` on a manager that runs. If the key was rotated ' +
  'or autolock turned off while this manager was down, it needs the earlier key. Without that key, and if the other managers ' +
  'have a quorum: run `docker swarm leave --force` here, `shoal node rm --force` for this node on one of them, and join again'
/** The error for `leave` on a locked manager. */
export const LEAVE_LOCKED =
  'Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.'
export const RAFT_LOG_MISSING =
  'the log of this manager is gone and no other manager is known: bring the swarm back with "shoal swarm restore --force FILE" from a backup, or leave it with "docker swarm leave"'
/** The error for a `join` that no manager has completed in time. */
export const JOIN_TIMEOUT =
  'Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "docker info" command to see the current swarm status of your node.'
