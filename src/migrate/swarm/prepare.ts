// `plan` and `prepare`. Neither changes anything in Docker.
import { conflict, invalid, type ShoalError } from '../../common/errors.js'
import type { Labels } from '../../common/rules/labels.js'
import { formCluster, membersOf } from './cluster.js'
import type { MigrationModules, MigrationOptions } from './contract.js'
import { type EngineApi, EngineError, shoalOf } from './engine-api.js'
import { importImages } from './import-images.js'
import { importObjects } from './import-objects.js'
import { type Survey, survey } from './inventory.js'
import type { Mount, Service, ServiceSpec } from './objects.js'
import { type Plan, problemLines } from './plan.js'
import { PROGRESS_FORMAT, type Progress } from './progress.js'
import { translateService, withImage, withMounts } from './translate.js'

/** The parameters of `POST /shoal/services/create`, by the state of a service. */
export const CREATE_QUERIES = { running: '', completed: 'completed=1', stopped: 'stopped=1' } as const

/** Shoal's cluster with everything but services and the data of volumes. */
export interface Prepared {
  readonly progress: Progress
  readonly shoalNodeIds: ReadonlyMap<string, string>
  /** By Docker's service ID: the specs that Shoal's managers accept. */
  readonly specs: ReadonlyMap<string, ServiceSpec>
  /** What still prevents the switch. */
  readonly problems: readonly string[]
}

export async function planSwarm(modules: MigrationModules, options: MigrationOptions): Promise<Plan> {
  return (await survey(modules, options, await progressBeforeSwitch(modules))).plan
}

export async function prepareSwarm(modules: MigrationModules, options: MigrationOptions): Promise<void> {
  const before = await progressBeforeSwitch(modules)
  const found = await survey(modules, options, before)
  // Other problems may need the cluster for their remedy: a plugin, a secret, a login.
  const problems = problemLines(found.plan.items.filter(({ kind }) => kind === 'swarm' || kind === 'node'))
  if (problems.length > 0) throw refusal(problems, 'Nothing was changed.')
  const missing = membersOf(found).filter(({ facts }) => !facts.hasAgent)
  if (missing.length > 0 && !options.hasPackage)
    throw invalid(
      'noPackage',
      `this version of Shoal is not installed on ${missing.map((node) => node.hostname).join(', ')}: specify a package with --package FILE`,
    )
  const prepared = await synchronize(modules, found, before)
  await modules.progress.save({ ...prepared.progress, phase: 'prepared' })
  if (prepared.problems.length > 0)
    throw refusal(prepared.problems, "Shoal's cluster is formed, but these problems prevent the switch.")
  modules.log('Shoal is ready, and Docker still runs the services. Next: shoal migrate swarm switch')
}

export const refusal = (problems: readonly string[], outcome: string): ShoalError =>
  conflict('planHasProblems', [...problems, outcome].join('\n'))

/** Null if no migration is under way. */
async function progressBeforeSwitch(modules: MigrationModules): Promise<Progress | null> {
  const progress = await modules.progress.load()
  if (progress === null || progress.phase === 'reverted') return null
  if (!progress.switch && !progress.shoalMembers) return progress
  throw conflict(
    'switchHasBegun',
    progress.phase === 'switched'
      ? 'the swarm has been switched to Shoal: "shoal migrate swarm revert" returns to Docker'
      : progress.revert || progress.shoalMembers
        ? 'a revert was interrupted: repeat "shoal migrate swarm revert"'
        : 'a switch has not finished: repeat "shoal migrate swarm switch", or run "shoal migrate swarm revert"',
  )
}

/** Brings Shoal's cluster up to the state of Docker's. No service is created: it could take a port from Docker. */
export async function synchronize(
  modules: MigrationModules,
  found: Survey,
  before: Progress | null,
): Promise<Prepared> {
  const begun: Progress = {
    format: PROGRESS_FORMAT,
    phase: before?.phase ?? 'preparing',
    dockerClusterId: found.inventory.cluster.ID,
    ports: found.ports,
    nodes: membersOf(found).map(({ spec, facts, ...node }) => ({
      ...node,
      isManager: spec.Role === 'manager',
      availability: spec.Availability,
      dockerRoot: facts.docker.DockerRootDir,
      unitFile: facts.unitFile,
      containers: facts.containers.filter(({ taskId }) => taskId === '').map(({ name }) => name),
    })),
    imported: before?.imported ?? {},
  }
  await modules.progress.save(begun)
  const shoalNodeIds = await formCluster(modules, found)
  const { progress, ids } = await importObjects(modules, found, begun)
  const images = await importImages(modules, found, shoalNodeIds)

  const shoal = shoalOf(modules.local)
  const problems = [...problemLines(found.plan.items), ...images.problems]
  const existing = await shoal.get<Service[]>('/services')
  const specs = new Map<string, ServiceSpec>()
  const labelsOf = (mount: Mount): Labels | undefined =>
    found.plan.volumes.find(({ labels, mounts }) => labels && mounts.includes(mount))?.labels
  for (const { service, item, state, bindSources } of found.plan.services) {
    if (state === null || item.problems.length > 0) continue
    try {
      if (existing.some(({ Spec }) => Spec.Name === item.name))
        throw conflict('nameInUse', 'Shoal has a service of that name: remove it with "shoal service rm"')
      const spec = withImage(
        translateService(withMounts(service.Spec, bindSources, labelsOf), { ...ids, node: shoalNodeIds }),
        images.resolved.get(service.ID),
      )
      await shoal.post(`/shoal/services/create?dryRun=1&${CREATE_QUERIES[state]}`, spec)
      specs.set(service.ID, spec)
    } catch (caught) {
      if (caught instanceof EngineError && caught.status >= 500) throw caught
      problems.push(`service ${item.name}: ${(caught as Error).message}; correct that, or use --skip ${item.name}`)
    }
  }
  problems.push(...(await placementProblems(shoal, found.plan, { progress, shoalNodeIds, specs })))
  return { progress, shoalNodeIds, specs, problems }
}

/** Asks Shoal's scheduler whether each task fits on its node. */
async function placementProblems(
  shoal: EngineApi,
  plan: Plan,
  { progress, shoalNodeIds, specs }: Omit<Prepared, 'problems'>,
): Promise<Set<string>> {
  const Services = plan.services.flatMap(({ service, tasks }) => {
    const NodeIDs = tasks.filter(({ container }) => container).map((task) => shoalNodeIds.get(task.targetNodeId))
    return specs.has(service.ID) ? [{ Spec: specs.get(service.ID), NodeIDs }] : []
  })
  const { Refused } = await shoal.post<{ Refused: { Service: string; NodeID: string; Reason: string }[] }>(
    '/shoal/services/check-placement',
    { Services },
  )
  return new Set(
    Refused.map(({ Service, NodeID, Reason }) => {
      const { hostname } = progress.nodes.find(({ id }) => shoalNodeIds.get(id) === NodeID)!
      return `service ${Service}: its task could not start on ${hostname}: ${Reason}; change the service or the node, or use --skip ${Service}`
    }),
  )
}
