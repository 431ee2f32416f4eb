// The commands that messages propose for a volume's data, each with what it would lose. Pure.

import { CopyState, type Node, type VolumeCopy } from '#proto'
import { listOf } from '../../common/list-of.js'
import { discarding, type RemedyStep, type SafeStep, step } from '../../common/rules/remedy.js'
import { groupOf, isGroup } from '../../common/rules/volume-kind.js'
import { hostnameOf } from '../objects/index.js'
import { memberNames, volumeObject } from './lookup.js'
import type { NodeCopy, VolumeIndex } from './volume-index.js'

/** The node's host name, or its id if another node has that name too, as after a host has joined again. */
export function nodeReference({ view }: VolumeIndex, node: Node): string {
  const host = hostnameOf(node)
  return view.list('node').some((other) => other.id !== node.id && hostnameOf(other) === host) ? node.id : host
}

/** Whether it is a group's copy, and none of its members is in that group now. Only its id then brings them back. */
export const haveAllMembersLeft = ({ view }: VolumeIndex, { name, members }: VolumeCopy): boolean =>
  members.length > 0 && members.every((member) => groupOf(volumeObject(view, member)) !== name)

/** The arguments of the `volume adopt` for exactly this copy. */
function adoptArguments(index: VolumeIndex, { node, copy }: NodeCopy): string[] {
  const reference = [copy.name, nodeReference(index, node)]
  if (copy.state === CopyState.COPY_ACTIVE) return reference
  const isOnlyOne = index
    .copies(copy.name, CopyState.COPY_RETIRED)
    .every((other) => other.node.id !== node.id || other.copy.id === copy.id)
  const needsId = !isOnlyOne || haveAllMembersLeft(index, copy)
  return ['--retired', ...(needsId ? ['--copy', copy.id] : []), ...reference]
}

/** Proposes to adopt a copy for the named volume. `lead` is the text before the command. */
export const adoptStep = (lead: string, index: VolumeIndex, name: string, found: NodeCopy): SafeStep =>
  step`${lead} \`shoal volume adopt ${adoptArguments(index, found)}\`${adoptEffects(index, name, found)}`

/** The same with the usual words, which follow `lead`. */
export const useCopyStep = (index: VolumeIndex, name: string, found: NodeCopy, lead = ''): SafeStep =>
  adoptStep(`${lead}use the data on ${hostnameOf(found.node)} with`, index, name, found)

/** What adopting a group's copy does to other volumes than the named one, in parentheses; "" if nothing. */
function adoptEffects({ view }: VolumeIndex, name: string, { copy }: NodeCopy): string {
  const group = volumeObject(view, copy.name)
  const present = group && isGroup(group) && group.home !== '' ? memberNames(view, group) : []
  const others = copy.name === name ? [] : copy.members.filter((member) => member !== name)
  const lacking = present.filter((member) => !copy.members.includes(member))
  const effects = [
    ...(others.length > 0 ? [`also replaces the data of ${listOf(others)}`] : []),
    ...(lacking.length > 0 ? [`has no data of ${listOf(lacking)}`] : []),
  ]
  return effects.length > 0 ? ` (that copy ${effects.join(', and ')})` : ''
}

/** Proposes `volume abandon`. For a group, it names the members that lose their data. */
export function abandonStep(lead: string, { view }: VolumeIndex, name: string, purpose = ''): RemedyStep {
  const volume = volumeObject(view, name)
  const members = volume && isGroup(volume) ? listOf(memberNames(view, volume)) : name
  return discarding(`all data of ${members}`, step`${lead}start empty with \`shoal volume abandon ${name}\`${purpose}`)
}

/** Proposes `volume failover`. */
export const failoverStep = (lead: string, name: string): RemedyStep =>
  discarding('the last writes', step`${lead} \`shoal volume failover ${name}\``)
