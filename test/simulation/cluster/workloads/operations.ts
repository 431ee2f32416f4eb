import { MaintenanceAction } from '#proto'
import { volumeJobId } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { expectEffect } from '../commands.js'
import type { Workload } from '../contract.js'
import { maintenance } from './maintenance.js'
import { eventCheck } from './tasks.js'
import { volumes } from './volumes.js'

export const operations: Workload = {
  features: ['operations'],
  needs: [maintenance, volumes],
  actions: [
    {
      name: 'cancel operation',
      async run(context) {
        const { sim, rng } = context
        const operation = pick(rng, await sim.call(({ features }) => features.operations.list()))
        if (!operation) return
        await sim.call(({ features }) => features.operations.cancel(operation.id))
        // These finish their current node.
        if (operation.kind === 'reboot' || operation.kind === 'upgrade') return
        const { state } = await sim.call(({ features }) => features.operations.get(operation.id))
        expectEffect(context, state !== 'running', `the ${operation.kind} is still running`)
      },
    },
  ],
  checks: [
    eventCheck('claims', function* ({ kind }, sim) {
      if (kind !== 'node' && kind !== 'volume') return
      const isInterrupted = (id: string): boolean => {
        const request = sim.view().get('node', id)?.maintenanceRequest
        return !!request && request.action !== MaintenanceAction.MAINTENANCE_DOWNLOAD
      }
      for (const { spec, home, move } of sim.view().list('volume')) {
        if (!move) continue
        const { name } = spec!.annotations!
        const restore = sim
          .view()
          .get('backupJob', volumeJobId(name))
          ?.runs.find((run) => run.restore && !run.ended)
        if (restore?.id === move.id && isInterrupted(move.target))
          yield `${name} is restored on a node that is rebooted or upgraded`
        if (move.sourcePort === null) continue
        if (restore) yield `${name} is moved during its restore`
        if ([home, move.target].some(isInterrupted))
          yield `${name} is copied while one of its nodes is rebooted or upgraded`
      }
    }),
  ],
}
