import test from 'ava'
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
