/**
 * Returns the command that adds a manager, for remedies. Who reaches the daemon by SSH, as after `swarm create`, adds
 * hosts by SSH too.
 */
export const addManagerCommand = (daemonHost: string): string =>
  daemonHost.startsWith('ssh://') ? 'shoal node add --role manager USER@HOST' : 'shoal swarm join-token manager'
