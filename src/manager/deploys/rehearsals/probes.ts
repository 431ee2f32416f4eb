// Checks the services of a rehearsed deployment on a copy (docs/internals/rehearsals.md, "Probes").
import { ProbeFailure, ProbeResults, type ServiceSpec } from '#proto'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { PORT_TIMEOUT_MS } from '../../../common/rules/listening.js'
import { ASSETS_LABEL } from '../../../common/rules/page-assets.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { EPHEMERAL_PORT_MIN } from '../../../common/rules/startup.js'
import { hasEndedByItself, isReady, runsOnce } from '../../objects/index.js'
import { expectedPorts, verificationsOf } from '../../releases/index.js'
import { isExpectedToComplete } from '../stacks/active-services.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { awaitCompletion } from './completion-probes.js'
import { type CheckFailure, type CheckModules, checkDomains, type OnWait, routesOf } from './domain-checks.js'
import { missingAssets } from './page-links.js'
import { type PageRequests, requestPages, visitedPaths } from './page-probes.js'
import { awaitPorts, observeService, observeServices, portsText } from './port-probes.js'
import {
  comparedPage,
  isRoot,
  isShared,
  isShownPage,
  lacksAsset,
  monitorPeriodMs,
  pagesToRequest,
} from './probe-rules.js'
import { tasksNamed } from './task-exits.js'
import { type MonitoredService, TaskMonitor } from './task-monitor.js'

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
  /** The value of `--wait-timeout`; 0 without it. */
  readonly timeoutMs: number
  /** For the comparison with the present revision: the failures of the new one. Only their pages are requested. */
  readonly compared?: readonly ProbeFailure[] | undefined
  readonly onWait: OnWait
  readonly signal: AbortSignal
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
  const portFailure = await probePorts(modules, copy, results)
  if (portFailure) return { check: portFailure, results }
  const checkedMs = clock.monotonic()
  const check = await checkCopy(modules, copy)
  results.startMs += Math.round(clock.monotonic() - checkedMs)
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

/** Waits until the services listen or have completed, as in production, and adds the outcomes to `results`. Returns the failure of a node. */
async function probePorts(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CheckFailure | null> {
  const { specs, timeoutMs, signal } = copy
  const production = await observeServices(modules, specs, signal)
  const starting = new Set<string>()
  const probe = async (spec: ServiceSpec): Promise<CheckFailure | null> => {
    const [service, name] = [nameOf(spec), nameInCopy(nameOf(spec), copy)]
    // The new image decides whether there is a health check.
    const { hasHealthCheck } = await observeService(modules, name, signal)
    let { ports } = production.get(service)!
    const verification = verificationsOf([spec], new Map([[service, { hasHealthCheck, ports }]])).get(service)
    const unverified = (reason: string): null => {
      results.unverified.push(`${service}: ${reason}`)
      return null
    }
    if (!modules.store.view().byName('service', name)) return unverified('it does not run on the copy')
    if (tasksNamed(modules.store.view(), name).length === 0) return null
    const wait = { name, starting, timeoutMs: timeoutMs || PORT_TIMEOUT_MS, onWait: copy.onWait, signal }
    const failed = ({ type, message }: { readonly type: string; readonly message: string }): CheckFailure | null => {
      if (type === 'nodeFailed') return { code: type, message: `service ${name}: ${message}` }
      results.failures.push(ProbeFailure.create({ service, message }))
      return null
    }
    if (isExpectedToComplete(modules.store.view(), spec)) {
      const outcome = await awaitCompletion(modules, wait)
      if ('message' in outcome) return failed(outcome)
      results.startMs = Math.max(results.startMs, Math.round(outcome.startMs))
      if (outcome.type === 'listening') return unverified('it keeps listening, and has completed in production')
      results.completedServices.push(service)
      return null
    }
    if (verification === 'none') return unverified('it has no health check, and listens on no port')
    if (verification === 'unknown')
      return unverified('it has no health check, and no task in production has reported its ports')
    if (verification !== 'port') return null

    const firstIds = tasksNamed(modules.store.view(), service).map(({ id }) => id)
    const expected = async (): Promise<readonly number[]> => {
      const now = (await observeService(modules, service, signal)).ports
      // A task that has restarted in production has yet to open its ports.
      const isSame = tasksNamed(modules.store.view(), service).every(({ id }) => firstIds.includes(id))
      if (now && isSame) ports = ports!.filter((port) => now.includes(port))
      return expectedPorts(ports!)
    }
    const outcome = await awaitPorts(modules, { ...wait, expected })
    if ('message' in outcome) return failed(outcome)
    results.startMs = Math.max(results.startMs, Math.round(outcome.startMs))
    const wanted = expectedPorts(ports!)
    if (wanted.length === 0) return unverified('it has no health check, and keeps no port open')
    const opened = outcome.type === 'open' ? wanted : outcome.open.filter((port) => port < EPHEMERAL_PORT_MIN)
    if (opened.length > 0) results.ports.push({ service, ports: [...opened] })
    return outcome.type === 'open'
      ? null
      : unverified(`it listens on ${portsText(outcome.open)}, and in production on ${portsText(wanted)}`)
  }
  const failures = await Promise.all(specs.map(probe))
  results.unverified.sort()
  return failures.find(Boolean) ?? null
}

/** Requests the pages, monitors the tasks meanwhile, and repeats the checks and the requests at the end. Adds the outcomes to `results`. */
async function monitorCopy(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CheckFailure | null> {
  const { specs, timeoutMs, compared, onWait } = copy
  const requests = await plannedRequests(modules, copy, results)
  const hasFailed = (failures: readonly ProbeFailure[], service: string): boolean =>
    failures.some((failure) => failure.service === service && failure.route === '')
  const services = specs.flatMap((spec): MonitoredService[] => {
    const service = nameOf(spec)
    if (runsOnce(spec) || hasFailed(results.failures, service)) return []
    // A task that exits at about the end of the period must not pass with only the present revision.
    const periodMs = monitorPeriodMs(spec) * (hasFailed(compared ?? [], service) ? 2 : 1)
    return [{ service, name: nameInCopy(service, copy), periodMs }]
  })
  const periodMs = Math.max(0, ...services.map((service) => service.periodMs))
  if (!compared && periodMs > 0) await onWait(`Monitoring the services of ${copy.stack} for ${secondsText(periodMs)}`)

  const ended = new AbortController()
  const signal = AbortSignal.any([copy.signal, ended.signal])
  const monitor = new TaskMonitor(modules, services, {
    restartTimeoutMs: timeoutMs || PORT_TIMEOUT_MS,
    onWait,
    signal,
  })
  let isRequesting = true
  const exits = monitor.run(() => isRequesting)
  // It rejects only when it is aborted, or with an error that the `await` below passes on.
  exits.catch(() => {})
  try {
    const nodeFailure = await probePages(modules, copy, { requests, results })
    if (!nodeFailure) await probeAssets(modules, copy, { requests, results })
    isRequesting = false
    if (nodeFailure || compared?.every((failure) => isShared(failure, results.failures))) return nodeFailure
    results.failures.unshift(...(await exits))
  } finally {
    ended.abort()
  }

  const isRunning = (service: string): boolean => !hasFailed(results.failures, service)
  const hasPassed = (route: string, path: string): boolean =>
    !results.failures.some((failure) => failure.route === route && failure.path === path && !lacksAsset(failure))
  const repeated = requests
    .filter(({ service }) => isRunning(service))
    .map((request) => ({ ...request, pages: request.pages.filter(({ path }) => hasPassed(request.route, path)) }))
  // While a service is down, the check of its proxy says nothing more.
  const check = specs.map(nameOf).every(isRunning) ? await checkCopy(modules, copy) : null
  const failure = check ?? (await probePages(modules, copy, { requests: repeated, results }))
  results.answeringRoutes = repeated
    .filter(({ route, pages }) => pages.some((page) => isRoot(page) && hasPassed(route, page.path)))
    .map(({ service, route }) => ({ service, route }))
  return failure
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
): Promise<PageRequests[]> {
  const { source, specs, compared, signal } = copy
  const served = new Set(
    servicesOf(modules.store.view(), source).flatMap(({ spec }) =>
      routesOf(spec!).map(({ name, path }) => name + path),
    ),
  )
  const { reports = [], silent = [] } = compared || served.size === 0 ? {} : await visitedPaths(modules, signal)
  if (silent.length > 0)
    results.unverified.push(`the pages that visitors use on ${listOf(silent)}: its gateway has not reported them`)
  const allSpecs = [
    ...specs,
    ...modules.store
      .view()
      .list('service')
      .map(({ spec }) => spec!),
  ]
  const allRoutes = allSpecs.flatMap(routesOf).map(({ name, path }) => name + path)
  const requests = specs.flatMap((spec) => {
    const service = nameOf(spec)
    const name = nameInCopy(service, copy)
    if (tasksNamed(modules.store.view(), name).length === 0) return []
    const knownRootStatus = tasksNamed(modules.store.view(), service).find(isReady)?.status?.startup?.rootStatus ?? null
    return routesOf(spec).flatMap((one): PageRequests[] => {
      const route = one.name + one.path
      if (!served.has(route)) {
        results.unverified.push(`${service}: production does not have ${route} yet, so its pages were not requested`)
        return []
      }
      const pages =
        compared?.filter((failure) => failure.route === route).map(comparedPage) ?? pagesToRequest(one, reports)
      return [{ service, name, route, pages, check: one.check, knownRootStatus, allRoutes }]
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
  { requests, results }: { readonly requests: readonly PageRequests[]; readonly results: ProbeResults },
): Promise<CheckFailure | null> {
  // After a service has failed, its proxy's errors are not those of a slow start.
  const startingWaitMs = results.failures.some(({ route }) => route === '') ? 0 : timeoutMs || PORT_TIMEOUT_MS
  const onWarm = (elapsedMs: number): void => {
    results.warmUpMs = Math.max(results.warmUpMs, Math.round(elapsedMs))
  }
  const found = await Promise.all(
    requests.map((request) => requestPages(modules, request, { startingWaitMs, onWait, onWarm, signal })),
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
  { requests, results }: { readonly requests: readonly PageRequests[]; readonly results: ProbeResults },
): Promise<void> {
  for (const request of requests) {
    const { service, route } = request
    if (specs.find((spec) => nameOf(spec) === service)!.annotations?.labels[ASSETS_LABEL] === 'false') continue
    const wanted =
      compared?.filter((failure) => failure.route === route && lacksAsset(failure)) ?? request.pages.filter(isShownPage)
    const pages = wanted.filter(
      ({ path }) => !results.failures.some((failure) => failure.route === route && failure.path === path),
    )
    const failures = await missingAssets(modules, { ...request, pages }, signal)
    if (failures) results.failures.push(...failures)
    else results.unverified.push(`${service}: its node has not read the scripts and style sheets of ${route}`)
  }
}
