// Plans the moves that give existing data the group and the size of its new mounts. Pure.
import { type DeploymentStep, type Node, PlannedConversion, type ServiceSpec, StepAction } from '#proto'
import type { ConversionPlan, PlanJson } from '../../../common/api/project-plan.js'
import { binarySize, labelledSizeBytes, requireSizeForData, SIZE_LABEL } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { LABELS } from '../../../common/rules/label-table.js'
import { restartingLabels } from '../../../common/rules/live-labels.js'
import { GROUP_LABEL, isSharedLabel } from '../../../common/rules/volume-group.js'
import { groupOf } from '../../../common/rules/volume-kind.js'
import { hostnameOf, isJob } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import {
  findVolume,
  type NodeCopy,
  needsConversion,
  sampleTask,
  VolumeIndex,
  volumeObject,
  volumeUses,
} from '../../volume-model/index.js'
import { mountsOf } from './record.js'

/** One move that converts a group, or a volume outside all groups. */
export interface Conversion extends PlannedConversion {
  readonly node: Node
  /** The copies that it reads. */
  readonly copies: readonly NodeCopy[]
}

/** A mounted volume that has data. */
interface MountedVolume {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /** Its present group and the one that it is to be in; "" for none. */
  readonly from: string
  readonly to: string
  readonly found: NodeCopy
}

interface ConversionRequest {
  readonly specs: readonly ServiceSpec[]
  /** The node whose copy counts if several have a volume without a home. */
  readonly nodeId?: string | undefined
}

/** Data stays on its node, unless its group is on another. */
export function neededConversions(view: ReadView, { specs, nodeId }: ConversionRequest): Conversion[] {
  const index = new VolumeIndex(view)
  const copyOf = (name: string): NodeCopy | undefined => {
    const [homed, copies] = [findVolume(view, name), index.dataCopies(name)]
    if (homed && homed.generation > 0) return copies.find(({ node }) => node.id === homed.home)
    return copies.length === 1 ? copies[0] : copies.find(({ node }) => node.id === nodeId)
  }
  const mounted = new Map<string, MountedVolume>()
  for (const { name, labels, group, isPerSlot } of specs.flatMap((spec) => volumeUses(sampleTask({ id: '', spec })))) {
    // A new volume joins its group at once.
    const found = isPerSlot || mounted.has(name) ? undefined : (copyOf(name) ?? (group ? copyOf(group) : undefined))
    if (!found) continue
    const from = groupOf(volumeObject(view, name)) ?? (found.copy.name === name ? '' : found.copy.name)
    // A member whose labels do not name its group has no say in the group's size.
    if (from === '' || group !== null) mounted.set(name, { name, labels, from, to: group ?? '', found })
  }
  const resultOf = ({ name, to }: MountedVolume): string => to || name
  return [...new Set([...mounted.values()].map(resultOf))].flatMap((name) => {
    const members = [...mounted.values()].filter((volume) => resultOf(volume) === name)
    const regrouped = members.filter(({ from, to }) => from !== to)
    const { labels, found } = members.find((volume) => !regrouped.includes(volume)) ?? members[0]!
    const sizeBytes = labelledSizeBytes(labels)
    if (regrouped.length === 0 && (sizeBytes === null || !needsConversion(found.copy, sizeBytes))) return []
    const planned = PlannedConversion.create({
      name,
      regrouped: regrouped.map((volume) => volume.name),
      labels: Object.fromEntries(Object.entries(labels).filter(([key]) => key === GROUP_LABEL || key === SIZE_LABEL)),
      nodeId: found.node.id,
    })
    const copies = [...new Map(members.map((volume) => [volume.found.copy, volume.found])).values()]
    return { ...planned, node: found.node, copies }
  })
}

/** @throws conflict `sizeBelowData` */
export function describeConversion(conversion: Conversion, dataBytes: number | undefined): ConversionPlan {
  const { name, labels, copies, node } = conversion
  // The size of a volume that leaves a group is not known by itself.
  if (dataBytes !== undefined && copies.every(({ copy }) => copy.name === name || copy.members.length === 0))
    requireSizeForData(name, { sizeBytes: labelledSizeBytes(labels) ?? 0, dataBytes })
  return { Name: name, Message: conversionText(conversion, hostnameOf(node)), DataBytes: dataBytes ?? null }
}

/** "shop_data.group on m1 to a size of 2GiB". */
export function conversionText({ name, regrouped, labels }: PlannedConversion, hostname: string): string {
  const sizeBytes = labelledSizeBytes(labels)
  const size = sizeBytes ? `a size of ${binarySize(sizeBytes)}` : 'no size limit'
  if (regrouped.length === 0) return `${name} on ${hostname} to ${size}`
  const change = regrouped.includes(name) ? 'out of its group' : `into ${name}`
  return `${listOf(regrouped)} ${change} on ${hostname}, with ${size}`
}

/** The services whose tasks are replaced because the protection of their volumes changes. */
export function protectionRestart(steps: readonly DeploymentStep[]): PlanJson['Restart'] {
  const changed = steps.flatMap(({ name, action, spec, previousSpec }) =>
    (action === StepAction.STEP_UPDATE && !isJob({ spec }) ? mountsOf(spec) : []).flatMap(
      ({ source, volumeLabels: after }) => {
        const before = mountsOf(previousSpec).find((mount) => mount.source === source)?.volumeLabels ?? after
        return [before, after]
          .flatMap((labels) => Object.keys(restartingLabels(labels, { isOfProject: true })))
          .filter((key) => isSharedLabel(key) && !LABELS[key]?.appliesLive && before[key] !== after[key])
          .map((key) => ({ name, key }))
      },
    ),
  )
  if (changed.length === 0) return null
  return {
    Services: [...new Set(changed.map(({ name }) => name))],
    Labels: [...new Set(changed.map(({ key }) => key))],
  }
}
