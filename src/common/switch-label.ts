/** The label of the manager on which `shoal migrate swarm switch` has begun and not finished. */
export const UNFINISHED_SWITCH_LABEL = 'com.docker.swarm.unfinished-switch'
