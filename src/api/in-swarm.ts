/** The error for `init` and `join` on a member of a swarm. */
export const IN_SWARM =
  'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.'
