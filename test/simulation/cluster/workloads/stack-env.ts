// Two users set variables of one stack, while managers fail.
import { UpdateEnvRequest } from '#proto'
import { deployer } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'

const STACK = 'wiki'

/** The variables whose `set` has been acknowledged. Each is set once. */
class Acknowledged {
  readonly values = new Map<string, string>()
}

async function setTwoVariables({ sim }: StepContext): Promise<void> {
  const set = async (user: string): Promise<void> => {
    const entry = { name: `V${sim.next('variable')}`, value: `set by ${user}` }
    const request = UpdateEnvRequest.create({ stack: STACK, caller: deployer(user, STACK), entries: [entry] })
    await sim.call(({ features }) => features.stackEnv.update(request))
    sim.state(Acknowledged).values.set(entry.name, entry.value)
  }
  await Promise.all(['ann', 'bob'].map(set))
}

export const stackEnv: Workload = {
  features: ['stackEnv'],
  actions: [{ name: 'set variables', run: setTwoVariables }],
  checks: [
    {
      name: 'stored-variables',
      end(sim, fail) {
        const stored = sim.view().get('stackEnv', STACK)?.variables ?? []
        for (const [name, value] of sim.state(Acknowledged).values)
          if (!stored.some((variable) => variable.name === name && variable.value === value)) fail(`${name} is lost`)
      },
    },
  ],
}
