// Checks the services of a rehearsed deployment: on a copy, and then in production (docs/internals/rehearsals.md, "Probes").
import { type Deployment, ProbeFailure, ProbeResults, type ServiceSpec, type Task } from '#proto'
import { REHEARSAL_PROBES } from '../../common/api/rehearsal.js'
import { listOf } from '../../common/list-of.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { PORT_TIMEOUT_MS } from '../../common/rules/listening.js'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import {
  errorOf,
  hasFailedByItself,
  hasFeature,
  hostnameOf,
  isStopped,
  isTerminal,
  managersSupport,
  runsOnce,
  startLimitMs,
} from '../objects/index.js'
import { EPHEMERAL_PORT_MIN, expectedPorts, verificationsOf } from '../releases/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import type { ReadView } from '../store/index.js'
import { type CheckFailure, type CheckModules, checkDomains, routesOf } from './domain-checks.js'
import { type PageRequests, requestPages, visitedPaths } from './page-probes.js'
import { awaitPorts, fatalExit, observeService, observeServices, portsText, tasksNamed } from './port-probes.js'
import { pathsToRequest, STARTING_WAIT_MS } from './probe-rules.js'

/** How long a service without a domain may take to open its ports on a copy, in ms. It ends before the step is overdue. */
const START_TIMEOUT_MS = 10 * 60_000
/** How many failures are stored. */
const FAILURES_MAX = 100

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
  const { store, clock } = modules
  const { specs, timeoutMs, signal } = copy
  const older = store
    .view()
    .list('node')
    .find((node) => node.description && !hasFeature(node, REHEARSAL_PROBES))
  const isSupported = !older && managersSupport(store.view(), REHEARSAL_PROBES)
  const results = ProbeResults.create()
  const services = specs.map((spec) => ({ name: nameInCopy(nameOf(spec), copy), spec }))

  // A proxy's check would fail while the service behind it starts.
  const portFailure = isSupported ? await probePorts(modules, copy, results) : null
  if (portFailure) return { check: portFailure, results }
  const endedEarlier = new Set(
    services.flatMap(({ name }) => tasksNamed(store.view(), name).filter(isTerminal)).map(({ id }) => id),
  )
  const checkedMs = clock.monotonic()
  // The copy has no domains, so its deployment has not waited for their ports.
  const check = await checkDomains(modules, services, { signal, portTimeoutMs: timeoutMs || PORT_TIMEOUT_MS })
  results.startMs += Math.round(clock.monotonic() - checkedMs)
  if (check) return { check, results }
  if (!isSupported) {
    const cause = older ? `node ${hostnameOf(older)} does not have` : 'the swarm has not been upgraded to'
    results.unverified.push(`pages, and ports without a domain: ${cause} ${versionNeededFor(REHEARSAL_PROBES)}`)
    return { check, results }
  }
  const pageFailure = await probePages(modules, copy, results)
  results.failures = [...exitFailures(store.view(), copy, { results, endedEarlier }), ...results.failures].slice(
    0,
    FAILURES_MAX,
  )
  return { check: pageFailure, results }
}

/** Waits for the ports that the services have in production, and adds the outcomes to `results`. Returns the failure of a node. */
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
    const outcome = await awaitPorts(modules, {
      name,
      expected,
      starting,
      timeoutMs: timeoutMs || START_TIMEOUT_MS,
      signal,
    })
    if ('message' in outcome) {
      const { type, message } = outcome
      if (type === 'nodeFailed') return { code: type, message: `service ${name}: ${message}` }
      results.failures.push(ProbeFailure.create({ service, message }))
      return null
    }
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

/** Requests the pages of the routes that production has too, and adds the outcomes to `results`. Returns the failure of a node. */
async function probePages(
  modules: CheckModules,
  copy: ProbedCopy,
  results: ProbeResults,
): Promise<CheckFailure | null> {
  const { source, specs, timeoutMs, compared, signal } = copy
  const served = new Set(
    servicesOf(modules.store.view(), source).flatMap(({ spec }) =>
      routesOf(spec!).map(({ name, path }) => name + path),
    ),
  )
  const { reports = [], silent = [] } = compared || served.size === 0 ? {} : await visitedPaths(modules, signal)
  if (silent.length > 0)
    results.unverified.push(`the pages that visitors use on ${listOf(silent)}: its gateway has not reported them`)
  // After a service has failed to start, its proxy's errors are not those of a slow start.
  const startingWaitMs = results.failures.length > 0 ? 0 : timeoutMs || STARTING_WAIT_MS
  const probe = async (spec: ServiceSpec): Promise<CheckFailure | null> => {
    const service = nameOf(spec)
    const name = nameInCopy(service, copy)
    if (tasksNamed(modules.store.view(), name).length === 0) return null
    const requests = routesOf(spec).flatMap((one): PageRequests[] => {
      const route = one.name + one.path
      if (!served.has(route)) {
        results.unverified.push(`${service}: production does not have ${route} yet, so its pages were not requested`)
        return []
      }
      const paths =
        compared?.flatMap((failure) => (failure.route === route ? failure.path : [])) ?? pathsToRequest(one, reports)
      return [{ service, nameInCopy: name, route, root: `${one.path}/`, paths, check: one.check }]
    })
    const found = await Promise.all(requests.map((pages) => requestPages(modules, pages, { startingWaitMs, signal })))
    if (found.includes(null))
      return { code: 'nodeFailed', message: `service ${name}: its node could not be asked for its pages` }
    results.failures.push(...found.flatMap((failures) => failures!))
    results.pageCount += requests.reduce((sum, { paths }) => sum + paths.length, 0)
    return null
  }
  return (await Promise.all(specs.map(probe))).find(Boolean) ?? null
}

/** Returns a failure for each further service whose tasks have not kept running during the probes. */
function exitFailures(
  view: ReadView,
  copy: ProbedCopy,
  { results, endedEarlier }: { readonly results: ProbeResults; readonly endedEarlier: ReadonlySet<string> },
): ProbeFailure[] {
  const isNewExit = (task: Task): boolean => hasFailedByItself(task) && !endedEarlier.has(task.id)
  return copy.specs.flatMap((spec) => {
    const service = nameOf(spec)
    if (runsOnce(spec) || results.failures.some((failure) => failure.service === service && failure.route === ''))
      return []
    const exit = fatalExit(tasksNamed(view, nameInCopy(service, copy)).filter(isNewExit))
    return exit ? ProbeFailure.create({ service, message: `its tasks do not keep running: ${errorOf(exit)}` }) : []
  })
}

/** The phase "check". It waits for the ports that the copy has opened, and runs `shoal.domain.check`. It requests no other page. */
export async function checkProduction(
  modules: CheckModules,
  deployment: Deployment,
  signal: AbortSignal,
): Promise<CheckFailure | null> {
  const { stack, project } = deployment
  const [timeoutMs, starting] = [startLimitMs(deployment), new Set<string>()]
  const failures = await Promise.all(
    (project!.rehearsal!.probes?.ports ?? []).map(async ({ service: name, ports }): Promise<CheckFailure | null> => {
      const service = modules.store.view().byName('service', name)
      if (!service || isStopped(service)) return null
      const outcome = await awaitPorts(modules, { name, expected: async () => ports, starting, timeoutMs, signal })
      if (!('message' in outcome)) return null
      return {
        code: outcome.type === 'failed' ? 'checkFailed' : 'nodeFailed',
        message: `service ${name}: ${outcome.message}`,
      }
    }),
  )
  const services = servicesOf(modules.store.view(), stack).map(({ spec }) => ({ name: nameOf(spec), spec: spec! }))
  return failures.find(Boolean) ?? checkDomains(modules, services, { signal })
}
