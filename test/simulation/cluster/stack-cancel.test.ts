import test from 'ava'
import { DeployedService, DeploymentOptions, DeployRequest, StepDependency } from '#proto'
import { DEPLOYMENT_STATES } from '../../../src/common/api/deployment.js'
import { imageOf, serviceSpec } from './commands.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'

/** The service web waits for api, which takes 20 s to start. The release's image is app:ID. */
function deploy(sim: Simulation, id: string): Promise<unknown> {
  const image = `app:${id}`
  sim.images.set(image, { startMs: 20_000 })
  const dependencies = [StepDependency.create({ name: 'shop_api', condition: 'service_healthy' })]
  const services = [
    DeployedService.create({ spec: serviceSpec('shop_api', { image }) }),
    DeployedService.create({ spec: serviceSpec('shop_web', { image }), dependencies }),
  ]
  const options = DeploymentOptions.create({ rollbackOnFailure: true })
  return sim.call(({ features }) =>
    features.stacks.deploy(DeployRequest.create({ id, stack: 'shop', services, options })),
  )
}

const cancel = (sim: Simulation, id: string, stack = 'shop'): Promise<void> =>
  sim.call(({ features }) => features.stacks.cancelDeployment(stack, null, id))

async function settled(sim: Simulation, id: string): Promise<string[]> {
  await sim.clock.sleep(70_000)
  const images = ['shop_api', 'shop_web'].map((name) => imageOf(sim.service(name)!.spec!))
  return [DEPLOYMENT_STATES[sim.view().get('deployment', id)!.state], ...images]
}

test.serial('a cancel ends only its own deployment, whenever it arrives', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    await deploy(sim, 'older')
    await deploy(sim, 'newer')
    await cancel(sim, 'older')
    await t.throwsAsync(cancel(sim, 'newer', 'blog'), { message: 'stack blog has no deployment newer' })
    await cancel(sim, 'delayed')
    await deploy(sim, 'delayed')
    t.deepEqual(await settled(sim, 'newer'), ['succeeded', 'app:newer', 'app:newer'])

    await deploy(sim, 'waiting')
    await sim.clock.sleep(5000)
    await cancel(sim, 'waiting')
    t.deepEqual(await settled(sim, 'waiting'), ['cancelled', 'app:waiting', 'app:newer'])
    const { deployment } = await sim.call(({ features }) => features.stacks.deployment('shop', 'current'))
    t.is(DEPLOYMENT_STATES[deployment.state], 'cancelled', 'stack wait fails')

    await Promise.all([deploy(sim, 'concurrent'), cancel(sim, 'concurrent')])
    const [state, , web] = await settled(sim, 'concurrent')
    t.deepEqual([state, web], ['cancelled', 'app:newer'])
  }),
)
