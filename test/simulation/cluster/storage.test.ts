import test from 'ava'
import { MoveVolumeRequest } from '#proto'
import { createService } from './commands.js'
import { appendWrite, writesIn } from './model/writes.js'
import { runStep, simulate } from './run.js'
import { hungJobs } from './workloads/hung-jobs.js'
import { replicaBackups } from './workloads/replica-backups.js'

test.serial('a run times out although the leader that began it is gone', (t) =>
  simulate({ workloads: [hungJobs] }, async (sim) => {
    await sim.until('the job runs', () => sim.containers('limited').length > 0)
    await sim.leader()!.powerOff(50_000)
    t.true(sim.service('limited')!.jobStatus!.runs[0]!.timedOut)
  }),
)

test.serial('the backups of replicas wait while the host of one is down', (t) =>
  simulate({ workloads: [replicaBackups] }, async (sim) => {
    const jobs = () =>
      sim
        .view()
        .list('backupJob')
        .filter((job) => job.id.includes('journal'))
    const off = sim.containers('journal')[0]!.host.powerOff(9 * 60_000)
    await sim.until('a backup is blocked', () => sim.problems().some((p) => p.kind === 'backup_blocked'), 9 * 60_000)
    await off
    await sim.until('it has ended', () => jobs().every((job) => job.runs.every((run) => run.ended)))
    t.is(jobs().filter((job) => job.lastBackup).length, 1)
    t.true(await runStep(sim, { name: 'back up replicas' }))
    t.true(await runStep(sim, { name: 'restore into' }))
  }),
)

test.serial('a conversion on the home outlasts a crash of its daemon, and keeps the old copy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const host = sim.host('m1')!
    await host.daemon!.storage.volumes.create({ name: 'db' })
    await createService(sim, 'db', { volumes: ['db'], volumeLabels: { 'shoal.size': '1G' } })
    await sim.until('it is reported', () => sim.problems().some((p) => p.kind === 'volume_size_mismatch'), 60_000)
    const volume = () => sim.view().byName('volume', 'db')!
    const data = () => host.disk.active.get('db')!.data
    appendWrite(data(), -1)
    await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: 'db', nodeId: 'm1' })))
    await sim.until('it is being copied', () => volume().move?.sourcePort, 60_000)
    await host.killDaemon(2000)
    await sim.until('the task runs again', () => !volume().move && sim.containers('db').length === 1, 300_000)
    t.like(volume(), { generation: 2, lastMove: { error: '' } })
    t.true(writesIn(data()).includes(-1))
    t.like([...host.disk.inactive.values()], [{ state: 'retired' }])
  }),
)
