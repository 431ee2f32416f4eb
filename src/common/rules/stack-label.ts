/** The label that names the stack of a service, task, container or network. */
export const STACK_LABEL = 'com.docker.stack.namespace'
