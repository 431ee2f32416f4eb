import { MountType, type Node, NodeAvailability, type Service, type ServiceSpec, UpdateOrder } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import { WRITERS_LABEL } from '../../common/rules/volume-writers.js'
import { badSpec, equal, matchesConstraints, matchesPlatforms, serviceConstraints } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import {
  declaredWriters,
  findVolume,
  HOME_LABEL,
  HomePolicy,
  homeUses,
  hostnames,
  isPerNode,
  isSoleUser,
  sampleTask,
  VolumeIndex,
  type VolumeUse,
  volumeUses,
} from '../volume-model/index.js'

/** @throws invalid `badSpec` for a mount that cannot be honoured */
export function checkVolumeMounts(spec: ServiceSpec): void {
  const container = spec.task?.container
  for (const mount of container?.mounts ?? []) {
    if (mount.type === MountType.CLUSTER_VOLUME)
      throw badSpec(
        `mount ${mount.target}: type=cluster (CSI) is not supported: use type=volume with the volume label ${HOME_LABEL}=one`,
      )
    const label = mount.volumeLabels[HOME_LABEL]
    if (label === undefined || label === 'none') continue
    const volume = `volume ${mount.source || mount.target}`
    if (label !== 'one')
      throw badSpec(`${volume}: invalid label ${HOME_LABEL}=${JSON.stringify(label)}: use one or none`)
    const alone = { ...spec, task: { ...spec.task!, container: { ...container!, mounts: [mount] } } }
    if (volumeUses(sampleTask({ id: '', spec: alone })).length === 0)
      throw badSpec(
        `${volume}: ${HOME_LABEL}=one needs a local volume without driver options, whose name is the same on all nodes and for all tasks of a slot`,
      )
  }
}

/** Warns of a stack's external volumes that do not exist. Unlike the stack's own, their mounts lack its label. */
export function missingVolumeWarnings(view: ReadView, service: Service): string[] {
  if (service.spec?.annotations?.labels[STACK_LABEL] === undefined) return []
  const index = new VolumeIndex(view)
  const usedBefore = volumeUses(sampleTask({ ...service, spec: service.previousSpec })).map((use) => use.name)
  const isMissing = (name: string): boolean =>
    findVolume(view, name) === null &&
    !view.list('node').some((n) => index.mayHave(n, name)) &&
    index.copies(name).length === 0
  return volumeUses(sampleTask(service))
    .filter(({ name, labels }) => !(STACK_LABEL in labels) && !usedBefore.includes(name) && isMissing(name))
    .map(
      ({ name }) =>
        `volume ${name} is declared as external, but no node has it, so the service gets an empty one: compare the name with \`shoal volume ls --cluster\``,
    )
}

/** Warns of volumes that do not behave as a user may expect. A plain update repeats only what concerns the update. */
export function volumeWarnings(view: ReadView, service: Service): string[] {
  const uses = volumeUses(sampleTask(service)).filter((use) => use.isWritable)
  if (uses.length === 0) return []
  const index = new VolumeIndex(view)
  const policy = new HomePolicy(view, index)
  const { spec, previousSpec } = service
  const previous = { ...service, spec: previousSpec }
  // `docker stack deploy` shows only the warnings of updates.
  const isNew = (use: VolumeUse): boolean =>
    spec?.annotations?.labels[STACK_LABEL] !== undefined ||
    !volumeUses(sampleTask(previous)).some(
      (old) => old.name === use.name && isSoleUser(previous, old) === isSoleUser(service, use),
    )
  // Replicas that share a volume because its label says so need that warning once, not at every deploy.
  const isAcknowledged = (use: VolumeUse): boolean =>
    policy.requestingLabel(use) !== null &&
    volumeUses(sampleTask(previous)).some(
      (old) => old.name === use.name && equal(old.labels, use.labels) && !isSoleUser(previous, old),
    )
  const isPinned = spec?.task?.placement?.constraints.some((c) => /^\s*node\.(id|hostname)\s*==/i.test(c)) ?? false
  const isStartFirst =
    spec?.update?.order === UpdateOrder.START_FIRST || spec?.rollback?.order === UpdateOrder.START_FIRST
  const warningsFor = (use: VolumeUse): string[] => {
    const volume = `volume ${use.name}${use.isPerSlot ? ' (and that of each other slot)' : ''}`
    const isShared = !isPerNode(service, use) && !isSoleUser(service, use)
    const writers = declaredWriters(view, index, use)
    const hasHome = !isPerNode(service, use) && (findVolume(view, use.name) !== null || policy.wantsHome(service, use))
    const orderWarning = (): string => {
      if (writers === 'one') return `${volume} has the label ${WRITERS_LABEL}=one: the update order is stop-first`
      return hasHome
        ? `${volume} has a home, and two tasks must not write to it at once: the update order is stop-first; if they may, give it the label ${WRITERS_LABEL}=shared`
        : `${volume}: with the order start-first, the old and the new task write to it at once; use stop-first for a database`
    }
    const warnings = isStartFirst && writers !== 'shared' ? [orderWarning()] : []
    if (hasHome)
      return [
        ...warnings,
        // The replicas of a project have shared their data on one host too.
        ...(isShared && writers !== 'shared' && !isOfProject(spec?.task) && isNew(use) && !isAcknowledged(use)
          ? [
              `${volume} has a home: all replicas run on that node and write to it at once; for a volume for each replica, put {{.Task.Slot}} in its name`,
            ]
          : []),
      ]
    if (!isNew(use) || isPinned || isPerNode(service, use)) return warnings
    return [
      ...warnings,
      isShared
        ? `${volume}: each node has its own, so replicas on different nodes see different data; for one copy that all replicas share on one node, give it the label ${HOME_LABEL}=one (${HOME_LABEL}=none for a cache)`
        : `${volume} has no home: if its node fails or is drained, the task starts on another node with an empty volume; run \`shoal swarm update --volume-homes\`, or give it the label ${HOME_LABEL}=one (${HOME_LABEL}=none for a cache)`,
    ]
  }
  return uses.flatMap((use) => {
    const obstacle = policy.obstacle(service, use)
    if (obstacle !== null) return [`volume ${use.name} ${obstacle.cause}; ${obstacle.remedy}`]
    const conflicts = isNew(use) ? nameConflicts(view, index, service, use) : []
    return [...conflicts, ...(policy.prefersData(use) ? warningsFor(use) : [])]
  })
}

/** Warns if the name stands for a local volume on some nodes, and for one with a plugin or driver options on others. */
function nameConflicts(view: ReadView, index: VolumeIndex, service: Service, use: VolumeUse): string[] {
  const { name } = use
  if (isPerNode(service, use) || index.label(use, HOME_LABEL) === 'none' || findVolume(view, name) !== null) return []
  const takesTasks = (node: Node): boolean =>
    node.spec?.availability === NodeAvailability.ACTIVE && matchesConstraints(serviceConstraints(service), node)
  const external = index.externalNodes(name).filter(takesTasks)
  if (external.length === 0) return []
  const others = view.list('node').filter((node) => takesTasks(node) && !external.includes(node))
  if (others.length === 0) return []
  return [
    `volume ${name} has a plugin or driver options on ${hostnames(external)}, but is a local volume on ${hostnames(others)}: put the driver and options in the mount, or remove the volume where it is not wanted`,
  ]
}

/** The change is accepted, since the operator may be about to move the volume. */
export function homeConstraintWarnings(view: ReadView, service: Service): string[] {
  return homeUses(view, sampleTask(service)).flatMap((use) => {
    const home = view.get('node', findVolume(view, use.name)?.home ?? '')
    if (!home || isPerNode(service, use)) return []
    if (home.description?.platform && !matchesPlatforms(service.spec?.task?.placement?.platforms ?? [], home))
      return `volume ${use.name} is on ${hostnames([home])}, whose architecture the image does not support, so the service's tasks cannot start: use an image for it, or run \`shoal volume move ${use.name} NODE\``
    if (matchesConstraints(serviceConstraints(service), home)) return []
    return `volume ${use.name} is on ${hostnames([home])}, which does not meet the service's constraints, so its tasks cannot start: change them, or run \`shoal volume move ${use.name} NODE\``
  })
}
