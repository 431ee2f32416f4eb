// The label of a service that has to run on one node with its stack (docs/reference/placement.md, "Stack affinity").

export const WITH_STACK_LABEL = 'shoal.placement.with-stack'

/** Whether a container's label is the user's own, as those are by which a proxy finds its containers. */
export const isOwnLabel = (key: string): boolean => !/^(shoal|com\.docker)\./.test(key)

/** Whether a variable, as NAME=VALUE, is the one by which nginx-proxy finds its containers. */
export const isVirtualHost = (variable: string): boolean => /^VIRTUAL_HOST(_MULTIPORTS)?=/.test(variable)
