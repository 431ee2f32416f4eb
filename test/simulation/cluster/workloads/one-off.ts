// The tasks of `service run`. Some are abandoned before their start, as by a manager that dies.
import { CreateOneOffRequest } from '#proto'
import { newObjectId } from '../../../../src/common/index.js'
import { oneOffTasks } from '../../../../src/manager/objects/index.js'
import { createService } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'

const SERVICE = 'console'

/** Creates a one-off task, and returns its id. */
export async function createOneOff(sim: Simulation, service: string): Promise<string> {
  const request = CreateOneOffRequest.create({ taskId: newObjectId(), service, args: ['sh'] })
  await sim.call(({ features }) => features.oneOff.create(request))
  return request.taskId
}

export const oneOff: Workload = {
  features: ['oneOff'],
  setUp: async (sim) => void (await createService(sim, SERVICE)),
  actions: [
    { name: 'abandon one-off task', run: ({ sim }) => createOneOff(sim, SERVICE) },
    {
      name: 'run one-off task',
      async run({ sim, rng }) {
        const id = await createOneOff(sim, SERVICE)
        try {
          await sim.call(({ features }) => features.oneOff.start(id))
          await sim.clock.sleep(Math.ceil(rng.random() * 60_000))
        } finally {
          await sim.retry(() => sim.call(({ features }) => features.oneOff.remove(id)))
        }
      },
    },
  ],
  checks: [
    {
      name: 'one-off-removed',
      end(sim, fail) {
        for (const { id } of oneOffTasks(sim.view())) fail(`one-off task ${id} is left`)
      },
    },
  ],
}
