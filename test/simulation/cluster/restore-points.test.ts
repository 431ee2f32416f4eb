import test from 'ava'
import {
  type Deployment,
  DeploymentOptions,
  DeploymentState,
  Mount,
  MountType,
  MovePhase,
  Placement,
  RestoreFromPointRequest,
  type ServiceSpec,
  StoreSnapshot,
  type Volume,
} from '#proto'
import { isRestorePending } from '../../../src/common/rules/move-kind.js'
import { STACK_LABEL } from '../../../src/common/rules/stack-label.js'
import { restoredState } from '../../../src/manager/backups/swarm-restore.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { pointReport, pointsOf } from '../../../src/manager/volume-model/restore-points.js'
import { deployStack, imageOf, serviceSpec, updateService, withImage } from './commands.js'
import { Snapshots } from './model/snapshots.js'
import { appendWrite, writesIn } from './model/writes.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'

const HOSTS = ['m1', 'w1', 'w2']
const VOLUMES = ['shop_rows', 'shop_files', 'shop_queue']

function service(name: string, image: string, host: string, volumes: readonly string[], group = 'none'): ServiceSpec {
  const spec = serviceSpec(name, { image, replicas: volumes.length > 0 ? 1 : 2 })
  const volumeLabels = { [STACK_LABEL]: 'shop', 'shoal.size': '1G', 'shoal.restore-points': '1d', 'shoal.group': group }
  const mounts = volumes.map((source) =>
    Mount.create({ type: MountType.VOLUME, source, target: `/${source}`, volumeLabels }),
  )
  const placement = Placement.create({ constraints: [`node.hostname==${host}`] })
  return { ...spec, task: { ...spec.task!, placement, container: { ...spec.task!.container!, mounts } } }
}

/** A group on w1, a volume on w2, and an application that reaches both over the network. */
const release = (image: string, members = ['shop_rows', 'shop_files']): ServiceSpec[] => [
  service('shop_db', 'db:1', 'w1', members, 'data'),
  service('shop_broker', 'broker:1', 'w2', ['shop_queue']),
  service('shop_web', image, 'm1', []),
]

const volume = (sim: Simulation, name = 'shop_rows'): Volume => findVolume(sim.view(), name)!
const directory = (sim: Simulation, name: string) => sim.host(volume(sim, name).home)!.disk.resolve(name)!.data
const data = (sim: Simulation, name: string): number[] => writesIn(directory(sim, name))
/** The distinct writes in each volume, and the images of the application's containers. */
const state = (sim: Simulation): string[] => [
  ...VOLUMES.map((name) => [...new Set(data(sim, name))].join()),
  ...sim.containers('shop_web').map(({ task }) => task.spec!.container!.image),
]
const GOOD = ['1', '1', '1', 'web:good', 'web:good']
const BAD = ['1,2', '1,2', '1,2', 'web:bad', 'web:bad']

/** Deploys the good release with the write 1. Each task of the bad release adds the write 2 as it starts. */
async function setUp(sim: Simulation): Promise<void> {
  await deployStack(sim, 'shop', release('web:good'))
  for (const name of VOLUMES) appendWrite(directory(sim, name), 1)
  sim.containerStarted.on(({ task }) => {
    if (task.spec!.container!.image === 'web:bad') for (const name of VOLUMES) appendWrite(directory(sim, name), 2)
  })
}

const plan = (sim: Simulation, revision = 1) =>
  sim.call(({ features }) => features.stacks.dataRollback('shop', revision))

async function rollBack(sim: Simulation, revision = 1): Promise<Deployment> {
  const { RestorePoint, Revision } = await plan(sim, revision)
  const revisions = await sim.call(({ features }) => features.stacks.revisions('shop'))
  const { services } = revisions.find(({ number }) => number === Revision)!
  return deployStack(sim, 'shop', services, {
    restorePoint: RestorePoint,
    options: DeploymentOptions.create({ rollbackTo: Revision }),
  })
}

test.serial("a client's update is rolled back with the data of two homes, and that can be undone", (t) =>
  simulate({ hosts: HOSTS }, async (sim) => {
    await setUp(sim)
    await updateService(sim, 'shop_web', (spec) => withImage(spec, 'web:bad'))
    await sim.clock.sleep(40_000)
    t.deepEqual(state(sim), BAD)
    appendWrite(directory(sim, 'shop_rows'), 3)
    t.like(await rollBack(sim), { state: DeploymentState.DEPLOYMENT_SUCCEEDED })
    t.deepEqual(state(sim), GOOD)
    await rollBack(sim, 0)
    t.deepEqual(state(sim), BAD.with(0, '1,2,3'))
  }),
)

const PHASES: Readonly<Record<string, (sim: Simulation) => boolean>> = {
  'the tasks stop': (sim) => volume(sim).move?.phase === MovePhase.MOVE_SWITCHING,
  'a home has prepared it': (sim) => Boolean(pointReport(sim.view(), volume(sim))?.preparedRestoreId),
  'it is committed': (sim) => isRestorePending(volume(sim)),
}
const FAULTS: Readonly<Record<string, (sim: Simulation) => Promise<void>>> = {
  'the leader dies': (sim) => sim.leader()!.killDaemon(3000),
  "a home's daemon dies": (sim) => sim.host('w1')!.killDaemon(2000),
  'a home loses power': (sim) => sim.host('w1')!.powerOff(60_000),
}

for (const [fault, phase, expected] of [
  ['the leader dies', 'it is committed', GOOD],
  ["a home's daemon dies", 'a home has prepared it', GOOD],
  ['a home loses power', 'the tasks stop', BAD],
  ['a home loses power', 'it is committed', GOOD],
] as const)
  test.serial(`if ${fault} in a rollback when ${phase}, all code and data are of one release`, (t) =>
    simulate({ hosts: HOSTS }, async (sim) => {
      await setUp(sim)
      await deployStack(sim, 'shop', release('web:bad'))
      const reached = new Promise<void>((resolve) => sim.onCommit(() => PHASES[phase]!(sim) && resolve()))
      await Promise.all([rollBack(sim), reached.then(() => FAULTS[fault]!(sim))])
      await sim.until('all tasks run', () => sim.containers().length === 4, 120_000)
      t.deepEqual(state(sim), expected)
    }),
  )

test.serial('a later member keeps its data, a point is copied into a group, and a missing point stops nothing', (t) =>
  simulate({ hosts: HOSTS }, async (sim) => {
    sim.state(Snapshots).usage.set('shop_data.group', 70)
    await setUp(sim)
    await deployStack(sim, 'shop', release('web:bad', ['shop_rows', 'shop_files', 'shop_new']))
    appendWrite(directory(sim, 'shop_new'), 7)
    const { Volumes, RestorePoint: point } = await plan(sim)
    t.regex(Volumes.flatMap(({ Warnings }) => Warnings).join(), /volume shop_new keeps its present data/)
    const restore = (fields: Partial<RestoreFromPointRequest>) =>
      sim.call(({ features }) =>
        features.volumes.restoreFromPoint(
          RestoreFromPointRequest.create({ name: 'shop_data.group', point, ...fields }),
        ),
      )

    await restore({ destination: 'test_data.group', nodeId: 'w2' })
    await sim.clock.sleep(30_000)
    t.deepEqual(
      [data(sim, 'test_rows'), data(sim, 'test_files'), volume(sim, 'test_rows').homeHostname],
      [[1], [1], 'w2'],
    )
    t.deepEqual(state(sim), BAD)
    await t.throwsAsync(restore({ destination: 'test_data.group' }), { message: /exists already/ })
    await t.throwsAsync(restore({ destination: 'shop_queue', mayReplace: true }), {
      message: /only one of them is a group/,
    })
    await t.throwsAsync(restore({ point: 'gone' }), { message: /no restore point "gone", or it has expired/ })

    sim.state(Snapshots).usage.set('shop_queue', 79)
    await sim.until(
      'its points are deleted',
      () => pointsOf(sim.view(), volume(sim, 'shop_queue')).length === 0,
      30_000,
    )
    await t.throwsAsync(rollBack(sim), { message: /volume shop_queue has no restore point of revision 1/ })
    t.is(imageOf(sim.service('shop_web')!.spec), 'web:bad')

    t.regex((await restore({})).Warnings.join(), /is 7. % full.*cannot be undone/)
    const saved = StoreSnapshot.create({ volumes: [volume(sim)] })
    t.truthy(saved.volumes[0]!.move)
    t.is(restoredState(saved).volumes[0]!.move, null, "a swarm's backup does not repeat the restore")
    await sim.clock.sleep(20_000)
    t.deepEqual([data(sim, 'shop_rows'), data(sim, 'shop_new')], [[1], [7]])
  }),
)

test.serial('after a failed deploy and its retry, the default and the remedy are the revision that worked', (t) =>
  simulate({ hosts: HOSTS }, async (sim) => {
    await setUp(sim)
    sim.images.set('web:bad', { startMs: 600_000 })
    const deploy = () =>
      deployStack(sim, 'shop', release('web:bad'), { options: DeploymentOptions.create({ timeoutMs: 3000 }) })
    await deploy()
    const retry = await deploy()
    t.like(retry, { state: DeploymentState.DEPLOYMENT_FAILED, baseRevision: 2 })
    t.is(await sim.call(async ({ features }) => features.stacks.dataRevision(retry)), 1)
    await rollBack(sim, 0)
    t.deepEqual(state(sim), GOOD)
  }),
)
