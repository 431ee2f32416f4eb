import test from 'ava'
import {
  DeploymentState,
  RestartCondition,
  RestartPolicy,
  UpdateConfig,
  UpdateFailureAction,
  UpdateState,
} from '#proto'
import { deployStack, serviceSpec, updateService } from './commands.js'
import { simulate } from './run.js'

for (const replicas of [2, 3])
  test.serial(`a deploy fails although its service is scaled from 2 to ${replicas} while it rolls itself back`, (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      const update = UpdateConfig.create({ parallelism: 1, failureAction: UpdateFailureAction.FAILURE_ROLLBACK })
      const deploy = (image: string) =>
        deployStack(sim, 'shop', [serviceSpec('shop_web', { image, replicas: 2, spec: { update } })])
      sim.images.set('app:bad', { failure: 'health check' })
      await deploy('app:1')
      const deployed = deploy('app:bad')
      await sim.until(
        'it rolls back',
        () => sim.service('shop_web')!.updateStatus?.state === UpdateState.ROLLBACK_STARTED,
      )
      await updateService(sim, 'shop_web', (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas } } }))
      const { state, error } = await deployed
      t.is(state, DeploymentState.DEPLOYMENT_FAILED)
      t.regex(error, /^service shop_web: rolled back: .*unhealthy/)
    }),
  )

test.serial('stack wait fails for a service whose task has failed after the deploy, and is not restarted', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const state = async () =>
      (await sim.call(({ features }) => features.stacks.deployment('shop', 'current'))).deployment.state
    const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
    sim.images.set('app:late', { runMs: 30_000, exitCode: 1 })
    await deployStack(sim, 'shop', [serviceSpec('shop_web', { image: 'app:late', task: { restart } })])
    t.is(await state(), DeploymentState.DEPLOYMENT_SUCCEEDED)
    await sim.clock.sleep(40_000)
    t.is(await state(), DeploymentState.DEPLOYMENT_FAILED)
  }),
)
