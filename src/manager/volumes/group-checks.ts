// What a deploy and `shoal status` say about the label shoal.group.

import { type Node, type Service, StepState, type Volume } from '#proto'
import { STANDBY_LABEL, standbyIntervalMs } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { conversionStep, type PendingConversion } from '../../common/rules/conversion-remedy.js'
import { GROUP_LABEL, isSharedLabel, labelledGroup } from '../../common/rules/volume-group.js'
import { groupOf, isGroup, isMember } from '../../common/rules/volume-kind.js'
import type { ServiceChange } from '../feature/index.js'
import { badSpec, effectiveConstraints, hostnameOf, isGlobal, matchesConstraints, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { serviceName } from '../placement/placement-labels.js'
import type { Finding, Problem, ProblemRule } from '../problems/contract.js'
import { conversionRemedy } from '../problems/projects.js'
import {
  decidingMounts,
  findVolume,
  type GroupChange,
  groupChange,
  groupChanges,
  groupNameConflict,
  HOME_LABEL,
  hasNoData,
  isConversionPlanned,
  type ServiceUse,
  sampleTask,
  VolumeIndex,
  type VolumeUse,
  volumeName,
  volumeObject,
  volumeUseOf,
  volumeUses,
} from '../volume-model/index.js'

type Mounter = Pick<ServiceUse, 'service' | 'use'>
type Labelled = Pick<VolumeUse, 'name' | 'labels'>

const AGREEMENT_REMEDY = 'give all members the same value; until then the earlier one counts, or the larger size'

const usesOf = (service: Service | null): readonly VolumeUse[] => (service ? volumeUses(sampleTask(service)) : [])

/**
 * Checks a service's own mounts, and those with which it newly names a group against the other members. Other changes may
 * disagree for a while, since services are updated one after the other. A stack file has all changes, so it must agree.
 *
 * @throws invalid `badSpec`; conflict `groupUnsupported`
 */
export function checkGroups(view: ReadView, { next, old, otherServices, deployment }: ServiceChange): void {
  const isComplete = deployment?.isNewFile ?? false
  const otherMounts = (volumes: readonly string[]): Mounter[] =>
    deployment && !isComplete
      ? []
      : otherServices(volumes).flatMap((service) => usesOf(service).map((use) => ({ service, use })))
  checkMounts(view, next)
  const own = usesOf(next).filter((use) => use.group)
  for (const group of new Set(own.map((use) => use.group!))) {
    const mine = own.flatMap((use) => (use.group === group ? [{ service: next, use }] : []))
    const isNew = mine.some(({ use }) => !usesOf(old).some((u) => u.name === use.name && u.group === group))
    const members = [...mine, ...otherMounts([group]).filter(({ use }) => use.group === group)]
    const names = new Set(members.map(({ use }) => use.name))
    const theirs = otherMounts([...names])
    const nameConflict = groupNameConflict(new VolumeIndex(view), group, stackOf(next.spec))
    if (nameConflict) throw badSpec(`label ${GROUP_LABEL}: ${nameConflict}: choose another name for the group`)
    const rival =
      isNew || isComplete ? theirs.find(({ use }) => names.has(use.name) && use.group && use.group !== group) : null
    if (rival && (isComplete || !usesOf(old).some((use) => use.name === rival.use.name)))
      throw badSpec(
        `volume ${rival.use.name} cannot be in group ${group}, since service ${serviceName(rival.service)} puts it in ${rival.use.group}: give both mounts the same ${GROUP_LABEL}`,
      )
    const difference = disagreement(isNew || isComplete ? members : mine)
    if (difference)
      throw badSpec(
        `group ${group} ${difference}: give all members the same value${isComplete ? ', or remove a service that has left the file with --prune' : ''}`,
      )
    const constraintsOf = (service: Service): string => effectiveConstraints(service, view.list('node')).join()
    if (isNew || isComplete || constraintsOf(next) !== (old && constraintsOf(old)))
      requireCommonNode(view, group, [next, ...theirs.flatMap((m) => (names.has(m.use.name) ? [m.service] : []))])
  }
}

function checkMounts(view: ReadView, service: Service): void {
  for (const mount of service.spec?.task?.container?.mounts ?? []) {
    const refuse = (why: string): Error => badSpec(`volume ${printable(mount.source || `at ${mount.target}`)}: ${why}`)
    const [use, inNextSlot] = [1, 2].map((slot) => volumeUseOf(mount, sampleTask(service, slot)))
    if (use && isGroup(volumeObject(view, use.name))) throw refuse('it is a group: mount its members by their names')
    if (!use?.group && !labelledGroup(mount.volumeLabels)) continue
    if (!use || isGlobal(service) || use.labels[HOME_LABEL] === 'none')
      throw refuse(
        `${GROUP_LABEL} needs a volume that can have a home: a named local one of a replicated service, without driver options or ${HOME_LABEL}=none`,
      )
    if (!use.isPerSlot && use.group !== inNextSlot?.group)
      throw refuse(
        `each slot has its own ${GROUP_LABEL}, but all mount this volume: put {{.Task.Slot}} in its name too`,
      )
  }
}

const disagreement = (mounts: readonly Mounter[]): string | null =>
  labelDisagreement(
    mounts.map(({ service, use }) => ({ name: `${use.name} of service ${serviceName(service)}`, labels: use.labels })),
  )

/** Follows "group NAME"; null if the volumes agree on all labels that a group has. */
export function labelDisagreement([first, ...others]: readonly Labelled[]): string | null {
  for (const other of others) {
    const [a, b] = [first!.labels, other.labels]
    const key = Object.keys({ ...a, ...b }).find((k) => isSharedLabel(k) && a[k] !== b[k])
    if (key === undefined) continue
    const side = ({ name, labels }: Labelled): string =>
      `${key in labels ? printable(JSON.stringify(labels[key]), 80) : 'not set'} on volume ${name}`
    return `has one ${printable(key, 80)} for all members, but it is ${side(first!)}, and ${side(other)}`
  }
  return null
}

/** A service that fits nowhere by itself waits for a node, as it does without a group. */
function requireCommonNode(view: ReadView, group: string, services: readonly Service[]): void {
  const nodes = view.list('node').filter((node) => node.description !== null)
  const constraints = new Map(services.map((service) => [service, effectiveConstraints(service, nodes)]))
  const fits = (service: Service, node: Node): boolean => matchesConstraints(constraints.get(service)!, node)
  const placeable = [...new Set(services)].filter((service) => nodes.some((node) => fits(service, node)))
  const common = nodes.filter((node) => placeable.every((service) => fits(service, node)))
  if (nodes.length > 0 && common.length === 0) {
    const constrained = placeable.filter((service) => constraints.get(service)!.length > 0)
    throw badSpec(
      `all services of group ${group} run on one node, but no node meets the constraints of ${listOf(constrained.map((s) => `${serviceName(s)} (${printable(constraints.get(s)!.join(', '), 200)})`))}: change them, or use separate groups`,
    )
  }
}

/** Says what a deploy leaves as it is, and suggests a group to a stack whose volumes would fail over one by one. */
export function groupWarnings(view: ReadView, service: Service): string[] {
  const index = new VolumeIndex(view)
  const before = usesOf({ ...service, spec: service.previousSpec })
  const ofUse = (use: VolumeUse): string[] => {
    if (isConversionPlanned(view, use.name)) return []
    const change = groupChange(index, use.name)
    if (change) {
      const { cause, conversion } = pendingConversion(index, change)
      return hasNoData(index, change) ? [] : [`volume ${use.name} ${cause}: ${conversion.text}`]
    }
    const group = groupOf(volumeObject(view, use.name))
    const hadLabel = before.some((old) => old.name === use.name && old.group)
    if (!group || use.group !== null || !(hadLabel || Object.keys(use.labels).some(isSharedLabel))) return []
    return [
      `volume ${use.name} stays in group ${group}, and keeps the group's size, standby and backups: restore its label ${GROUP_LABEL}, or take it out with ${GROUP_LABEL}=none`,
    ]
  }
  const differences = [...new Set(usesOf(service).flatMap(({ group }) => group || []))].flatMap((name) => {
    const group = volumeObject(view, name)
    const cause = group && memberDisagreement(index, group)
    return cause ? `group ${name} ${cause}: ${AGREEMENT_REMEDY}` : []
  })
  return [...usesOf(service).flatMap(ofUse), ...differences, ...groupSuggestion(index, service)]
}

const memberDisagreement = (index: VolumeIndex, group: Volume): string | null =>
  disagreement(decidingMounts(index.memberServices(group).filter(({ use }) => use.group === volumeName(group))))

function groupSuggestion(index: VolumeIndex, service: Service): string[] {
  const stack = stackOf(service.spec)
  const isSeparate = (use: VolumeUse): boolean =>
    standbyIntervalMs(use.labels) > 0 &&
    use.group === null &&
    !use.isPerSlot &&
    !isMember(volumeObject(index.view, use.name))
  if (stack === '' || !usesOf(service).some(isSeparate)) return []
  const services = index.view.list('service').filter((s) => stackOf(s.spec) === stack && !s.pendingDelete)
  const names = [...new Set(services.flatMap((s) => usesOf(s).flatMap((use) => (isSeparate(use) ? [use.name] : []))))]
  if (names.length < 2) return []
  return [
    `volumes ${listOf(names.sort())} each have their own ${STANDBY_LABEL}, so they fail over to different moments: if their data must agree, give them the label ${GROUP_LABEL}=data (${GROUP_LABEL}=none if it need not)`,
  ]
}

function pendingConversion(index: VolumeIndex, { name, from, to }: GroupChange): PendingConversion {
  const [dataNode] = index.dataNodes(name).flatMap((id) => index.view.get('node', id) ?? [])
  const host =
    findVolume(index.view, to)?.homeHostname ||
    findVolume(index.view, name)?.homeHostname ||
    (dataNode ? hostnameOf(dataNode) : 'NODE')
  return {
    cause: to === '' ? `is still in group ${from}` : `is not in group ${to} yet, since it has data`,
    conversion: conversionStep(name, host, ', which restarts the tasks of the whole group'),
  }
}

/** Volumes that wait for their conversion, and groups whose members disagree. */
export const groupProblems: ProblemRule = (view) => {
  const index = new VolumeIndex(view)
  const problem = (name: string, text: Finding): Problem => ({
    kind: 'volume_group_mismatch',
    subject: { type: 'volume', name },
    ...text,
  })
  const pending = groupChanges(index)
    .filter((change) => !hasNoData(index, change) && !volumeObject(view, change.name)?.move)
    .filter(({ name }) => index.services(name).length > 0 && !isConversionPlanned(view, name))
    .map((change) => {
      const { cause, conversion } = pendingConversion(index, change)
      return problem(change.name, { cause, ...conversionRemedy(view, change.name, conversion) })
    })
  const isDeploying = (stack: string): boolean =>
    view.list('deploymentStep').some(({ state, spec }) => state === StepState.STEP_PENDING && stackOf(spec) === stack)
  const disagreeing = view.list('volume').flatMap((group) => {
    if (!isGroup(group) || isDeploying(stackOf(group.spec))) return []
    const name = volumeName(group)
    const cause = memberDisagreement(index, group)
    return cause ? [problem(name, { cause, remedy: AGREEMENT_REMEDY })] : []
  })
  return [...pending, ...disagreeing]
}
