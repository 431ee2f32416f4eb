// Describes what a deploy and `shoal status` say about the label shoal.size.

import type { Node, Service, Task, VolumeCopy, VolumeSize } from '#proto'
import {
  binarySize,
  conflict,
  labelledSizeBytes,
  requireSizeForData,
  ShoalError,
  SIZE_LABEL,
  secondsText,
  standbyIntervalMs,
  VOLUME_NEARLY_FULL_PERCENT,
  volumeSizeBytes,
  volumeUsedPercent,
} from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { conversionStep, type PendingConversion } from '../../common/rules/conversion-remedy.js'
import { discarding, type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import type { ServiceChange } from '../feature/index.js'
import { badSpec, desiredReplicas, hostnameOf, isLostNode, matchingNodes } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Finding, Problem, ProblemRule } from '../problems/contract.js'
import { problemKey, volumeOutage } from '../problems/problem-key.js'
import { conversionRemedy, inProject, isProjectData } from '../problems/projects.js'
import {
  currentCopy,
  findVolume,
  HOME_LABEL,
  isConversionPlanned,
  isPerNode,
  lackOfSpace,
  type NodeCopy,
  needsConversion,
  requireSizeSupport,
  sampleTask,
  sizeObstacle,
  standbyStatus,
  VolumeIndex,
  type VolumeUse,
  volumeName,
  volumeObject,
  volumeUses,
  wantedHomeUses,
  wantedSizeBytes,
} from '../volume-model/index.js'

const CRITICAL_PERCENT = 95
/** How many slots' volumes a deploy checks. Problems cover the others. */
const SLOTS_MAX = 100

/**
 * Checks the size labels of a service's mounts. @throws invalid `badSpec`; conflict `sizeUnsupported`, `sizeBelowData`,
 * `noSpace`
 */
export function checkSizeLabels(
  view: ReadView,
  service: Service,
  old: Service | null,
  otherServices: ServiceChange['otherServices'] = () => [],
): void {
  const task = sampleTask(service)
  const container = task.spec?.container
  for (const mount of container?.mounts ?? []) {
    const refuse = (why: string): Error => badSpec(`volume ${printable(mount.source || `at ${mount.target}`)}: ${why}`)
    try {
      if (volumeSizeBytes(mount.volumeLabels) === 0) continue
    } catch (e) {
      throw refuse(ShoalError.from(e).message)
    }
    const [use] = volumeUses({ ...task, spec: { ...task.spec!, container: { ...container!, mounts: [mount] } } })
    if (!use || isPerNode(service, use) || use.labels[HOME_LABEL] === 'none')
      throw refuse(
        `${SIZE_LABEL} needs a volume that can have a home: a named local one of a replicated service, without driver options or ${HOME_LABEL}=none`,
      )
  }
  const index = new VolumeIndex(view)
  const before = new Map(sizedUses(view, old).map(({ name, labels }) => [name, labelledSizeBytes(labels)]))
  for (const { name, labels } of sizedUses(view, service)) {
    const sizeBytes = labelledSizeBytes(labels) ?? 0
    if (before.get(name) === sizeBytes) continue
    const found = dataCopy(view, index, name)
    const size = found?.copy.size
    // Only the home knows how much data the remaining members have. It checks that before the move stops a task.
    if (
      size &&
      sizeBytes < size.sizeBytes &&
      !losesMember(view, name, (members) => [service, ...otherServices(members)])
    )
      requireSizeForData(name, { sizeBytes, dataBytes: size.usedBytes })
    const nodes = matchingNodes(service, view.list('node')).filter((node) => node.description)
    if (nodes[0] && nodes.every((node) => sizeObstacle(node, sizeBytes))) requireSizeSupport(nodes[0], sizeBytes)
    const requireSpace = (anyOf: readonly Node[], bytes: number): void => {
      const lacks = anyOf.map((node) => lackOfSpace(node, bytes))
      if (lacks[0] && lacks.every(Boolean))
        throw conflict(
          'noSpace',
          `volume ${name} cannot ${size ? 'grow to' : 'have a size of'} ${binarySize(sizeBytes)}: ${lacks[0]}; free some, or lower ${SIZE_LABEL}`,
        )
    }
    const standby = view.get('node', findVolume(view, name)?.standby?.nodeId ?? '')
    if (!found)
      requireSpace(
        nodes.filter((node) => !sizeObstacle(node, sizeBytes)),
        sizeBytes,
      )
    if (size) requireSpace([found.node], sizeBytes - size.sizeBytes)
    if (size && standby && !isLostNode(standby) && standbyIntervalMs(labels))
      requireSpace([standby], sizeBytes - size.sizeBytes)
  }
}

/** Whether a service's mount takes a member out of the named group. That conversion also changes the group's size. */
function losesMember(
  view: ReadView,
  group: string,
  servicesUsing = (members: readonly string[]): readonly Service[] => view.servicesUsingVolumes(members),
): boolean {
  const services = servicesUsing(view.volumesInGroup(group).map(volumeName))
  const isLeaving = (use: VolumeUse): boolean =>
    use.group !== null && use.group !== group && groupOf(volumeObject(view, use.name)) === group
  return services.some((service) => checkedTasks(service).some((task) => volumeUses(task).some(isLeaving)))
}

/** Returns a task for each slot that has volumes of its own, or else one. */
function checkedTasks(service: Service): Task[] {
  const isPerSlot = volumeUses(sampleTask(service)).some((use) => use.isPerSlot)
  const slots = isPerSlot ? Math.min(SLOTS_MAX, desiredReplicas(service)) : 1
  return Array.from({ length: Math.max(1, slots) }, (_, i) => sampleTask(service, i + 1))
}

/** The service's volumes and groups that have the label, in all slots. */
function sizedUses(view: ReadView, service: Service | null): VolumeUse[] {
  return (service ? checkedTasks(service) : []).flatMap((task, i) =>
    wantedHomeUses(view, task).filter((use) => SIZE_LABEL in use.labels && (i === 0 || use.isPerSlot)),
  )
}

function dataCopy(view: ReadView, index: VolumeIndex, name: string): NodeCopy | undefined {
  const nodeId = findVolume(view, name)?.home ?? index.dataNodes(name)[0]
  return index.localCopies(name).find(({ node }) => node.id === nodeId)
}

/** Says which volumes a deploy leaves as they are. */
export function sizeWarnings(view: ReadView, service: Service): string[] {
  const index = new VolumeIndex(view)
  const uses = sizedUses(view, service)
  const unlabelled = sizedUses(view, { ...service, spec: service.previousSpec }).filter(
    ({ name, members }) =>
      !members &&
      !uses.some((use) => use.name === name || use.members?.includes(name)) &&
      dataCopy(view, index, name)?.copy.size,
  )
  return [
    ...unlabelled.map(
      ({ name }) => `volume ${name} keeps its size: to remove that, give it the label ${SIZE_LABEL}=none`,
    ),
    ...uses.flatMap(({ name, labels }) => {
      const found = dataCopy(view, index, name)
      const sizeBytes = labelledSizeBytes(labels) ?? 0
      const mismatch = found && sizeMismatch(found.copy, sizeBytes, hostnameOf(found.node))
      return mismatch && !losesMember(view, name) && !isConversionPlanned(view, name)
        ? [`volume ${name} ${mismatch.cause}: ${mismatch.conversion.text}`]
        : []
    }),
  ]
}

function sizeMismatch(copy: VolumeCopy, sizeBytes: number, host: string): PendingConversion | null {
  if (!needsConversion(copy, sizeBytes)) return null
  return {
    cause: `has ${copy.size ? `a size of ${binarySize(copy.size.sizeBytes)}` : 'no size limit'}, but its ${SIZE_LABEL} is ${sizeBytes ? binarySize(sizeBytes) : 'none'}`,
    conversion: conversionStep(copy.name, host, ', which restarts its tasks'),
  }
}

/**
 * Reports sized volumes that are nearly full, slow, not reserved or not mounted, and volumes that lack the size in
 * their label.
 */
export const sizeProblems: ProblemRule = (view) => {
  const index = new VolumeIndex(view)
  const ofCopies = [...index.allCopies].flatMap(([name, copies]) => {
    const all = copies.flatMap(({ node, copy }) =>
      copy.size && !isLostNode(node)
        ? fileSystemProblems(name, copy.size, hostnameOf(node), () => isProjectData(view, name))
        : [],
    )
    return [...all, ...standbyNotReserved(view, name)].filter(
      (problem, i, found) => found.findIndex(({ kind }) => kind === problem.kind) === i,
    )
  })
  const ofLabels = view.list('volume').flatMap((volume): Problem[] => {
    const [name, copy, sizeBytes] = [volumeName(volume), currentCopy(index, volume), wantedSizeBytes(volume)]
    if (!copy || copy.size?.mountError || volume.move || isConversionPlanned(view, name)) return []
    if (needsConversion(copy, sizeBytes) && losesMember(view, name)) return []
    const pending = sizeMismatch(copy, sizeBytes, volume.homeHostname)
    const mismatch: Finding | null =
      copy.size?.growError && copy.size.sizeBytes < sizeBytes
        ? {
            cause: `cannot grow on ${volume.homeHostname}: ${copy.size.growError}`,
            ...remedy('fix the cause', step`or run \`shoal volume move ${name} NODE\``),
            // No conversion ends this.
            needsOperator: false,
          }
        : pending && { cause: pending.cause, ...conversionRemedy(view, name, pending.conversion) }
    return mismatch ? [{ kind: 'volume_size_mismatch', subject: { type: 'volume', name }, ...mismatch }] : []
  })
  const withOutages = (problem: Problem): Problem =>
    problem.kind === 'volume_mount_failed'
      ? {
          ...problem,
          aliases: index
            .services(problem.subject.name)
            .map(({ service }) => volumeOutage(service.spec?.annotations?.name ?? '')),
        }
      : problem
  return [...ofCopies.map(withOutages), ...ofLabels]
}

/** Returns the problems of a sized volume's file system. It also serves a host without a cluster. */
export function fileSystemProblems(
  name: string,
  size: Pick<VolumeSize, 'sizeBytes' | 'usedBytes' | 'availableBytes' | 'mountError'> & Partial<VolumeSize>,
  host: string,
  isOfProject = (): boolean => false,
): Problem[] {
  const subject = { type: 'volume', name } as const
  if (size.mountError)
    return [
      {
        kind: 'volume_mount_failed',
        subject,
        cause: `cannot be used on ${host}: ${size.mountError}`,
        ...remedy(
          `see dmesg on ${host}`,
          discarding('the writes since then', 'if the file system is damaged, restore a backup'),
        ),
      },
    ]
  const percent = volumeUsedPercent(size)
  const grow = (alternative: string): Remedy =>
    isOfProject()
      ? inProject(
          step`raise its size with \`shoal protect --size ${Math.ceil((2 * size.sizeBytes) / 2 ** 30)}G\``,
          alternative,
        )
      : remedy(`raise its label ${SIZE_LABEL}, ${alternative}`)
  const others = notReserved(name, { host, error: size.reserveError })
  if (size.pauses?.isSlow)
    others.push({
      kind: 'volume_slow',
      subject,
      cause: `makes its writers on ${host} wait again and again, for up to ${secondsText(Math.max(size.pauses.longestFreezeMs, size.pauses.longestWriteMs))}`,
      ...grow(`or check the load of the disk of ${host}`),
      causedBy: [problemKey({ kind: 'volume_nearly_full', subject })],
    })
  if (percent < VOLUME_NEARLY_FULL_PERCENT && !size.isMetadataFull) return others
  return [
    {
      kind: 'volume_nearly_full',
      subject,
      isCritical: percent >= CRITICAL_PERCENT,
      cause:
        percent < VOLUME_NEARLY_FULL_PERCENT
          ? `has little space left for metadata on ${host}, although it is only ${percent} % full`
          : `is ${percent} % full on ${host}: ${binarySize(size.availableBytes)} of ${binarySize(size.sizeBytes)} are available`,
      ...grow('or delete files'),
    },
    ...others,
  ]
}

function standbyNotReserved(view: ReadView, name: string): Problem[] {
  const volume = findVolume(view, name)
  const node = volume?.standby && view.get('node', volume.standby.nodeId)
  if (!volume || !node || isLostNode(node)) return []
  return notReserved(name, { host: hostnameOf(node), error: standbyStatus(view, volume)?.reserveError })
}

function notReserved(name: string, { host, error }: { host: string; error: string | undefined }): Problem[] {
  if (!error) return []
  return [
    {
      kind: 'volume_not_reserved',
      subject: { type: 'volume', name },
      cause: `does not have its size reserved on ${host}: ${printable(error, 300)}`,
      remedy: `keep space free on ${host}, and see "Reserved space" in the reference of volumes`,
    },
  ]
}
