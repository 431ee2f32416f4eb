// Describes what a change of a volume or of its backups means for the timeline. Pure.

import { type BackupJob, JobResult, type Volume, VolumeOrigin } from '#proto'
import { timeText } from '../../common/clock.js'
import { removedText } from '../../common/rules/backup-removal.js'
import { moveType, replacesData } from '../../common/rules/move-kind.js'
import { groupOf, isMember } from '../../common/rules/volume-kind.js'
import { equal, stackOf, VOLUME_JOB } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { failoverText } from '../volume-model/index.js'
import { type Change, durationText, namedNode, type Subject, SWARM } from './occurrence.js'

export const volumeSubject = (view: ReadView, name: string): Subject => ({
  subjectType: 'volume',
  subjectName: name,
  stack: stackOf(view.byName('volume', name)?.spec),
})

export function* volumeChanges(view: ReadView, old: Volume, volume: Volume): Iterable<Change> {
  const from = namedNode(view, old.home, old.homeHostname)
  const to = namedNode(view, (volume.move ?? old.move)?.target ?? volume.home)
  const subject = volumeSubject(view, volume.spec?.annotations?.name ?? volume.id)
  const moved = (message: string): Change => ({
    ...subject,
    kind: 'move',
    message,
    nodes: [from, to].filter(({ id }) => id),
  })
  // A staged copy comes from a restore, which has its own entries.
  if (volume.move && !replacesData(volume.move) && volume.move.id !== old.move?.id)
    yield moved(old.home ? `is being moved from ${from.name} to ${to.name}` : `is being converted on ${to.name}`)
  if (old.move && !replacesData(old.move) && !volume.move && volume.lastMove?.error)
    yield { ...moved(`was not moved to ${to.name}: ${volume.lastMove.error}`), severity: 'warning' }
  if (old.queuedMove && old.queuedMove.id === volume.lastMove?.id && volume.lastMove.error) {
    const target = namedNode(view, old.queuedMove.target)
    yield { ...moved(`was not moved to ${target.name}: ${volume.lastMove.error}`), severity: 'warning' }
  }
  if (volume.standby && volume.standby.copyId !== old.standby?.copyId && volume.home === old.home) {
    const standby = namedNode(view, volume.standby.nodeId)
    yield { ...moved(`gets a standby on ${standby.name}`), nodes: [standby] }
  }
  if (volume.lastFailover && !equal(volume.lastFailover, old.lastFailover))
    yield {
      ...moved(failoverText(volume.lastFailover)),
      nodes: [from, namedNode(view, volume.home)],
      severity: 'warning',
    }
  else if (groupOf(volume) !== groupOf(old))
    yield moved(isMember(volume) ? `has joined group ${groupOf(volume)}` : `has left group ${groupOf(old)}`)
  else if (moveType(old.move) === 'dissolve' && !volume.home) yield moved('has no members any more')
  else if (isAdopted(old, volume)) {
    const what = volume.origin === VolumeOrigin.ORIGIN_COPY ? 'retired copy' : 'copy'
    yield {
      ...moved(`now has the data of the ${what} on ${to.name}, in place of what it had on ${from.name}`),
      severity: 'warning',
    }
  } else if (replacesData(old.move) && old.home && old.home !== volume.home)
    yield moved(`has its home on ${to.name} after a restore, and no longer on ${from.name}`)
  else if (old.home && old.home !== volume.home)
    yield moved(volume.home ? `was moved from ${from.name} to ${to.name}` : `was abandoned on ${from.name}`)
}

/** Whether `volume adopt` has replaced the data. */
const isAdopted = (old: Volume, volume: Volume): boolean =>
  old.home !== '' && volume.home !== '' && old.move === null && volume.generation > old.generation

export function* backupChanges(view: ReadView, old: BackupJob | null, job: BackupJob): Iterable<Change> {
  const subject = job.id.startsWith(VOLUME_JOB) ? volumeSubject(view, job.id.slice(VOLUME_JOB.length)) : SWARM
  for (const run of job.runs) {
    const { restore, result, snapshot } = run
    if (old?.runs.some((known) => known.id === run.id && known.result === result)) continue
    const nodes = run.nodeId ? [namedNode(view, run.nodeId, run.hostname)] : []
    const common = { ...subject, kind: restore ? 'restore' : 'backup', nodes } as const
    const what = restore
      ? `restore from a backup of ${restore.volume}`
      : run.repair?.removedIds.length
        ? `removal of ${removedText(run.repair)} from ${run.target}`
        : `${run.repair ? 'repair of the backups on' : 'backup to'} ${run.target}`
    if (result === JobResult.RUN_FAILED)
      yield { ...common, severity: 'warning', message: `${what} failed: ${run.error}` }
    else if (result === JobResult.RUN_UNDER_WAY && restore) yield { ...common, message: `${what} started` }
    else if (result === JobResult.RUN_COMPLETE) {
      const data = restore && snapshot ? `, with the data of ${timeText(snapshot.timeMs)}` : ''
      const suspension =
        run.suspendedMs > 0 ? `; its containers were suspended for ${durationText(run.suspendedMs)}` : ''
      yield { ...common, message: `${what} completed${data}${suspension}` }
    }
  }
}
