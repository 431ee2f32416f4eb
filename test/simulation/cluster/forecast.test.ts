import test from 'ava'
import { UpdateConfig, UpdateOrder } from '#proto'
import type { Impact } from '../../../src/common/api/forecast.js'
import { annotations, createService, removeService, updateService } from './commands.js'
import { distribute, reserving } from './forecast/generate.js'
import { brokenPromises, runTrial, type Trial } from './forecast/trial.js'
import { MINUTE_MS, runScript, ScriptedCluster } from './scripted-cluster.js'
import type { Simulation } from './simulation.js'

const hosts = ['m1', 'm2', 'm3']
const labels = { 'shoal.survive': 'host' }

async function risksAfter(sim: Simulation, ms: number): Promise<string> {
  await sim.clock.sleep(ms)
  return sim
    .problems()
    .flatMap((p) => (p.kind === 'would_not_survive' ? `${p.subject.name} ${p.cause}` : []))
    .join('\n')
}

test.serial('no forecast promises more than happens, and the comparison finds one that does', async (t) => {
  t.timeout(240_000)
  const trials: Trial[] = []
  // With seed 79, a task waits for the failover of a service that it has to run with.
  for (const seed of [1, 2, 3, 4, 5, 6, 79]) trials.push(await runTrial(seed))
  t.deepEqual(trials.flatMap(brokenPromises), [])
  const brokenWith = (wrong: Partial<Impact>): string =>
    trials
      .flatMap((trial) => {
        const Stacks = trial.forecast.Stacks.map((stack) => ({ ...stack, ...wrong }))
        return brokenPromises({ ...trial, forecast: { ...trial.forecast, Stacks } })
      })
      .join('\n')
  t.regex(brokenWith({ Outcome: 'keeps serving' }), /^outcome of .*but "needs an operator/m)
  t.regex(brokenWith({ DowntimeSeconds: 5 }), /^time of .*but "returns/m)
  t.regex(brokenWith({ MaxLossSeconds: 0 }), /^loss of .*but "returns/m)
})

test.serial('with shoal.survive=host, a lack of memory is a problem until there is room again', (t) =>
  runScript({ hosts }, async (sim) => {
    distribute(sim, 'app:1')
    await createService(sim, 'web', { labels, task: { resources: reserving(9) } })
    await createService(sim, 'own', { labels: { 'shoal.survive': 'none' }, volumes: ['own'] })
    t.is(await risksAfter(sim, MINUTE_MS), '')
    await createService(sim, 'other', { replicas: 2, task: { resources: reserving(9) } })
    const risk = await risksAfter(sim, 40_000)
    t.regex(risk, /^web would not survive the failure of m\d: .*insufficient resources.*memory$/)
    await new ScriptedCluster(sim).elect('m2')
    t.is(await risksAfter(sim, 1000), risk)
    await updateService(sim, 'web', (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
    for (let i = 0; i < 40; i++) t.is(await risksAfter(sim, 1000), risk)
    await removeService(sim, 'other')
    t.is(await risksAfter(sim, 40_000), '')
  }),
)

test.serial('rolling updates cause no problem, although they take the spare room', (t) =>
  runScript({ hosts }, async (sim) => {
    distribute(sim, 'app:1', 40_000)
    const options = {
      labels,
      task: { resources: reserving(9) },
      spec: { update: UpdateConfig.create({ order: UpdateOrder.START_FIRST }) },
    }
    for (const name of ['web', 'api']) await createService(sim, name, options)
    await sim.clock.sleep(MINUTE_MS)
    await updateService(sim, 'api', (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
    await sim.clock.sleep(5000)
    t.false((await sim.call(({ features }) => features.forecast.get({ nodes: [] }))).Survives)
    for (let i = 0; i < 20; i++) t.is(await risksAfter(sim, 5000), '')
  }),
)

test.serial('a distributed image ends the problem without a commit, and without the label no node is asked', (t) =>
  runScript({ hosts }, async (sim) => {
    await createService(sim, 'web', { labels })
    t.regex(await risksAfter(sim, 40_000), /image app:1 is only on m\d/)
    distribute(sim, 'app:1')
    t.is(await risksAfter(sim, 90_000), '')
    await updateService(sim, 'web', (spec) => ({ ...spec, annotations: annotations('web') }))
    await sim.clock.sleep(20_000)
    new ScriptedCluster(sim).features.forecast.locateImages = async () => t.fail('the leader has begun a forecast')
    await createService(sim, 'other')
    await sim.clock.sleep(70_000)
  }),
)

test.serial('a forecast on a follower changes nothing, and resolves nodes', (t) =>
  runScript({ hosts }, async (sim) => {
    distribute(sim, 'app:1')
    await createService(sim, 'web')
    await sim.clock.sleep(20_000)
    const get = (...nodes: string[]) => sim.call(({ features }) => features.forecast.get({ nodes }), sim.host('m2'))
    sim.onCommit(({ events }) => t.deepEqual(events, []))
    t.true((await get()).Survives)
    t.like((await get('M1', 'm1')).Failures, [{ KeepsQuorum: true }])
    t.like((await get('m1', 'm3')).Failures, [{ KeepsQuorum: false }])
    await t.throwsAsync(get('w9'), { message: 'node w9 not found' })
  }),
)
