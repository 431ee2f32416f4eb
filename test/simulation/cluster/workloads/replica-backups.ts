// Backups of three replicas that have a volume each, and a minimum availability.
import { type BackupJob, type BackupRun, StartBackupRequest, StartRestoreRequest, type Task } from '#proto'
import { activeBackupRun, isReady, isWanted, volumeJobId } from '../../../../src/manager/objects/index.js'
import { conditionOf, createService, expectEffect } from '../commands.js'
import type { Workload } from '../contract.js'
import { backups, finishRun } from './backups.js'

export const REPLICA_VOLUMES = ['journal-1', 'journal-2', 'journal-3']

function admittedRun(job: BackupJob | null): BackupRun | null {
  const run = activeBackupRun(job)
  return run && !run.restore && !run.waitingFor ? run : null
}

export const replicaBackups: Workload = {
  needs: [backups],
  async setUp(sim) {
    await createService(sim, 'journal', {
      replicas: 3,
      labels: { 'shoal.min-available': 'majority' },
      volumes: ['journal-{{.Task.Slot}}'],
      volumeLabels: { 'shoal.backup': '*/3 * * * *', 'shoal.backup.replicas': 'one' },
    })
    await sim.until('the replicas are stable', () => conditionOf(sim, 'journal').reason === 'stable')
  },
  actions: [
    {
      name: 'back up replicas',
      async run({ sim }) {
        const request = StartBackupRequest.create({ volumes: REPLICA_VOLUMES })
        const started = await sim.call(({ features }) => features.backups.startBackup(request))
        for (const run of started.runs) await finishRun(sim, { ...started, runs: [run] })
      },
    },
    {
      name: 'restore into',
      async run(context) {
        const { sim } = context
        const request = StartRestoreRequest.create({ volume: 'journal-1', newName: 'journal-2', mayReplace: true })
        const { id } = await finishRun(sim, await sim.call(({ features }) => features.backups.startRestore(request)))
        expectEffect(context, sim.view().byName('volume', 'journal-2')?.copyId === id, 'the volume has another copy')
      },
    },
  ],
  checks: [
    {
      name: 'replica-backups',
      start(sim, fail) {
        const seen = new Set<string>()
        sim.onCommit(({ events }) => {
          const view = sim.view()
          const admitted = REPLICA_VOLUMES.flatMap((name, i) => {
            const run = admittedRun(view.get('backupJob', volumeJobId(name)))
            return run ? [{ id: run.id, slot: i + 1 }] : []
          })
          if (admitted.length > 1) fail('two replicas are backed up at once')
          for (const { id, slot } of admitted.filter((run) => !seen.has(run.id))) {
            seen.add(id)
            // A commit has several transactions. A status that is reported after the admission does not count.
            const later = events.slice(
              events.findIndex((e) => e.kind === 'backupJob' && admittedRun(e.object)?.id === id),
            )
            const wasReady = (task: Task): boolean => {
              const change = later.find((e) => e.kind === 'task' && e.object.id === task.id)
              return change?.kind === 'task' ? isWanted(task) && !!change.old && isReady(change.old) : isReady(task)
            }
            const ready = view.tasksOfService(sim.service('journal')!.id).filter(wasReady)
            if (ready.length < 3 && ready.some((task) => task.slot === slot && task.replace === null))
              fail(`a backup may pause one of ${ready.length} ready replicas`)
          }
        })
      },
    },
  ],
  explains: (_, { kind }) => kind === 'backup_blocked',
}
