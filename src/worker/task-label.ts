/** The label that identifies a task's container. It takes precedence over the user's labels. */
export const TASK_LABEL = 'com.docker.swarm.task.id'
/** The label with the name of a task's service. */
export const SERVICE_LABEL = 'com.docker.swarm.service.name'
