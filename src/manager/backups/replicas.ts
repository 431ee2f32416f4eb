// The volumes of a service with shoal.backup.replicas=one, of which only one is backed up each time.
import { type BackupJob, JobResult } from '#proto'
import {
  BACKUP_REPLICAS_LABEL,
  desiredReplicas,
  isLostNode,
  isReady,
  isStable,
  millis,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { VolumeIndex } from '../volume-model/index.js'
import { sampleTask, volumeUses } from '../volume-model/index.js'
import { isPartlyLoaded } from './failed-restores.js'
import { jobOf } from './jobs.js'
import type { VolumeCatalog } from './volume-catalog.js'

/** The same mount's volume in each slot, with this one. Empty without the label. */
export function replicaVolumes(index: VolumeIndex, volume: string): string[] {
  const found = index
    .services(volume)
    .find(({ use }) => use.isPerSlot && use.labels[BACKUP_REPLICAS_LABEL]?.trim().toLowerCase() === 'one')
  if (!found) return []
  const { service, task, use } = found
  const position = volumeUses(task).indexOf(use)
  const slots = Array.from({ length: Math.max(task.slot, desiredReplicas(service)) }, (_, i) => i + 1)
  return slots.flatMap((slot) => volumeUses(sampleTask(service, slot))[position]?.name ?? [])
}

const savedMs = (job: BackupJob | null | undefined): number => millis(job?.lastBackup?.ended ?? null)

/**
 * The volume of a healthy replica; null if there is none. It stays the same while its backups succeed, since they are
 * incremental only within one volume.
 */
export function chooseReplica(view: ReadView, catalog: VolumeCatalog, volumes: readonly string[]): string | null {
  const isHealthy = (name: string): boolean =>
    catalog.index
      .tasks(name)
      .some(
        ({ task, use }) =>
          use.isPerSlot && isReady(task) && isStable(task) && !isLostNode(view.get('node', task.nodeId)),
      )
  const failedMs = ({ runs }: BackupJob): number =>
    runs.at(-1)?.result === JobResult.RUN_FAILED ? millis(runs.at(-1)!.ended) : 0
  const [best] = volumes
    .map((name) => ({ name, job: jobOf(view, volumeJobId(name)) }))
    .filter(({ name, job }) => isHealthy(name) && !isPartlyLoaded(job) && !catalog.isMoving(name))
    .sort((a, b) => failedMs(a.job) - failedMs(b.job) || savedMs(b.job) - savedMs(a.job))
  return best?.name ?? null
}

export const NO_HEALTHY_REPLICA =
  'no replica of its service is healthy: see "shoal status", or name a volume in "shoal backup run"'

/** The other replica's volume that has the latest backup, if that is later than `afterMs` or else this volume's last. */
export function replicaWithLaterBackup(index: VolumeIndex, volume: string, afterMs?: number): string | null {
  const lastMs = (name: string): number => savedMs(index.view.get('backupJob', volumeJobId(name)))
  const [latest] = replicaVolumes(index, volume).sort((a, b) => lastMs(b) - lastMs(a))
  return latest && latest !== volume && lastMs(latest) > (afterMs ?? lastMs(volume)) ? latest : null
}

export const restoreFromReplica = (source: string, volume: string): string =>
  `"shoal volume restore --into ${volume} ${source}" restores it`
