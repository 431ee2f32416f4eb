/** The label of the manager on which `shoal migrate swarm switch` has begun and not finished. */
export const UNFINISHED_SWITCH_LABEL = 'com.docker.swarm.unfinished-switch'

/**
 * Followed by a service's name, the label of a node with the slots that ran there in Docker, such as "1,3". The switch
 * removes it when it has finished.
 */
export const IMPORTED_SLOTS_LABEL_PREFIX = 'com.docker.swarm.imported-slots.'
