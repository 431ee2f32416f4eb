// Forecasts and the label shoal.survive under faults. ../forecast/ compares forecasts with failures.
import { Mount, MountType } from '#proto'
import { createService, expectEffect, victimOf } from '../commands.js'
import type { Workload } from '../contract.js'

const SERVICE = 'uploads'

export const forecast: Workload = {
  features: ['forecast'],
  async setUp(sim) {
    const mounts = [
      Mount.create({ type: MountType.BIND, bindCreateMountpoint: true, source: '/srv/uploads', target: '/uploads' }),
    ]
    await createService(sim, SERVICE, { labels: { 'shoal.survive': 'host' }, container: { mounts } })
    await sim.until('the risk is stored', () => sim.service(SERVICE)?.survivalRisk)
  },
  actions: [
    {
      name: 'what-if',
      async run(context) {
        const { sim, rng } = context
        const nodes = rng.random() < 0.5 ? [] : [victimOf(context).nodeId]
        const { Failures } = await sim.call(({ features }, signal) => features.forecast.get({ nodes, signal }))
        const services = Failures.flatMap(({ Stacks }) => Stacks.flatMap((stack) => stack.Services))
        expectEffect(
          context,
          services.every(({ Reasons }) => Reasons.length > 0),
          'an outcome has no reason',
        )
        expectEffect(context, sim.view().byIdPrefix('task', 'forecast', 1).length === 0, 'it has stored a task')
      },
    },
  ],
  checks: [
    {
      name: 'survival-risk',
      end(sim, fail) {
        if (!sim.problems().some(({ kind }) => kind === 'would_not_survive'))
          fail(`the risk of ${SERVICE} is not reported`)
      },
    },
  ],
  explains: (_, { kind }) => kind === 'would_not_survive',
}
