// Scheduled and manual backups of the application's volumes, and restores without --force.

import {
  type BackupRun,
  BackupTarget,
  JobResult,
  ListBackupsRequest,
  StartBackupRequest,
  type StartedRuns,
  StartRestoreRequest,
  StartVerificationRequest,
} from '#proto'
import { conflict } from '../../../../src/common/index.js'
import { millis, VOLUME_JOB, volumeJobId } from '../../../../src/manager/objects/index.js'
import { checkBackups, checkNewestBackup } from '../../../integration/operations/data-checks.js'
import { pick } from '../../../integration/operations/generator.js'
import { type ListedBackup, type Restore, VOLUMES } from '../../../integration/operations/observations.js'
import { BACKUP_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { BackupDriver } from '../../../integration/operations/shared/driver.js'
import { expectEffect } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'
import type { Simulation } from '../simulation.js'
import { application, StackFile } from './application.js'
import { moveDriver } from './volumes.js'

const INTERVAL_MS = 180_000
const savedAs = (sim: Simulation, id: string | undefined) => sim.observations.backups.find((backup) => backup.id === id)

/** Waits for the first of the runs. @throws conflict if it fails */
export async function finishRun(sim: Simulation, { runs: [started] }: StartedRuns): Promise<BackupRun> {
  const find = () =>
    sim
      .view()
      .get('backupJob', started!.jobId)
      ?.runs.find((run) => run.id === started!.run!.id)
  await sim.until(`the run of ${started!.jobId} has ended`, () => find()?.ended !== null)
  const run = find()
  if (run?.result !== JobResult.RUN_COMPLETE) throw conflict('runFailed', run?.error ?? 'unknown result')
  return run
}

async function list(sim: Simulation, volume: string): Promise<ListedBackup[] | null> {
  const beganMs = sim.clock.now()
  const [listing] = (await sim.call(({ features }) => features.backups.list(ListBackupsRequest.create({ volume }))))
    .listings
  if (listing?.error) return null
  const found = listing?.snapshots.map(({ id }) => savedAs(sim, id)!) ?? []
  sim.observations.listings.push({ volume, beganMs, endedMs: sim.clock.now(), backups: found })
  return found
}

function backupDriver(context: StepContext): BackupDriver {
  const { sim } = context
  return {
    async backUp(volume) {
      const request = StartBackupRequest.create({ volumes: [volume] })
      await finishRun(sim, await sim.call(({ features }) => features.backups.startBackup(request)))
    },
    restore: (volume, host = '') => restore(context, volume, host),
    list: (volume) => list(sim, volume),
    current: async (volume) =>
      sim
        .view()
        .get('backupJob', volumeJobId(volume))
        ?.runs.find((run) => !run.ended)?.id,
    cancel: (name) => sim.call(({ features }) => features.backups.cancelRun({ name })),
  }
}

async function restore(context: StepContext, volume: string, node: string): Promise<void> {
  const { sim } = context
  const newest = savedAs(sim, sim.view().get('backupJob', volumeJobId(volume))?.lastBackup?.snapshot?.id)
  const request = StartRestoreRequest.create({ volume, node })
  const { snapshot } = await finishRun(sim, await sim.call(({ features }) => features.backups.startRestore(request)))
  expectEffect(context, savedAs(sim, snapshot?.id)!.createdMs >= (newest?.createdMs ?? 0), 'not with the newest backup')
}

/** From the store, since a command that has failed may have started one. */
function observeRestores(sim: Simulation): void {
  const restores = new Map<string, Restore>()
  sim.onCommit(({ events }) => {
    for (const { kind, object } of events)
      for (const run of kind === 'backupJob' ? object.runs : []) {
        const saved = run.restore && savedAs(sim, run.snapshot?.id)?.result
        if (!saved || !('ids' in saved)) continue
        if (!restores.has(run.id)) {
          const volume = object.id.slice(VOLUME_JOB.length)
          restores.set(run.id, {
            volume,
            ids: saved.ids,
            beganMs: sim.clock.now(),
            endedMs: Infinity,
            hasSucceeded: false,
          })
          sim.observations.restores.push(restores.get(run.id)!)
        }
        if (run.ended && restores.get(run.id)!.endedMs === Infinity)
          Object.assign(restores.get(run.id)!, {
            endedMs: sim.clock.now(),
            hasSucceeded: run.result === JobResult.RUN_COMPLETE,
          })
      }
  })
}

export const backups: Workload = {
  features: ['backups'],
  needs: [application],
  async prepare(sim) {
    sim.state(StackFile).hasBackups = true
    await sim.call(({ features }) =>
      features.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/backups' })),
    )
  },
  async setUp(sim) {
    observeRestores(sim)
    await finishRun(
      sim,
      await sim.call(({ features }) =>
        features.backups.startBackup(StartBackupRequest.create({ volumes: [...VOLUMES] })),
      ),
    )
  },
  actions: [
    ...sharedActions(BACKUP_ACTIONS, (context) => ({ backups: backupDriver(context), moves: moveDriver(context) })),
    {
      name: 'verify',
      run: ({ sim, rng }) =>
        sim.call(({ features }) =>
          features.backups.startVerification(StartVerificationRequest.create({ volumes: [pick(rng, VOLUMES)] })),
        ),
    },
  ],
  checks: [
    {
      name: 'backup-restores',
      end(sim, fail) {
        for (const { message } of checkBackups(sim.observations)) fail(message)
      },
    },
    {
      name: 'newest-backup',
      async end(sim, fail) {
        for (const volume of VOLUMES) await list(sim, volume)
        for (const { message } of checkNewestBackup(sim.observations.listings)) fail(message)
      },
    },
    {
      name: 'schedules',
      end(sim, fail) {
        for (const volume of VOLUMES) {
          const next = sim.view().get('backupJob', volumeJobId(volume))?.next
          const waitMs = next ? millis(next) - sim.clock.now() : 0
          if (Math.abs(waitMs) > 2 * INTERVAL_MS) fail(`the next backup of ${volume} is due in ${waitMs} ms`)
        }
      },
    },
  ],
  // These stay until the next run.
  explains: (_, { kind }) =>
    ['backup_failed', 'restore_failed', 'backup_verification_failed', 'image_backup_failed'].includes(kind),
}
