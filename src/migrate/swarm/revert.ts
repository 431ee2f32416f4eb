// `revert`: the phases `reverting` and `restoring` (progress.ts).
import { conflict, invalid, unavailable } from '../../common/errors.js'
import { keepAnonymousVolumes } from './anonymous-volumes.js'
import { changesBetween, digestsOf } from './changes.js'
import { compareTasks } from './compare-tasks.js'
import type { MigrationModules } from './contract.js'
import { copyVolumes } from './copy-volumes.js'
import { waitForPeers } from './docker-peers.js'
import { DockerSlots } from './docker-slots.js'
import {
  availabilityAtStart,
  forceUpdates,
  nodesWithDocker,
  setAvailability,
  setPins,
  stopTimeoutMs,
} from './docker-tasks.js'
import { dockerOf, type EngineApi, onNodes, poll, shoalOf, TASK_CONTAINERS } from './engine-api.js'
import {
  type Cluster,
  type Container,
  hasLocalData,
  hostnameOf,
  type Info,
  type Node,
  type Service,
  type Volume,
} from './objects.js'
import { SCHEDULER_LATENCY_MS, SOURCE_LABEL } from './options.js'
import { isAnonymousVolume } from './plan-volumes.js'
import { refusal } from './prepare.js'
import type { NodeRecord, Progress, Switching, VolumeRecord } from './progress.js'
import { verifyServices } from './verify.js'

export interface RevertOptions {
  /** Which data Docker gets; null if the user has not said. */
  readonly volumes: 'copy' | 'old' | null
  readonly waitTimeoutMs: number
}

const FLAGS = { copy: '--copy-volumes', old: '--use-old-volumes' } as const

/** Works without a quorum of Shoal's managers, whose loss may be the reason for it. */
export async function revertSwarm(modules: MigrationModules, options: RevertOptions): Promise<void> {
  const stored = await modules.progress.load()
  if (stored === null)
    throw conflict('notPrepared', 'this host has no migration to revert: run the command where you ran "prepare"')
  if (stored.phase === 'reverted') return modules.log('The revert has finished already: see "docker service ls".')
  if (!stored.switch) return undoPrepare(modules, stored)

  let progress = stored as Switching
  const chosen = progress.revert?.data ?? null
  if (chosen !== null && options.volumes !== null && options.volumes !== chosen)
    throw conflict('reverting', `the revert has begun with ${FLAGS[chosen]}: repeat it with that`)
  const hasRun = progress.phase === 'starting' || progress.phase === 'switched'
  if (hasRun && options.volumes === null)
    throw invalid(
      'noChoice',
      `Shoal's tasks may have written to volumes: use ${FLAGS.copy} to take their present data to Docker, or ${FLAGS.old} for the data as it was at the switch`,
    )
  const { nodes, switch: record } = progress
  const withDocker = await nodesWithDocker(modules, progress)
  const [running] = withDocker
  if (running && (hasRun ? options.volumes === 'copy' : progress.phase === 'reverting' && chosen === 'copy'))
    throw conflict(
      'dockerRuns',
      `dockerd runs on ${running.hostname}, so its volumes cannot be replaced: stop docker.socket and docker.service there`,
    )
  const unlockKey = record.isAutolocked ? await modules.unlockKey() : null
  if (unlockKey !== null) await modules.checkUnlockKey(nodes.find((node) => node.isLocal)!.dockerRoot, unlockKey)

  const copy = { nodes, to: 'docker', switchId: record.id } as const
  if (!progress.revert) {
    // Shoal's cluster is removed before dockerd starts.
    const stopped = nodes.filter((node) => !withDocker.includes(node))
    await onNodes(stopped, async (node) => {
      await modules.host(node).checkDocker(node.dockerRoot, node.unitFile)
      await requireNoMigratedContainers(shoalOf(modules.host(node)), node)
    }).catch((caught: Error) => Promise.reject(refusal([caught.message], 'Nothing was changed.')))
    await checkShoal(modules, progress)
    const data = hasRun ? options.volumes : null
    const volumes = data === 'copy' ? await volumesToCopy(modules, progress) : []
    await copyVolumes(modules, 'precopyVolume', { ...copy, volumes })
    await keepAnonymousVolumes(modules, 'shoal', nodes)
    progress = { ...progress, phase: 'reverting', revert: { data, volumes } }
    await modules.progress.save(progress)
  }
  let differences: string[]
  let missingPeers: string | null
  try {
    if (progress.phase === 'reverting') {
      await stopShoal(modules, progress)
      await copyVolumes(modules, 'finishVolume', { ...copy, volumes: progress.revert!.volumes })
      progress = { ...progress, phase: 'restoring' }
      await modules.progress.save(progress)
    }
    await startDocker(modules, progress, unlockKey)
    differences = await startDockerTasks(modules, progress, options.waitTimeoutMs)
    missingPeers = await waitForPeers(modules, nodes)
    await modules.progress.save({ ...progress, phase: 'reverted' })
  } catch (caught) {
    throw unavailable(
      'revertFailed',
      `${(caught as Error).message}\nThe revert has not finished, and services may be down. Repeat "shoal migrate swarm revert".`,
    )
  }
  if (differences.length > 0)
    throw conflict(
      'tasksMisplaced',
      [
        ...differences,
        'The revert has finished, but these tasks differ from those before the switch. One on another node lacks its data: stop it, and copy its volumes there.',
      ].join('\n'),
    )
  if (missingPeers !== null)
    throw unavailable(
      'peersMissing',
      `${missingPeers}\nThe revert has finished, but these networks do not work across nodes: open port 7946 (TCP and UDP) between the hosts, and restart dockerd there.`,
    )
  modules.log("Docker runs the services, and their ports answer. Shoal's volumes and images are kept.")
}

/** Removes the cluster that `prepare` has formed, and no other. */
async function undoPrepare(modules: MigrationModules, stored: Progress): Promise<void> {
  const shoal = shoalOf(modules.local)
  let progress = stored
  if (!progress.shoalMembers) {
    const { LocalNodeState } = (await shoal.get<Info>('/info')).Swarm
    const cluster = LocalNodeState === 'inactive' ? null : await shoal.get<Cluster>('/swarm')
    const isOurs = cluster?.Spec.Labels?.[SOURCE_LABEL] === progress.dockerClusterId
    const members = isOurs ? await shoal.get<Node[]>('/nodes') : []
    const services = isOurs ? await shoal.get<Service[]>('/services') : []
    if (services.length > 0)
      throw conflict(
        'servicesExist',
        `Shoal has the service ${services[0]!.Spec.Name}: remove it with "shoal service rm"`,
      )
    progress = { ...progress, phase: 'preparing', shoalMembers: members.map((node) => [node.ID, hostnameOf(node)]) }
    await modules.progress.save(progress)
  }
  const members = new Map(progress.shoalMembers)
  const joined = progress.nodes.filter((node) => node.isLocal || [...members.values()].includes(node.hostname))
  await onNodes(joined, async (node) => {
    const api = shoalOf(modules.host(node))
    if (members.has((await api.get<Info>('/info')).Swarm.NodeID)) await api.post('/swarm/leave?force=1')
  })
  await modules.progress.save({ ...progress, phase: 'reverted' })
  modules.log("Shoal's cluster is removed. Docker was not changed.")
}

/** dockerd starts its own copies by their restart policy, with the same bind mounts and ports. */
async function requireNoMigratedContainers(shoal: EngineApi, { containers }: NodeRecord): Promise<void> {
  const running = (await shoal.get<Container[]>('/containers/json')).flatMap(({ Names }) => Names)
  const names = containers.filter((name) => running.includes(`/${name}`)).join(' ')
  if (names !== '')
    throw conflict(
      'containerRuns',
      `Shoal runs containers that dockerd may start too: run "shoal update --restart no ${names}" and "shoal stop ${names}" there`,
    )
}

/** Lists what is not carried back. @throws conflict if a node would go on running Shoal's tasks */
async function checkShoal(modules: MigrationModules, { nodes, switch: record }: Switching): Promise<void> {
  await onNodes(nodes, (node) => shoalOf(modules.host(node)).get('/version'))
  const shoal = shoalOf(modules.local)
  const found = await Promise.all([shoal.get<Node[]>('/nodes'), digestsOf(shoal)]).catch((caught: Error) => {
    modules.warn(`failed to list the changes since the switch: ${caught.message}`)
    return null
  })
  if (found === null) return
  const [members, digests] = found
  const ids = await onNodes(nodes, async (node) => (await shoalOf(modules.host(node)).get<Info>('/info')).Swarm.NodeID)
  const added = members.filter(({ ID, Status }) => !ids.includes(ID) && Status.State === 'ready')
  if (added.length > 0)
    throw conflict(
      'extraNode',
      `${added.map(hostnameOf).join(', ')} joined after the switch: move their volumes away, and run "shoal swarm leave" there`,
    )
  for (const change of changesBetween(record.digests ?? digests, digests))
    modules.warn(`${change} after the switch; Docker does not get that change`)
}

/** The copies that Shoal has now of the services' volumes. @throws conflict if Docker's task would not find one */
async function volumesToCopy(modules: MigrationModules, { nodes, switch: record }: Switching): Promise<VolumeRecord[]> {
  const lists = await onNodes(nodes, (node) =>
    shoalOf(modules.host(node)).get<{ Volumes: Volume[] | null }>('/volumes'),
  )
  const namesOn = lists.map(({ Volumes }) => (Volumes ?? []).filter(hasLocalData).map(({ Name }) => Name))
  const cluster = await shoalOf(modules.local)
    .get<{ Volumes: ClusterVolume[] }>('/shoal/volumes')
    .catch(() => ({ Volumes: [] }))
  for (const name of new Set(namesOn.flat()))
    if (!record.volumes.some((volume) => volume.name === name) && !isAnonymousVolume(name))
      modules.warn(`volume ${name} was not imported from Docker, and stays in Shoal's directory`)
  return record.volumes.map(({ name, home, usedOn }) => {
    const holders = nodes.filter((_, i) => namesOn[i]!.includes(name))
    const origin = nodes.find(({ id }) => id === home)
    const present = cluster.Volumes.find(({ Name }) => Name === name)?.Home?.Hostname
    const hasMoved = present ? present !== origin?.hostname : holders.length > 0 && !holders.includes(origin!)
    if (origin && hasMoved)
      throw conflict(
        'volumeMoved',
        `volume ${name} has moved, but Docker's tasks return to ${origin.hostname}: run "shoal volume move ${name} ${origin.hostname}" first`,
      )
    if (origin && holders.length === 0) modules.warn(`volume ${name} was removed in Shoal: Docker keeps its old data`)
    for (const node of nodes.filter((other) => origin && usedOn.includes(other.id) && !holders.includes(other)))
      modules.warn(
        `volume ${name} is copied on ${origin!.hostname}; tasks on ${node.hostname} return to their own old copy`,
      )
    return { name, home, usedOn, nodeIds: holders.map(({ id }) => id) }
  })
}

interface ClusterVolume {
  readonly Name: string
  readonly Home?: { readonly Hostname: string } | null
}

/** Afterwards no node is in a swarm, so no start of shoald runs a task again. */
async function stopShoal(modules: MigrationModules, progress: Switching): Promise<void> {
  const { nodes } = progress
  const shoal = shoalOf(modules.local)
  const noTasksRun = async (): Promise<null> => {
    await onNodes(nodes, (node) => requireNoTasks(shoalOf(modules.host(node))))
    return null
  }
  modules.log("stopping Shoal's tasks")
  try {
    // A node that leaves does not wait for long stop grace periods.
    for (const { ID } of await shoal.get<Service[]>('/services')) await shoal.post(`/shoal/services/${ID}/stop`)
    await poll(modules.clock, noTasksRun, stopTimeoutMs(progress))
  } catch (caught) {
    modules.warn(`tasks are stopped by their nodes, since the managers did not: ${(caught as Error).message}`)
  }
  modules.log(`Shoal's state is kept in ${await modules.local.saveShoalState(progress.switch.id)}`)
  await onNodes(nodes, async (node) => {
    const api = shoalOf(modules.host(node))
    if ((await api.get<Info>('/info')).Swarm.LocalNodeState !== 'inactive') await api.post('/swarm/leave?force=1')
  })
  await poll(modules.clock, noTasksRun)
}

async function requireNoTasks(shoal: EngineApi): Promise<void> {
  const running = await shoal.get<Container[]>(TASK_CONTAINERS)
  if (running.length > 0) throw unavailable('taskRuns', `the container ${running[0]!.Names[0]} still runs in Shoal`)
}

/** All nodes are drained, so the order does not matter. */
async function startDocker(modules: MigrationModules, { nodes }: Switching, unlockKey: string | null): Promise<void> {
  modules.log('unmasking and starting dockerd')
  await onNodes(nodes, (node) => modules.host(node).startDocker(node.dockerRoot))
  const obstacleOn = async (node: NodeRecord): Promise<string | null> => {
    const docker = dockerOf(modules.host(node))
    const { LocalNodeState, NodeID } = (await docker.get<Info>('/info')).Swarm
    if (LocalNodeState === 'locked') await docker.post('/swarm/unlock', { UnlockKey: unlockKey })
    return LocalNodeState === 'active' && NodeID === node.id ? null : `Docker's swarm is ${LocalNodeState}`
  }
  await onNodes(nodes, (node) => poll(modules.clock, () => obstacleOn(node)))
  await poll(modules.clock, async () => {
    const present = await dockerOf(modules.local).get<Node[]>('/nodes')
    const late = present.filter(({ Status }) => Status.State !== 'ready')
    return late.length === 0 ? null : `${late.map(hostnameOf).join(', ')} not ready: see "docker node ls"`
  })
}

/** Resolves with the differences from the record. */
async function startDockerTasks(modules: MigrationModules, progress: Switching, timeoutMs: number): Promise<string[]> {
  const docker = dockerOf(modules.local)
  modules.log("waiting for Docker's tasks and their ports")
  // The operator may remove a service that keeps a revert from finishing.
  const present = await docker.get<Service[]>('/services')
  const services = progress.switch.services.filter(({ dockerId }) => present.some(({ ID }) => ID === dockerId))
  const slots = new DockerSlots(modules, progress, services)
  await slots.block()
  await forceUpdates(docker, progress)
  await setAvailability(docker, progress, (node) => availabilityAtStart(node, progress))
  // The other services are spread over all nodes before those are paused again.
  await modules.clock.sleep(SCHEDULER_LATENCY_MS)
  await slots.assign()
  await verifyServices(modules, 'docker', services, { timeoutMs, beforeCheck: () => slots.assign() })
  await setAvailability(docker, progress, (node) => node.availability)
  await setPins(docker, progress, false)
  await slots.unblock()
  const updated = services.filter(({ pins, keepsNodes }) => pins.length > 0 || keepsNodes)
  await verifyServices(modules, 'docker', updated, { timeoutMs })
  return compareTasks(modules, 'docker', progress, services)
}
