// The move in which volumes join or leave groups (docs/internals/volume-groups.md). Pure.
import type { Volume } from '#proto'
import { conflict } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { type MoveKind, moveKind, readsSource } from '../../common/rules/move-kind.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { partlyLoadedCopyId, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { VolumeIndex } from '../volume-model/index.js'
import {
  asGroup,
  type GroupChange,
  groupChange,
  groupChanges,
  hasNoData,
  homedObject,
  memberNames,
  newVolume,
  volumeName,
  volumeObject,
  volumeWithHome,
  withLabels,
} from '../volume-model/index.js'
import { labelDisagreement } from './group-checks.js'

/** A volume in a move, with its part in a conversion. */
export interface MovePart {
  readonly volume: Volume
  readonly kind: MoveKind
}

export interface Conversion {
  /** The named volume comes first. */
  readonly parts: readonly MovePart[]
  /** "shop_db and shop_files into group shop_data.group". */
  readonly description: string
}

/**
 * All changes that concern the same groups as that of the named volume, since each group gets one new copy. Null if the
 * volume is where its label wants it.
 */
export function conversionOf(
  view: ReadView,
  index: VolumeIndex,
  { name, targetId }: { readonly name: string; readonly targetId: string },
  newId: () => string,
): Conversion | null {
  if (groupChange(index, name) === null) return null
  const changes = connected(
    groupChanges(index).filter((change) => !hasNoData(index, change)),
    name,
  )
  if (changes.length === 0) return null
  const groups = [...new Set(changes.flatMap(({ from, to }) => [from, to]))].filter(Boolean)
  for (const change of changes) requireLoaded(view, change.from || change.name)
  const volumes = changes.map(({ name, from, to, labels }): MovePart => {
    const volume = from === '' ? volumeWithHome(view, name, newId) : volumeObject(view, name)!
    if (to === '') return { volume: withLabels(volume, labels), kind: { type: 'copy' } }
    return { volume, kind: { type: 'join', group: to } }
  })
  const groupParts = groups.map((group): MovePart => {
    const joining = decidingChange(changes, group)
    const stored = volumeObject(view, group)
    // A dissolved group keeps its object until its former home has retired the copy.
    const volume =
      joining && !stored?.home ? asGroup(withLabels(stored ?? newVolume(newId(), group, {}), joining.labels)) : stored!
    const stays = memberNames(view, volume).some((member) => !changes.some((change) => change.name === member))
    return { volume, kind: { type: joining || stays ? 'copy' : 'dissolve' } }
  })
  return { parts: [...volumes, ...groupParts], description: describe(changes) + movedText(groupParts, targetId) }
}

/**
 * The joining volume whose labels a new group gets. Mounts decide if there are any, since a volume has its own size.
 *
 * @throws conflict `groupMismatch`
 */
function decidingChange(changes: readonly GroupChange[], group: string): GroupChange | undefined {
  const joining = changes.filter(({ to }) => to === group)
  const mounted = joining.filter(({ isFromMount }) => isFromMount)
  const deciding = mounted.length > 0 ? mounted : joining
  const difference = labelDisagreement(deciding)
  if (difference) throw conflict('groupMismatch', `group ${group} ${difference}: give their mounts the same labels`)
  return deciding[0]
}

/** The job that suspends the backups and the traffic of such a volume would not be that of its new copy. */
function requireLoaded(view: ReadView, name: string): void {
  const job = view.get('backupJob', volumeJobId(name))
  if (!job || partlyLoadedCopyId(job) === '') return
  throw conflict(
    'volumePartlyLoaded',
    `a failed restore has left volume ${name} incomplete: first restore it again, or repair its data and run \`shoal backup run --resume ${name}\``,
  )
}

function connected(all: readonly GroupChange[], name: string): GroupChange[] {
  const found = new Set(all.filter((change) => change.name === name))
  for (const { from, to } of found)
    for (const other of all)
      if ([other.from, other.to].some((g) => g !== '' && (g === from || g === to))) found.add(other)
  return [...found]
}

/** The other members move too, which the changes do not show. */
function movedText(groups: readonly MovePart[], targetId: string): string {
  const moved = groups.flatMap(({ volume, kind }) =>
    kind.type === 'dissolve' || ['', targetId].includes(volume.home)
      ? []
      : `${volumeName(volume)} leaves ${volume.homeHostname}`,
  )
  return moved.length > 0 ? ` (all of ${listOf(moved)})` : ''
}

function describe(changes: readonly GroupChange[]): string {
  const textOf = ({ from, to }: GroupChange): string => (to ? `into group ${to}` : `out of group ${from}`)
  return [...new Set(changes.map(textOf))]
    .map((text) => `${listOf(changes.flatMap((c) => (textOf(c) === text ? [c.name] : [])).sort())} ${text}`)
    .join(', and ')
}

/** The object whose copy a moving volume is read from; null if it has no data, or none that is needed. */
export function moveSource(view: Pick<ReadView, 'byName' | 'list'>, volume: Volume): Volume | null {
  if (volume.move && !readsSource(moveKind(volume.move))) return null
  const point = volume.move?.point
  if (point) return { ...volume, home: point.nodeId, homeHostname: point.hostname }
  const source = homedObject(view, volume)
  return isGroup(source) && source?.home === '' ? null : source
}
