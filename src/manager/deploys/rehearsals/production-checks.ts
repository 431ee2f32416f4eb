// The phase "check" of a cutover: production has to do what the copy has done (docs/internals/rehearsals.md, "Probes").
import { type Deployment, ProbeResults, StepAction } from '#proto'
import { EPHEMERAL_PORT_MIN } from '../../../common/rules/startup.js'
import { isRunning } from '../../objects/index.js'
import { activeCutover, isStopped, readyLimitMs, waitsForRelease } from '../../project-policy/index.js'
import { verificationsOf } from '../../releases/index.js'
import { hasExited, isExpectedToComplete } from '../stacks/active-services.js'
import { nameOf, servicesOf, stepsOf } from '../stacks/steps.js'
import {
  allRoutesWith,
  type CheckFailure,
  type CheckModules,
  checkDomains,
  type OnWait,
  routesOf,
  sendCheck,
} from './domain-checks.js'
import { observeServices } from './observed-services.js'
import {
  ERROR_WAIT_MS,
  failsPage,
  failureTexts,
  isRoot,
  pagesToRequest,
  productionLimitMs,
  waitText,
} from './probe-rules.js'
import { ReadinessWait } from './readiness.js'
import { judgeRoutes, type RecordedRequests, recordedRequests } from './recorded-pages.js'
import { tasksNamed } from './task-exits.js'

interface CheckOptions {
  readonly onWait: OnWait
  readonly signal: AbortSignal
}

/** Waits for the completions that the copy had, for `shoal.domain.check`, and for the pages. A server with ports has to be ready still. */
export async function checkProduction(
  modules: CheckModules,
  deployment: Deployment,
  { onWait, signal }: CheckOptions,
): Promise<CheckFailure | null> {
  const limitMs = readyLimitMs(deployment)
  const { ports = [], completedServices = [] } = deployment.project!.rehearsal!.probes ?? {}
  const awaited = servicesOf(modules.store.view(), deployment.stack)
    .filter((service) => !isStopped(service) && !waitsForRelease(deployment, service))
    .map(({ spec }) => ({ name: nameOf(spec), mustComplete: completedServices.includes(nameOf(spec)) }))
    .filter(({ name, mustComplete }) => mustComplete || ports.some(({ service }) => service === name))
  const [failure] = await new ReadinessWait(modules, awaited, { goal: 'ready', limitMs, onWait, signal }).run()
  if (failure) return { code: failure.code, message: `service ${failure.name}: ${failure.message}` }
  const view = modules.store.view()
  const deployed = new Set(stepsOf(view, deployment).map(({ name }) => name))
  // A service that the deploy leaves out, as of an inactive profile, does not run again if it has exited.
  const services = servicesOf(view, deployment.stack)
    .filter((service) => deployed.has(nameOf(service.spec)) || !hasExited(view, service))
    .map(({ spec }) => ({ name: nameOf(spec), spec: spec! }))
  return (
    (await checkDomains(modules, services, { portTimeoutMs: limitMs, onWait, signal })) ??
    checkPages(modules, deployment, { onWait, signal })
  )
}

/**
 * Returns what a cutover without a copy expects of the new revision: the roots that answer in production now, the ports of the
 * services without a domain or a health check, and the services that have completed.
 */
export async function observeProduction(
  modules: CheckModules,
  deployment: Deployment,
  signal: AbortSignal,
): Promise<ProbeResults> {
  const view = modules.store.view()
  const specs = servicesOf(view, deployment.stack).map(({ spec }) => spec!)
  const answers = specs.flatMap((spec) =>
    routesOf(spec).map(async ({ name, path, check }) => {
      const task = tasksNamed(view, nameOf(spec)).find(isRunning)
      // A node that does not answer gives no reason to expect a page.
      const result = task && (await sendCheck(modules, task, { ...check, Path: `${path}/` }, signal).catch(() => null))
      const [root] = pagesToRequest({ name, path }, [])
      return !result || failsPage(root!, result, { Path: '' }) ? [] : [{ service: nameOf(spec), route: name + path }]
    }),
  )
  const answeringRoutes = (await Promise.all(answers)).flat()
  const observed = await observeServices(modules, specs, signal)
  signal.throwIfAborted()
  const ports = [...verificationsOf(specs, observed)].flatMap(([service, verification]) => {
    const fixed = observed.get(service)!.ports?.filter((port) => port < EPHEMERAL_PORT_MIN) ?? []
    return verification === 'port' && fixed.length > 0 ? { service, ports: fixed, hasDomain: false } : []
  })
  const completedServices = stepsOf(view, deployment).flatMap(({ name, spec, action }) => {
    const next = action === StepAction.STEP_KEEP ? view.byName('service', name)?.spec : spec
    return next && isExpectedToComplete(view, next) ? name : []
  })
  return ProbeResults.create({ answeringRoutes, ports, completedServices })
}

/** Judges the pages that production has answered before the cutover, and the roots that have answered on the copy. */
async function checkPages(
  modules: CheckModules,
  deployment: Deployment,
  { onWait, signal }: CheckOptions,
): Promise<CheckFailure | null> {
  const { store } = modules
  const answering = deployment.project!.rehearsal!.probes?.answeringRoutes ?? []
  const allRoutes = allRoutesWith(store.view(), [])
  const requests = servicesOf(store.view(), deployment.stack).flatMap((one): RecordedRequests[] => {
    const service = nameOf(one.spec)
    if (isStopped(one)) return []
    const task = () => tasksNamed(store.view(), service).find(isRunning)
    // Without a cutover, the recorded pages have been judged during the update.
    const recorded = activeCutover(deployment) ? recordedRequests(modules, deployment, one.spec!, task) : []
    const roots = routesOf(one.spec!).flatMap((own) => {
      const route = own.name + own.path
      const pages = pagesToRequest(own, [])
      const isRecorded = recorded.some((other) => other.route === route && other.pages.some(isRoot))
      if (isRecorded || !answering.some((other) => other.service === service && other.route === route)) return []
      return { service, task, route, pages, check: own.check, allRoutes, hasAssets: false }
    })
    return [...recorded, ...roots]
  })
  const limits = { startingWaitMs: readyLimitMs(deployment), errorWaitMs: ERROR_WAIT_MS }
  const pages = await judgeRoutes(modules, requests, {
    startingWaitMs: limits.startingWaitMs,
    limitMs: (route, failure, result) =>
      result ? productionLimitMs(route.pages, failure, result, limits) : ERROR_WAIT_MS,
    requestsAssets: () => true,
    onRetry: async ([first], limitMs) => {
      if (limitMs > ERROR_WAIT_MS)
        await onWait(waitText(`${first!.service} to answer for ${first!.route}`, limits.startingWaitMs))
    },
    signal,
  })
  if (!pages)
    return { code: 'nodeFailed', message: `service ${requests[0]!.service}: a node could not be asked for its pages` }
  const lines = failureTexts(pages).map(({ service, text }) => `service ${service}: ${text}`)
  return lines.length > 0 ? { code: 'checkFailed', message: lines.join('\n'), pages } : null
}
