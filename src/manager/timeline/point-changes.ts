// Describes what restore points add to the timeline. Pure.
import type { Node, PointSource, Volume } from '#proto'
import { timeText } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import { isRestorePending, moveType } from '../../common/rules/move-kind.js'
import { shortPointId } from '../../common/rules/restore-points.js'
import type { ReadView } from '../store/index.js'
import { pointReport, volumeName } from '../volume-model/index.js'
import { type Change, namedNode } from './occurrence.js'
import { volumeSubject } from './volume-changes.js'

const WARNING_LENGTH_MAX = 300

/** Returns the entries for restores from points, and for a point that a deploy has waited for in vain. */
export function* pointChanges(view: ReadView, old: Volume, volume: Volume): Iterable<Change> {
  const ended = (point: PointSource, error: string): Change =>
    error
      ? entry(view, volume, `${restoreText(point)} failed: ${error}`, 'warning')
      : entry(
          view,
          volume,
          `${restoreText(point)} completed${point.isRetiredCopy ? '' : `, with the data of ${timeText(point.createdMs)}`}`,
        )
  if (volume.move?.point && volume.move.id !== old.move?.id)
    yield entry(view, volume, `${restoreText(volume.move.point)} started`)
  const error = volume.lastMove?.error ?? ''
  if (old.move?.point && !volume.move && (error || moveType(old.move) !== 'point')) yield ended(old.move.point, error)
  if (isRestorePending(old) && volume.pointRestore && !isRestorePending(volume))
    yield ended(volume.pointRestore.point!, volume.pointRestore.error)
  for (const { id, dueAt, isForRun } of old.pointRequests.filter(({ isForCopy }) => !isForCopy)) {
    const isOpen = volume.pointRequests.some((request) => request.id === id)
    const before = isForRun ? 'a one-off container' : 'the deploy'
    if (dueAt && !isOpen && !pointReport(view, old)?.handledRequestIds.includes(id))
      yield entry(view, volume, `got no restore point before ${before}: its home did not take one in time`, 'warning')
  }
}

/** Returns a home's new warnings, such as that it has deleted points for their space. */
export function* pointWarnings(view: ReadView, old: Node | null, node: Node): Iterable<Change> {
  for (const { copyId, warning, warningMs } of node.description?.restorePoints ?? []) {
    if (warning === '' || old?.description?.restorePoints.some((r) => r.copyId === copyId && r.warningMs === warningMs))
      continue
    const volume = view.list('volume').find((v) => v.home === node.id && v.copyId === copyId)
    if (volume) yield entry(view, volume, printable(warning, WARNING_LENGTH_MAX), 'warning')
  }
}

const restoreText = ({ id, volume, isRetiredCopy }: PointSource): string =>
  `restore from ${printable(isRetiredCopy ? `the retired copy ${id}` : `point ${shortPointId(id)}`)} of ${volume}`

const entry = (view: ReadView, volume: Volume, message: string, severity: Change['severity'] = 'info'): Change => ({
  ...volumeSubject(view, volumeName(volume)),
  kind: 'restore',
  nodes: volume.home ? [namedNode(view, volume.home, volume.homeHostname)] : [],
  message,
  severity,
})
