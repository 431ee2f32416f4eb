// Whether a task without a health check accepts the connections of its domains (docs/reference/gateway.md, "Ready tasks").
import { type Annotations, type ListeningPorts, type Task, type TaskSpec, TaskState } from '#proto'
import { DOMAIN_LABEL, labelEntries } from './domain-labels.js'
import { routePort } from './domain-route.js'

/** After this long with a closed port a task is overdue, in ms. Large applications need ten minutes to start. */
export const PORT_TIMEOUT_MS = 15 * 60_000

/** Whether the port counts as open. It does if the task's node reports no ports. */
export const isPortOpen = (listening: ListeningPorts | null | undefined, port: number): boolean =>
  listening?.ports.includes(port) ?? true

/** The ports to which the domains of a service, or of a task's copy of it, are routed; sorted. */
export function domainPorts(annotations: Annotations | null | undefined, spec: TaskSpec | null | undefined): number[] {
  const value = annotations?.labels[DOMAIN_LABEL] ?? spec?.container?.labels[DOMAIN_LABEL] ?? ''
  return [...new Set(labelEntries(value).map(routePort))].sort((a, b) => a - b)
}

/** The first of these ports that the task has not opened. By default they are those that it was created with. */
export function closedPort({ status, serviceAnnotations, spec }: Task, ports?: readonly number[]): number | undefined {
  if (!status?.listening) return undefined
  return (ports ?? domainPorts(serviceAnnotations, spec)).find((port) => !isPortOpen(status.listening, port))
}

/** Whether the specification is from `shoal deploy`, which gives every service Compose options. */
export const isOfProject = (spec: TaskSpec | null | undefined): boolean => Boolean(spec?.container?.host?.compose)

/** Whether the task runs, but is not ready until it opens a port. Updates wait for that only in projects. */
export const awaitsPort = (task: Task): boolean =>
  task.status?.state === TaskState.TASK_RUNNING && isOfProject(task.spec) && closedPort(task) !== undefined

/** For messages: "does not accept connections on port 80 (it listens on 3000)". */
export const closedPortText = (task: Task, port: number): string =>
  `does not accept connections on port ${port}${openPortsText(task)}`

/** For messages: " (it listens on 3000)"; "" if the task has no open port. */
export function openPortsText({ status }: Task): string {
  const [socket] = status?.startup?.loopbackSockets ?? []
  if (socket) return ` (it ${loopbackText(socket)})`
  const open = status?.listening?.ports.slice(0, 5) ?? []
  return open.length > 0 ? ` (it listens on ${open.join(', ')})` : ''
}

export const LOOPBACK_TEXT = 'listens only on'

/** For messages about a task, with a socket such as "127.0.0.1:80". */
export const loopbackText = (socket: string): string => `${LOOPBACK_TEXT} ${socket}, and has to listen on 0.0.0.0`
