// What the cluster does by itself: a job that runs every minute, and autoscaling.
import { ResourceRequirements, Resources, Schedule } from '#proto'
import { pick } from '../../../integration/operations/generator.js'
import { conditionOf, createService, updateService } from '../commands.js'
import type { Workload } from '../contract.js'

class LastRun {
  atMs = 0
}

export const schedules: Workload = {
  async setUp(sim) {
    sim.images.set('report:1', { runMs: 3000 })
    const mode = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }
    await createService(sim, 'report', {
      image: 'report:1',
      mode,
      spec: { schedule: Schedule.create({ cron: '* * * * *' }) },
    })
  },
  actions: [
    {
      name: 'change schedule',
      run: ({ sim, rng }) =>
        updateService(sim, 'report', (spec) => ({
          ...spec,
          schedule: { ...spec.schedule!, cron: pick(rng, ['* * * * *', '*/2 * * * *']) },
        })),
    },
  ],
  checks: [
    {
      name: 'schedules',
      start: (sim) =>
        sim.containerStarted.on(({ service }) => {
          if (service === 'report') sim.state(LastRun).atMs = sim.clock.now()
        }),
      async end(sim, fail) {
        // As with cron, the runs that a wrong clock has passed are not repeated.
        if (sim.hadFault(0, ['clock jump'])) return
        const sinceMs = sim.clock.now() - 120_000
        await sim
          .until('the job runs', () => sim.state(LastRun).atMs > sinceMs, 600_000)
          .catch(() => fail('the scheduled job does not run any more'))
      },
    },
  ],
}

export const autoscaling: Workload = {
  features: ['usage'],
  async setUp(sim) {
    const labels = { 'shoal.autoscale': 'min=1,max=4,cpu=50' }
    const resources = ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 1e9 }) })
    await createService(sim, 'queue', { image: 'queue:1', labels, task: { resources } })
  },
  actions: [
    {
      name: 'change load',
      run: async ({ sim, rng }) => sim.images.set('queue:1', { cpus: pick(rng, [0.05, 0.5, 2]) }),
    },
  ],
  checks: [
    {
      name: 'autoscaling',
      async end(sim, fail) {
        const replicas = () => conditionOf(sim, 'queue').desired
        if (replicas() < 1 || replicas() > 4) fail(`queue has ${replicas()} replicas`)
        if (sim.images.get('queue:1')?.cpus === 2)
          await sim
            .until('it is scaled', () => replicas() === 4, 600_000)
            .catch(() => fail('queue is overloaded, and not scaled up'))
      },
    },
  ],
  explains: (_, { kind }) => kind === 'autoscale_at_maximum',
}
