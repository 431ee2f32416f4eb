// Whether a running task of a project has finished its start (docs/reference/projects.md, "Slow starts"). Pure.
// Its node observes the task and applies `startupWait`. The managers read the result from the task's status.
import { PortRequirement, type StartupProbe, StartupWait, type Task, type TaskStartup, TaskState } from '#proto'
import { listOf } from '../list-of.js'
import type { DomainCheckJson } from './domain-check.js'
import { CHECK_LABEL, DOMAIN_LABEL, labelEntries, PROTOCOL_LABEL, TLS_LABEL } from './domain-labels.js'
import { parseRoute } from './domain-route.js'
import { FIRST_LISTEN_WAIT_MS, missingFirstPort } from './first-start.js'
import { awaitsPort, closedPort, closedPortText, openPortsText } from './listening.js'

/** The first port of Linux's default ephemeral range, from which a program gets a port that it has not chosen. */
export const EPHEMERAL_PORT_MIN = 32_768
/** The status of a request without a response. */
export const NO_RESPONSE = 0
/** How long a task may take to listen again, in ms. Then it counts as ready, since a release may have stopped listening. */
const LISTEN_WAIT_MS = 5 * 60_000
/** How long a task that listens on other ports may take to open those of its probe, in ms. A metrics port may open before a migration. */
export const OTHER_PORTS_WAIT_MS: Readonly<Record<PortRequirement, number>> = {
  [PortRequirement.PORTS_OPTIONAL]: 5000,
  [PortRequirement.PORTS_ANY]: 5000,
  [PortRequirement.PORTS_PREFERRED]: 2 * 60_000,
  [PortRequirement.PORTS_OF_DOMAIN]: Number.POSITIVE_INFINITY,
}
/** How long a response that may be intended delays a task, in ms: a 404, and the starting page of a first deploy. */
export const RESPONSE_WAIT_MS = 2 * 60_000

/** How long "/" may take after a timeout, in ms. An application that has just started may be slow, with empty caches and a queue of requests. */
export const SLOW_REQUEST_TIMEOUT_MS = 45_000

/** Whether an application, or its proxy, answers with this status while it starts. */
export const isStartingStatus = (status: number | null): boolean =>
  status === NO_RESPONSE || status === 502 || status === 503 || status === 504

/** Whether the status is that of a page or a redirect. */
export const isPageStatus = (status: number | null): boolean => status !== null && status > NO_RESPONSE && status < 400

/** Whether a task answers "/" with an error other than a starting page, although its predecessor had a page there. */
export const hasBrokenRoot = (status: number | null, probe: StartupProbe | null): boolean =>
  status !== null && status >= 500 && !isStartingStatus(status) && isPageStatus(probe?.rootStatus ?? null)

/** Whether a task has been asked for its `shoal.domain.check`, and has not passed it. */
export const failsCheck = (status: number | null): boolean => status !== null && !isPageStatus(status)

/** Returns the ports without which a task of a rehearsed deploy is not ready. Other tasks have none. */
export const requiredPorts = ({ startupProbe }: Pick<Task, 'startupProbe'>): readonly number[] =>
  startupProbe?.portRequirement ? startupProbe.ports : []

/** Whether a task reports this open port. An ephemeral one differs with each start, so it counts only if the task has to open one. */
export const isReportedPort = (port: number, required: readonly number[]): boolean =>
  port < EPHEMERAL_PORT_MIN || required.some((other) => other >= EPHEMERAL_PORT_MIN)

/** For messages: "port 80", or "ports 80 and 443". */
export const portsText = (ports: readonly number[]): string =>
  `port${ports.length > 1 ? 's' : ''} ${listOf(ports.map(String))}`

/** What a node knows about a running task. */
export interface StartupFacts extends Pick<TaskStartup, 'hasHealthCheck' | 'rootStatus'> {
  /** Its open ports, or null if they cannot be read. */
  readonly ports: readonly number[] | null
  readonly hasDomain: boolean
  /** Whether its `shoal.domain.check` passes. */
  readonly passesCheck: boolean
  /** The times in ms since it began to run, since it opened a port, and since the first request for "/". */
  readonly runningMs: number
  readonly listeningMs: number
  readonly requestingMs: number
}

/** Returns what a running task has yet to do. A task with a health check runs only once that has passed. */
export function startupWait(facts: StartupFacts, probe: StartupProbe | null): StartupWait {
  // The health check of a new database may pass against its temporary server.
  if (facts.ports && facts.runningMs < FIRST_LISTEN_WAIT_MS && missingFirstPort(facts.ports, probe))
    return StartupWait.STARTUP_PORT
  const { hasHealthCheck, ports, hasDomain, runningMs, listeningMs } = facts
  const requirement = probe?.portRequirement ?? PortRequirement.PORTS_OPTIONAL
  if ((hasHealthCheck && requirement !== PortRequirement.PORTS_OF_DOMAIN) || ports === null)
    return StartupWait.STARTUP_DONE
  if (hasDomain)
    return awaitsRoot(facts, probe?.rootStatus ?? null) ? StartupWait.STARTUP_RESPONSE : StartupWait.STARTUP_DONE
  const isListening =
    (probe?.ports ?? []).every((port) => ports.includes(port)) ||
    (ports.length > 0 && listeningMs >= OTHER_PORTS_WAIT_MS[requirement])
  const hasGivenUp = requirement === PortRequirement.PORTS_OPTIONAL && runningMs >= LISTEN_WAIT_MS
  return isListening || hasGivenUp ? StartupWait.STARTUP_DONE : StartupWait.STARTUP_PORT
}

function awaitsRoot({ rootStatus, passesCheck, requestingMs }: StartupFacts, earlier: number | null): boolean {
  if (passesCheck || isStartingStatus(earlier)) return false
  if (rootStatus === null) return true
  if (isStartingStatus(rootStatus)) return earlier !== null || requestingMs < RESPONSE_WAIT_MS
  return rootStatus === 404 && isPageStatus(earlier) && requestingMs < RESPONSE_WAIT_MS
}

/** Returns what the task waits for while it runs, apart from the ports of its domains. */
const waitOf = ({ status }: Task): StartupWait =>
  (status?.state === TaskState.TASK_RUNNING && status.startup?.wait) || StartupWait.STARTUP_DONE

/** Whether the task runs, but has not finished its start. */
export const isStartingUp = (task: Task): boolean => waitOf(task) !== StartupWait.STARTUP_DONE || awaitsPort(task)

/** Whether the task runs and has opened the ports of its domains, but does not answer yet. */
export const awaitsResponse = (task: Task): boolean =>
  waitOf(task) === StartupWait.STARTUP_RESPONSE && !awaitsPort(task)

/** Whether the task's start has taken longer than `PORT_TIMEOUT_MS`. */
export const isStartupOverdue = ({ status }: Task): boolean =>
  Boolean(status?.listening?.isOverdue || status?.startup?.isOverdue)

/** Says why a task is starting up, such as "answers / with status 503". */
export function startupText(task: Task): string {
  const firstPort = missingFirstPort(task.status?.startup?.ports ?? [], task.startupProbe)
  if (firstPort && waitOf(task) === StartupWait.STARTUP_PORT && !awaitsPort(task))
    return `does not listen on ${firstPort} yet`
  if (awaitsPort(task)) return closedPortText(task, closedPort(task)!)
  if (awaitsResponse(task)) return rootText(task.status!.startup!.rootStatus)
  if (requiredPorts(task).length > 0) return `has not opened ${portsText(requiredPorts(task))}`
  return `does not listen on port ${task.startupProbe?.ports[0]} yet, as it did before${openPortsText(task)}`
}

/** For messages: "answers / with status 503". */
export const rootText = (status: number | null): string =>
  status ? `answers / with status ${status}` : 'does not answer /'

/** The requests that show whether an application has started. */
export interface StartupRequests {
  readonly root: DomainCheckJson
  /** That of `shoal.domain.check`. */
  readonly check: DomainCheckJson | null
}

/** Returns the requests for a task's first domain, or for the one with its check. The result is null without a domain. */
export function startupRequests({
  serviceAnnotations,
  spec,
}: Pick<Task, 'serviceAnnotations' | 'spec'>): StartupRequests | null {
  const label = (key: string): string => (serviceAnnotations?.labels[key] ?? spec?.container?.labels[key] ?? '').trim()
  const routes = labelEntries(label(DOMAIN_LABEL)).map(parseRoute)
  const checkPath = label(CHECK_LABEL)
  const route = routes.find(({ path }) => checkPath !== '' && checkPath.startsWith(path)) ?? routes[0]
  if (!route) return null
  const root = {
    Port: route.port,
    Path: `${route.path}/`,
    Host: route.name.replace(/^\*/, 'shoal-check'),
    HTTPS: label(TLS_LABEL).toLowerCase() !== 'none',
    H2C: /^h2c/i.test(label(PROTOCOL_LABEL)),
  }
  return { root, check: checkPath === '' ? null : { ...root, Path: checkPath } }
}
