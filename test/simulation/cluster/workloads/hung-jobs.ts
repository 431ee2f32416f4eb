// Two scheduled jobs whose tasks never end. One has a time limit.
import { Schedule } from '#proto'
import { CLOCK_CORRECTION_MS, clusterMs, millis } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { annotations, createService, updateService } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'

const WAIT_MS = 20 * 60_000
const limit = (value: string) => ({ 'shoal.job.timeout': value })

/** The runs that a wrong clock has passed are not repeated. */
function waitMs(sim: Simulation, name: string): number {
  const dueInMs = millis(sim.service(name)!.jobStatus!.next) - sim.clock.now()
  return WAIT_MS + Math.max(0, Math.min(dueInMs, CLOCK_CORRECTION_MS))
}

export const hungJobs: Workload = {
  features: ['jobs'],
  async setUp(sim) {
    const job = {
      mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
      spec: { schedule: Schedule.create({ cron: '* * * * *' }) },
    }
    await createService(sim, 'limited', { ...job, labels: limit('30s') })
    await createService(sim, 'unlimited', job)
  },
  actions: [
    {
      name: 'change job timeout',
      run: ({ sim, rng }) =>
        updateService(sim, 'limited', (spec) => ({
          ...spec,
          annotations: annotations('limited', limit(pick(rng, ['30s', '90s']))),
        })),
    },
  ],
  checks: [
    {
      name: 'job-timeout',
      start: (sim, fail) =>
        sim.onCommit(({ events }) => {
          for (const { kind, object } of events) {
            if (kind !== 'service' || !object.jobStatus?.timedOut) continue
            const ranMs = clusterMs(object.meta?.updatedAt) - clusterMs(object.jobStatus.lastExecution)
            if (ranMs < 29_999) fail(`a run has timed out after ${ranMs} ms`)
          }
        }),
      end: (sim, fail) =>
        sim
          .until(
            'a run times out',
            () => sim.service('limited')!.jobStatus!.timedOut && sim.containers('limited').length === 0,
            waitMs(sim, 'limited'),
          )
          .catch(() => fail('the job is not stopped at its time limit')),
    },
    {
      name: 'job-blocked',
      end: (sim, fail) =>
        sim
          .until(
            'it is reported',
            () => sim.problems().some((p) => p.kind === 'job_blocked' && p.subject.name === 'unlimited'),
            waitMs(sim, 'unlimited'),
          )
          .catch(() => fail('the job hangs, and status does not say so')),
    },
  ],
  explains: (_, { kind, subject }) => kind.startsWith('job_') && ['limited', 'unlimited'].includes(subject.name),
}
