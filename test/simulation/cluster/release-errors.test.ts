import test from 'ava'
import { DeploymentState } from '#proto'
import { seededRng } from '../../../src/common/index.js'
import { LIMIT, Traffic } from '../../manager/releases/site.js'
import { testSeed } from '../../support/seed.js'
import { deployStack, imageOf, serviceSpec } from './commands.js'
import { runStep, simulate } from './run.js'
import { gateway } from './workloads/gateway.js'
import { chatMessages, incidents } from './workloads/incidents.js'

test.serial('a failing release reaches the chat in two minutes, and with the label its deploy fails', async (t) => {
  t.timeout(300_000)
  await simulate({ seed: testSeed(), workloads: [gateway, incidents] }, async (sim) => {
    const { clock } = sim
    const deploy = (image: string, labels = {}) =>
      deployStack(sim, 'wiki', [
        serviceSpec('wiki_web', { image, replicas: 2, labels: { 'shoal.domain': 'wiki.internal', ...labels } }),
      ])
    const traffic = new Traffic(seededRng(1))
    const timer = clock.every(5000, () =>
      traffic.read(
        sim.containers('wiki_web').map(({ task }) => task),
        clock.monotonic(),
      ),
    )
    sim.leader()!.takeResponses = () => traffic.take(clock.monotonic())
    await deploy('v1:0')
    await clock.sleep(300_000)

    const beganMs = clock.now()
    t.is((await deploy('v2:20')).state, DeploymentState.DEPLOYMENT_SUCCEEDED)
    await clock.sleep(beganMs + 120_000 - clock.now())
    t.regex(
      chatMessages(sim, beganMs).join(),
      /domain wiki.internal with revision 2 of stack wiki.*shoal stack rollback wiki 1/s,
    )
    await deploy('v1:0')
    await sim.until('it is resolved', () => chatMessages(sim, beganMs).join().includes('Resolved'), 300_000)

    const [deployment] = await Promise.all([
      deploy('v3:40', { [LIMIT]: '5%' }),
      clock.sleep(20_000).then(() => runStep(sim, { name: 'election' })),
    ])
    t.is(deployment.state, DeploymentState.DEPLOYMENT_FAILED)
    t.regex(deployment.error, /rolled back due to errors/)
    t.is(imageOf(sim.service('wiki_web')!.spec), 'v1:0')
    timer.cancel()
  })
})
