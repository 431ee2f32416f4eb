// Checks the services of a rehearsed deployment on a copy (docs/internals/rehearsals.md, "Probes").
import { ProbeFailure, ProbeResults, type ServicePorts, type ServiceSpec } from '#proto'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { domainPorts, PORT_TIMEOUT_MS } from '../../../common/rules/listening.js'
import { ASSETS_LABEL } from '../../../common/rules/page-assets.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { EPHEMERAL_PORT_MIN, portsText } from '../../../common/rules/startup.js'
import { withoutRedirectedPaths } from '../../gateway/redirect-checks.js'
import { clusterMs, hasEndedByItself, isReady, isRunning, runsOnce, statusMs } from '../../objects/index.js'
import { expectedPorts, verificationsOf } from '../../releases/index.js'
import { hasCompleted, isExpectedToComplete } from '../stacks/active-services.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import {
  allRoutesWith,
  type CheckFailure,
  type CheckModules,
  checkDomains,
  type OnWait,
  routesOf,
} from './domain-checks.js'
import { observeServices } from './observed-services.js'
import { missingAssets, type PageRequests } from './page-links.js'
import { judgePages, visitedPaths } from './page-probes.js'
import {
  comparedPage,
  ERROR_WAIT_MS,
  isRoot,
  isShared,
  isShownPage,
  lacksAsset,
  monitorPeriodMs,
  pagesToRequest,
  retryMs,
  visitedHost,
  waitText,
} from './probe-rules.js'
import { type ReadinessOptions, ReadinessWait, type ServiceFailure } from './readiness.js'
import { tasksNamed } from './task-exits.js'

/** How many failures are stored. */
const FAILURES_MAX = 200
/** What no request to a copy can show, for the verdict. */
export const BEYOND_PROBES =
  'writes, pages behind a login, the content of pages and data, and calls to the outside: the copy is sealed, and only the status of GET requests without credentials counts'

/** A copy whose deployment has succeeded. */
export interface ProbedCopy {
  /** The names of the stack in production, and of its copy. */
  readonly source: string
  readonly stack: string
  /** The specifications that the copy was made from. */
  readonly specs: readonly ServiceSpec[]
  /** The result of `portsForCopy`. */
  readonly ports: readonly ServicePorts[]
  /** The value of `--wait-timeout`; 0 without it. */
  readonly timeoutMs: number
  /** For the comparison with the present revision: the failures of the new one. Only their pages are requested. */
  readonly compared?: readonly ProbeFailure[] | undefined
  readonly onWait: OnWait
  readonly signal: AbortSignal
}

/** The pages of one route on a copy. */
interface CopyRequests extends PageRequests {
  /** The name of the copy's service. */
  readonly name: string
  /** The status of the root in production; null if it is not known. */
  readonly knownRootStatus: number | null
}

/** Returns the ports that the services have to open on a copy: those of their domains, or else those that they have in production. */
export async function portsForCopy(
  modules: CheckModules,
  copy: Pick<ProbedCopy, 'source' | 'stack' | 'specs' | 'signal'>,
): Promise<ServicePorts[]> {
  const production = await observeServices(modules, copy.specs, copy.signal)
  return copy.specs.flatMap((spec): ServicePorts[] => {
    const service = nameInCopy(nameOf(spec), copy)
    const [ofDomains, { ports }] = [domainPorts(spec.annotations, spec.task), production.get(nameOf(spec))!]
    if (ofDomains.length > 0) return [{ service, ports: ofDomains, hasDomain: true }]
    return ports ? [{ service, ports: [...expectedPorts(ports)], hasDomain: false }] : []
  })
}

/**
 * Runs the probes of one copy. `check` is a failure of what the user has asked for, or of a node. The failures in `results` count
 * only if the present revision does not have them too.
 */
export async function probeCopy(
  modules: CheckModules,
  copy: ProbedCopy,
): Promise<{ readonly check: CheckFailure | null; readonly results: ProbeResults }> {
  const { clock } = modules
  const results = ProbeResults.create()

  // A proxy's check would fail while the service behind it starts.
  const beganMs = clock.monotonic()
  const nodeFailure = await awaitStart(modules, copy, results)
  const check = nodeFailure ?? (await checkCopy(modules, copy))
  results.startMs = Math.round(clock.monotonic() - beganMs)
  if (check) return { check, results }
  const lateFailure = await monitorCopy(modules, copy, results)
  results.startMs += results.warmUpMs
  results.servicesWithoutExits = copy.specs.map(nameOf).filter((service) => {
    const tasks = tasksNamed(modules.store.view(), nameInCopy(service, copy))
    return tasks.length > 0 && !tasks.some((task) => hasEndedByItself(task) || task.earlierFailures > 0)
  })
  results.failures = results.failures.slice(0, FAILURES_MAX)
  return { check: lateFailure, results }
}

/** Begins to count the exits of these services on the copy. */
function beginWait(
  modules: CheckModules,
  copy: ProbedCopy,
  specs: readonly ServiceSpec[],
  goal: ReadinessOptions['goal'],
): ReadinessWait {
  const { timeoutMs, onWait, signal } = copy
  const services = specs.map((spec) => ({
    name: nameInCopy(nameOf(spec), copy),
    mustComplete: isExpectedToComplete(modules.store.view(), spec),
  }))
  return new ReadinessWait(modules, services, { goal, limitMs: timeoutMs || PORT_TIMEOUT_MS, onWait, signal })
}

/** Adds the failures of services to `results`. Returns that of a node. */
function recordFailures(
  copy: ProbedCopy,
  failures: readonly ServiceFailure[],
  results: ProbeResults,
): CheckFailure | null {
  const ofNode = failures.find(({ code }) => code === 'nodeFailed')
  if (ofNode) return { code: ofNode.code, message: `service ${ofNode.name}: ${ofNode.message}` }
  const serviceOf = (name: string): string => copy.specs.map(nameOf).find((own) => nameInCopy(own, copy) === name)!
  results.failures.unshift(
    ...failures.map(({ name, message }) => ProbeFailure.create({ service: serviceOf(name), message })),
  )
  return null
}

const hasFailed = ({ failures }: ProbeResults, service: string): boolean =>
  failures.some((failure) => failure.service === service && failure.route === '')

/** Waits until the services listen or have completed, as in production, and adds the outcomes to `results`. Returns the failure of a node. */
async function awaitStart(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CheckFailure | null> {
  const portsOf = (spec: ServiceSpec): readonly number[] | undefined =>
    copy.ports.find(({ service, hasDomain }) => !hasDomain && service === nameInCopy(nameOf(spec), copy))?.ports
  const awaited = copy.specs.filter(
    (spec) => !runsOnce(spec) && (portsOf(spec)?.length || isExpectedToComplete(modules.store.view(), spec)),
  )
  const nodeFailure = recordFailures(copy, await beginWait(modules, copy, awaited, 'ready').run(), results)
  if (nodeFailure) return nodeFailure

  const view = modules.store.view()
  /** Stores what production has to do too, and returns what the copy has not shown. */
  const record = (spec: ServiceSpec): string => {
    const [service, expected] = [nameOf(spec), portsOf(spec)]
    const copied = view.byName('service', nameInCopy(service, copy))
    if (!copied) return 'it does not run on the copy'
    const tasks = view.tasksOfService(copied.id)
    if (tasks.length === 0 || hasFailed(results, service)) return ''
    if (isExpectedToComplete(view, spec)) {
      if (!hasCompleted(view, copied)) return 'it keeps listening, and has completed in production'
      results.completedServices.push(service)
      return ''
    }
    // The new image decides whether there is a health check.
    const { hasHealthCheck, ports: open = [] } = tasks.find(isRunning)?.status?.startup ?? {}
    const verification = verificationsOf([spec], new Map([[service, { hasHealthCheck, ports: expected }]])).get(service)
    if (verification === 'none') return 'it has no health check, and listens on no port'
    if (verification === 'unknown') return 'it has no health check, and no task in production has reported its ports'
    if (verification !== 'port') return ''
    const hasAll = expected!.every((port) => open.includes(port))
    const ports = hasAll ? [...expected!] : open.filter((port) => port < EPHEMERAL_PORT_MIN)
    if (ports.length > 0) results.ports.push({ service, ports, hasDomain: false })
    return hasAll
      ? ''
      : `it listens on ${open.length > 0 ? portsText(open) : 'no known port'}, and in production on ${portsText(expected!)}`
  }
  for (const spec of copy.specs) {
    const gap = record(spec)
    if (gap) results.unverified.push(`${nameOf(spec)}: ${gap}`)
  }
  results.unverified.sort()
  return null
}

/** Requests the pages, waits until the tasks are stable, and repeats the checks and the requests. Adds the outcomes to `results`. */
async function monitorCopy(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CheckFailure | null> {
  const { specs, compared, onWait } = copy
  const monitored = specs.filter((spec) => !runsOnce(spec) && !hasFailed(results, nameOf(spec)))
  const monitor = beginWait(modules, copy, monitored, 'stable')
  const completedMs = lastCompletionMs(modules, copy)
  const requests = await plannedRequests(modules, copy, results)
  const periodMs = Math.max(0, ...monitored.map(monitorPeriodMs))
  if (!compared && periodMs > 0) await onWait(`Monitoring the services of ${copy.stack} for ${secondsText(periodMs)}`)
  const nodeFailure = await probePages(modules, copy, { requests, results })
  if (!nodeFailure) await probeAssets(modules, copy, { requests, results })
  if (nodeFailure || compared?.every((failure) => isShared(failure, results.failures))) return nodeFailure
  const lostNode = recordFailures(copy, await monitor.run(completedMs + periodMs), results)
  if (lostNode) return lostNode

  const isUp = (service: string): boolean => !hasFailed(results, service)
  const hasPassed = (route: string, path: string): boolean =>
    !results.failures.some((failure) => failure.route === route && failure.path === path && !lacksAsset(failure))
  const repeated = requests
    .filter(({ service }) => isUp(service))
    .map((request) => ({ ...request, pages: request.pages.filter(({ path }) => hasPassed(request.route, path)) }))
  // While a service is down, the check of its proxy says nothing more.
  const check = specs.map(nameOf).every(isUp) ? await checkCopy(modules, copy) : null
  const failure = check ?? (await probePages(modules, copy, { requests: repeated, results }))
  results.answeringRoutes = repeated
    .filter(({ route, pages }) => pages.some((page) => isRoot(page) && hasPassed(route, page.path)))
    .map(({ service, route }) => ({ service, route }))
  return failure
}

/** Returns when the copy's last job or migration has completed, in cluster time. A service that was stable before may fail on its result. */
function lastCompletionMs({ store }: CheckModules, copy: ProbedCopy): number {
  const view = store.view()
  const specs = copy.specs.filter((spec) => runsOnce(spec) || isExpectedToComplete(view, spec))
  const ended = specs.flatMap((spec) => tasksNamed(view, nameInCopy(nameOf(spec), copy))).filter(hasEndedByItself)
  return Math.min(clusterMs(store.now()), Math.max(0, ...ended.map(statusMs)))
}

/** Waits for the ports of the domains, which the copy's deployment has not done since it has no domains, and runs their checks. */
function checkCopy(modules: CheckModules, copy: ProbedCopy): Promise<CheckFailure | null> {
  const { specs, timeoutMs, onWait, signal } = copy
  const services = specs.map((spec) => ({ name: nameInCopy(nameOf(spec), copy), spec }))
  return checkDomains(modules, services, { portTimeoutMs: timeoutMs || PORT_TIMEOUT_MS, onWait, signal })
}

/** Returns the requests for the routes that production has too, and adds to `results` what they cannot verify. */
async function plannedRequests(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CopyRequests[]> {
  const { source, specs, compared, signal } = copy
  const served = new Set(
    servicesOf(modules.store.view(), source).flatMap(({ spec }) =>
      routesOf(spec!).map(({ name, path }) => name + path),
    ),
  )
  const { reports = [], silent = [] } = served.size === 0 ? {} : await visitedPaths(modules, signal)
  if (silent.length > 0 && !compared)
    results.unverified.push(`the pages that visitors use on ${listOf(silent)}: its gateway has not reported them`)
  const allRoutes = allRoutesWith(modules.store.view(), specs)
  const requests = specs.flatMap((spec) => {
    const service = nameOf(spec)
    const name = nameInCopy(service, copy)
    if (tasksNamed(modules.store.view(), name).length === 0) return []
    const knownRootStatus = tasksNamed(modules.store.view(), service).find(isReady)?.status?.startup?.rootStatus ?? null
    return routesOf(spec).flatMap((one): CopyRequests[] => {
      const route = one.name + one.path
      if (!served.has(route)) {
        results.unverified.push(`${service}: production does not have ${route} yet, so its pages were not requested`)
        return []
      }
      const pages =
        compared?.filter((failure) => failure.route === route).map(comparedPage) ??
        pagesToRequest(one, withoutRedirectedPaths(reports, specs))
      const check = { ...one.check, Host: visitedHost(one, reports) ?? one.check.Host }
      const task = () => tasksNamed(modules.store.view(), name).find(isRunning)
      return [{ service, name, task, route, pages, check, knownRootStatus, allRoutes }]
    })
  })
  results.pageCount = requests.reduce((sum, { pages }) => sum + pages.length, 0)
  if (requests.length > 0) results.unverified.push(BEYOND_PROBES)
  return requests
}

/** Sends the requests, and adds the pages that fail to `results`. Returns the failure of a node. */
async function probePages(
  modules: CheckModules,
  { timeoutMs, onWait, signal }: ProbedCopy,
  { requests, results }: { readonly requests: readonly CopyRequests[]; readonly results: ProbeResults },
): Promise<CheckFailure | null> {
  // After a service has failed, its proxy's errors are not those of a slow start.
  const startingWaitMs = results.failures.some(({ route }) => route === '') ? 0 : timeoutMs || PORT_TIMEOUT_MS
  const onWarm = (elapsedMs: number): void => {
    results.warmUpMs = Math.max(results.warmUpMs, Math.round(elapsedMs))
  }
  const found = await Promise.all(
    requests.map((request) =>
      judgePages(modules, request, {
        findsAll: true,
        startingWaitMs,
        limitMs: (failure, result) => retryMs(failure, result ? startingWaitMs : 0, request.knownRootStatus),
        onRetry: async (_, limitMs) => {
          if (limitMs > ERROR_WAIT_MS)
            await onWait(waitText(`${request.name} to answer for ${request.route}`, startingWaitMs))
        },
        onWarm,
        signal,
      }),
    ),
  )
  results.failures.push(...found.flatMap((failures) => failures ?? []))
  const unasked = requests[found.indexOf(null)]
  return unasked
    ? { code: 'nodeFailed', message: `service ${unasked.name}: its node could not be asked for its pages` }
    : null
}

/** Requests the scripts and style sheets of the pages that answer, and adds the outcomes to `results`. */
async function probeAssets(
  modules: CheckModules,
  { specs, compared, signal }: ProbedCopy,
  { requests, results }: { readonly requests: readonly CopyRequests[]; readonly results: ProbeResults },
): Promise<void> {
  for (const request of requests) {
    const { service, route } = request
    if (specs.find((spec) => nameOf(spec) === service)!.annotations?.labels[ASSETS_LABEL] === 'false') continue
    const wanted =
      compared?.filter((failure) => failure.route === route && lacksAsset(failure)) ?? request.pages.filter(isShownPage)
    const pages = wanted.filter(
      ({ path }) => !results.failures.some((failure) => failure.route === route && failure.path === path),
    )
    const failures = await missingAssets(modules, { ...request, pages }, { signal })
    if (failures) results.failures.push(...failures)
    else results.unverified.push(`${service}: its node has not read the scripts and style sheets of ${route}`)
  }
}
