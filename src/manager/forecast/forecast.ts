import type { Node } from '#proto'
import {
  type FailureForecast,
  type Forecast,
  type ServiceForecast,
  type StackForecast,
  survives,
} from '../../common/api/forecast.js'
import type { Steps } from '../../common/index.js'
import type { DirectoryReports } from '../backups/target-directories.js'
import { hostnameOf, isLostNode, stackOf } from '../objects/index.js'
import type { Baseline } from './baseline.js'
import { clientImpact } from './clients.js'
import { type DryRun, dryRuns } from './dry-run.js'
import { failureOf } from './failure.js'
import type { ImageLocations } from './image-reasons.js'
import { type Context, needsDryRun, serviceImpact, worstFirst, worstImpact } from './service-impact.js'
import { backupTargetReasons, gatewayReasons, quorumReason } from './swarm-reasons.js'

let collator: Intl.Collator | undefined

/** Compares names, with numbers by their value. The collator is made on first use, since it loads ICU's data. */
function compareNames(a: string, b: string): number {
  collator ??= new Intl.Collator('en', { numeric: true })
  return collator.compare(a, b)
}

/** What happens if the nodes fail together; without any, if each node that is not down fails alone. Pure. */
export function* forecastFailures(
  baseline: Baseline,
  images: ImageLocations,
  nodes: readonly Node[] = [],
  directories: DirectoryReports = new Map(),
): Steps<Forecast> {
  const each = baseline.view
    .list('node')
    .filter((node) => !isLostNode(node))
    .sort((a, b) => compareNames(hostnameOf(a), hostnameOf(b)))
  const Failures: FailureForecast[] = []
  for (const failing of nodes.length > 0 ? [nodes] : each.map((node) => [node]))
    Failures.push(yield* forecastFailure(baseline, images, failing, directories))
  return { Survives: Failures.every((failure) => failure.Survives), Failures }
}

function* forecastFailure(
  baseline: Baseline,
  images: ImageLocations,
  nodes: readonly Node[],
  directories: DirectoryReports,
): Steps<FailureForecast> {
  const failure = failureOf(baseline, nodes)
  const keepsQuorum = failure.commitObstacle === null
  let runs: readonly DryRun[] | undefined
  function* cachedDryRuns(): Steps<readonly DryRun[]> {
    runs ??= yield* dryRuns(failure)
    return runs
  }
  const clients = yield* clientImpact(failure, images, cachedDryRuns)
  const context: Context = {
    ...failure,
    images,
    gatewayReasons: [...gatewayReasons(failure), ...(clients?.reasons ?? [])],
    backupTargetReasons: backupTargetReasons(failure, directories),
  }
  const groups = new Map<string, Pick<StackForecast, 'Name' | 'Type'> & { Services: ServiceForecast[] }>()
  for (const state of baseline.services) {
    yield
    const isAffected = keepsQuorum && needsDryRun(failure, state)
    const impact = yield* serviceImpact(context, state, isAffected ? yield* cachedDryRuns() : [])
    const stack = stackOf(state.service.spec)
    const key = stack ? `stack/${stack}` : state.service.id
    if (!groups.has(key))
      groups.set(key, { Name: stack || impact.Name, Type: stack ? 'stack' : 'service', Services: [] })
    if (impact.Reasons.length > 0 || impact.Outcome !== 'keeps serving') groups.get(key)!.Services.push(impact)
  }
  const Stacks: StackForecast[] = []
  for (const { Name, Type, Services } of groups.values()) {
    Stacks.push({ Name, Type, ...worstImpact(Services), Services: Services.sort(worstFirst) })
    yield
  }
  return {
    Nodes: nodes.map((node) => ({ ID: node.id, Hostname: hostnameOf(node) })),
    Survives: keepsQuorum && Stacks.every((stack) => survives(stack.Outcome)),
    KeepsQuorum: keepsQuorum,
    Reasons: [
      ...(keepsQuorum
        ? []
        : [quorumReason(failure, 'tasks on other nodes keep running, but nothing can be changed or replaced')]),
      ...context.backupTargetReasons.values(),
    ],
    ...(clients && { Clients: clients.forecast }),
    Stacks: Stacks.sort((a, b) => worstFirst(a, b) || (a.Name < b.Name ? -1 : 1)),
  }
}
