// `switch`: the phases `draining`, `copying` and `starting` (progress.ts).
import { conflict, unavailable } from '../../common/errors.js'
import { incrementUint64 } from '../../common/int64.js'
import { UNFINISHED_SWITCH_LABEL } from '../../common/rules/switch-label.js'
import { changesBetween, digestsOf, digestsOfDocker, readObjects } from './changes.js'
import { membersOf, showUnlockKey } from './cluster.js'
import type { MigrationModules, MigrationOptions } from './contract.js'
import { copyVolumes } from './copy-volumes.js'
import { drainDocker, drainedNodes, nodesWithDocker, setAvailability, setPins } from './docker-tasks.js'
import { dockerOf, onNodes, poll, shoalOf } from './engine-api.js'
import { requireServices, type Survey, survey } from './inventory.js'
import { type NodeSpec, restartsAlways } from './objects.js'
import { STOP_GRACE_MS } from './options.js'
import { problemLines } from './plan.js'
import type { ServicePlan } from './plan-services.js'
import { type Prepared, refusal, synchronize } from './prepare.js'
import type { Endpoint, Phase, Progress, ServiceRecord, Switching } from './progress.js'
import { isPinned, startServices, unpin } from './shoal-tasks.js'
import { assignedPortsOf, pinsFor } from './translate.js'
import { answering } from './verify.js'

const NOTHING_STOPPED = 'Nothing was stopped.'

export async function switchSwarm(modules: MigrationModules, options: MigrationOptions): Promise<void> {
  const stored = await modules.progress.load()
  if (stored === null || stored.phase === 'preparing' || stored.phase === 'reverted')
    throw conflict(
      'notPrepared',
      'the switch is not prepared on this host: run "shoal migrate swarm prepare" first, and every step on the same Docker manager',
    )
  if (stored.revert) throw conflict('reverting', 'a revert was interrupted: repeat "shoal migrate swarm revert"')
  if (stored.phase === 'switched') return modules.log('The switch has finished already: see "shoal status".')

  let progress = stored.switch
    ? await resume(modules, options, stored as Switching)
    : await begin(modules, options, stored)
  const enter = async (phase: Phase): Promise<void> => {
    progress = { ...progress, phase }
    await modules.progress.save(progress)
  }
  try {
    await enter(progress.phase)
    await setUnfinished(modules, progress, true)
    if (progress.phase === 'draining') {
      modules.log("stopping Docker's tasks")
      await drainDocker(modules, progress)
      const present = digestsOfDocker(await readObjects(dockerOf(modules.local)))
      for (const change of changesBetween(progress.switch.dockerDigests, present))
        modules.warn(`${change} in Docker after the switch had begun; Shoal does not get that change`)
      await enter('copying')
    }
    await stopDocker(modules, progress)
    if (progress.phase === 'copying') {
      const { id: switchId, volumes } = progress.switch
      await copyVolumes(modules, 'finishVolume', { nodes: progress.nodes, volumes, to: 'shoal', switchId })
      await assignHomes(modules, progress)
      await enter('starting')
    }
    const runningSinceMs = await startServices(modules, progress, options.waitTimeoutMs)
    progress = { ...progress, switch: { ...progress.switch, digests: await digestsOf(shoalOf(modules.local)) } }
    await showUnlockKey(modules)
    await setUnfinished(modules, progress, false)
    await enter('switched')
    const seconds = Math.max(0, runningSinceMs - progress.switch.startedMs) / 1000
    modules.log(`Shoal runs the services, and their ports answer. Downtime: ${seconds.toFixed(1)}s`)
  } catch (caught) {
    throw unavailable(
      'switchFailed',
      `${(caught as Error).message}\nThe switch has not finished, and services may be down. Repeat "shoal migrate swarm switch", or return to Docker with "shoal migrate swarm revert".`,
    )
  }
}

/** Makes `shoal status` report the switch. Without services, Shoal's cluster would look healthy. */
function setUnfinished(modules: MigrationModules, progress: Switching, isUnfinished: boolean): Promise<void> {
  const nodeId = progress.switch.shoalNodeIds[progress.nodes.find((node) => node.isLocal)!.id]
  const change = (spec: NodeSpec): NodeSpec => {
    const { [UNFINISHED_SWITCH_LABEL]: _, ...others } = spec.Labels ?? {}
    return { ...spec, Labels: isUnfinished ? { ...others, [UNFINISHED_SWITCH_LABEL]: 'true' } : others }
  }
  // After a reboot, the managers may still be electing a leader.
  return poll(modules.clock, () =>
    shoalOf(modules.local)
      .update(`/nodes/${nodeId}`, change)
      .then(() => null),
  )
}

/** Checks everything and copies most of the data, while Docker runs. */
async function begin(modules: MigrationModules, options: MigrationOptions, stored: Progress): Promise<Switching> {
  const id = modules.newId()
  const update = async (before: Progress, checksSpace: boolean): Promise<[Survey, Prepared]> => {
    const found = await survey(modules, options, before, { checksSpace })
    const problems = problemLines(found.plan.items)
    if (problems.length > 0) throw refusal(problems, NOTHING_STOPPED)
    const outside = membersOf(found).filter(
      ({ facts }) => !facts.hasAgent || !found.inventory.shoal.nodeIds.includes(facts.shoal?.Swarm.NodeID ?? ''),
    )
    const remedy = `it is not in Shoal's cluster: start shoald there, or run "shoal migrate swarm prepare" again`
    if (outside.length > 0)
      throw refusal(
        outside.map((node) => `node ${node.hostname}: ${remedy}`),
        NOTHING_STOPPED,
      )
    const prepared = await synchronize(modules, found, before)
    if (prepared.problems.length > 0) throw refusal(prepared.problems, NOTHING_STOPPED)
    return [found, prepared]
  }
  const [first, { progress }] = await update(stored, true)
  const copy = { nodes: progress.nodes, volumes: first.plan.volumes, to: 'shoal', switchId: id } as const
  await copyVolumes(modules, 'precopyVolume', copy)
  // The copy may have taken hours. A volume whose task has moved meanwhile is copied in the downtime.
  const [found, prepared] = await update(progress, false)
  return {
    ...prepared.progress,
    phase: 'draining',
    switch: {
      id,
      isAutolocked: found.inventory.cluster.Spec.EncryptionConfig?.AutoLockManagers === true,
      dockerDigests: digestsOfDocker({
        ...found.inventory,
        // Docker lists plugins only with a filter.
        services: found.inventory.services.filter(({ Spec }) => Spec.TaskTemplate.ContainerSpec),
      }),
      shoalNodeIds: Object.fromEntries(prepared.shoalNodeIds),
      services: await Promise.all(found.plan.services.map((plan) => recordOf(modules, plan, prepared))),
      volumes: found.plan.volumes
        .filter(({ serviceIds }) => serviceIds.length > 0)
        .map(({ name, nodeIds, home, usedOn, labels }) => ({ name, nodeIds, home, usedOn, labels })),
      startedMs: modules.clock.now(),
    },
  }
}

async function recordOf(modules: MigrationModules, plan: ServicePlan, prepared: Prepared): Promise<ServiceRecord> {
  const { service, running, nodeIds, state } = plan
  const { Name, TaskTemplate } = service.Spec
  const { shoalNodeIds } = prepared
  const spec = prepared.specs.get(service.ID)
  const published = endpointsOf(plan, prepared.progress)
  const endpoints = await answering(modules, published)
  for (const port of new Set(published.map((endpoint) => endpoint.port)))
    if (!endpoints.some((endpoint) => endpoint.port === port))
      modules.warn(`service ${Name}: port ${port} does not answer now, so the switch does not wait for it`)
  for (const difference of plan.differences) modules.warn(`service ${Name}: ${difference}`)
  const graceNs = TaskTemplate.ContainerSpec?.StopGracePeriod
  return {
    dockerId: service.ID,
    name: Name,
    runningTasks: running.length,
    tasks: plan.tasks,
    keepsNodes: nodeIds.length > 0,
    original: { platforms: TaskTemplate.Placement?.Platforms, updateConfig: service.Spec.UpdateConfig },
    bindSources: plan.bindSources,
    endpoints,
    stopGraceMs: graceNs === undefined ? STOP_GRACE_MS : Number(graceNs) / 1e6,
    pins: pinsFor(service.Spec, nodeIds, [...shoalNodeIds.keys()]),
    forceUpdate:
      running.length > 0 && !restartsAlways(service.Spec) ? incrementUint64(TaskTemplate.ForceUpdate ?? 0) : null,
    imported: spec && state ? { spec, state, pins: [], assignedPorts: assignedPortsOf(service) } : null,
  }
}

/** An ingress port is on every node that is not drained, and a host-mode port on the nodes of the tasks. */
function endpointsOf({ service, running }: ServicePlan, { nodes }: Progress): Endpoint[] {
  const ports = running.length === 0 ? [] : (service.Endpoint?.Ports ?? [])
  return ports.flatMap(({ Protocol = 'tcp', PublishedPort: port, PublishMode }) => {
    if (Protocol !== 'tcp' || !port) return []
    return nodes
      .filter(({ id, availability }) =>
        PublishMode === 'host' ? running.some((task) => task.NodeID === id) : availability !== 'drain',
      )
      .map(({ address }) => ({ address, port }))
  })
}

/** Finds out whether the record of an interrupted switch still describes Docker's swarm. */
async function resume(modules: MigrationModules, options: MigrationOptions, stored: Switching): Promise<Switching> {
  const docker = dockerOf(modules.local)
  if (stored.phase === 'draining' && !(await drainedNodes(docker, stored)).includes(true)) {
    // No task was stopped, so Docker may have run for any time since.
    await setAvailability(docker, stored, (node) => node.availability)
    await setPins(docker, stored, false)
    await setUnfinished(modules, stored, false)
    const prepared: Progress = { ...stored, phase: 'prepared', switch: undefined }
    await modules.progress.save(prepared)
    return begin(modules, options, prepared)
  }
  const running = await nodesWithDocker(modules, stored)
  const manager = running.find((node) => node.isManager)
  if (manager && stored.phase !== 'draining') {
    // Without a quorum, nobody can have activated a node.
    const drained = await drainedNodes(dockerOf(modules.host(manager)), stored).catch((): boolean[] => [])
    if (drained.includes(false))
      throw conflict(
        'dockerRuns',
        `Docker was started again on ${running.map((node) => node.hostname).join(', ')}, and may have changed the data: run "shoal migrate swarm revert", and begin again`,
      )
  }
  const { services, volumes, id } = stored.switch
  requireServices(
    options,
    services.map(({ name }) => name),
  )
  for (const [name, node] of Object.entries(options.homes)) {
    const home = stored.nodes.find(({ id }) => id === volumes.find((volume) => volume.name === name)?.home)
    if (home?.id !== node && home?.hostname !== node)
      throw conflict('switchHasBegun', `--home ${name}=${node}: the switch has begun with another choice`)
  }
  modules.log('continuing the interrupted switch')
  const shoal = shoalOf(modules.local)
  for (const { name, imported } of services) {
    if (!imported || !options.skip.includes(name) || !(await shoal.find(`/services/${name}`))) continue
    modules.warn(`service ${name} was created already, and stays in Shoal: the switch only does not wait for it`)
    if (isPinned(imported)) await unpin(shoal, name, imported)
  }
  return {
    ...stored,
    switch: {
      ...stored.switch,
      // Containers that are no tasks may have written to volumes that were copied already.
      id: running.length > 0 && stored.phase === 'copying' ? modules.newId() : id,
      services: services.map((s) => (options.skip.includes(s.name) ? { ...s, imported: null } : s)),
    },
  }
}

async function stopDocker(modules: MigrationModules, { nodes }: Switching): Promise<void> {
  modules.log('stopping and masking dockerd')
  for (const isManager of [true, false])
    await onNodes(
      nodes.filter((node) => node.isManager === isManager),
      (node) => modules.host(node).stopDocker(),
    )
  await onNodes(nodes, (node) => modules.host(node).replaceDocker(node.dockerRoot))
}

/** Nodes report new volumes to the managers with a delay, and `adopt` is refused until then. */
async function assignHomes(modules: MigrationModules, { switch: record }: Switching): Promise<void> {
  const shoal = shoalOf(modules.local)
  for (const { name, home } of record.volumes)
    if (home !== null)
      await poll(modules.clock, async () => {
        await shoal.post(`/shoal/volumes/${encodeURIComponent(name)}/adopt?node=${record.shoalNodeIds[home]}`)
        return null
      })
}
