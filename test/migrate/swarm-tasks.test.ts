// Each task keeps its slot, node, image and data through `migrate swarm`, on simulated hosts.
import test from 'ava'
import { progressFile } from '../../src/migrate/swarm/index.js'
import { mountsOf } from '../../src/migrate/swarm/objects.js'
import { after, hostsOf, plan, prepare, revert, switchOver } from './swarm-commands.js'
import { type FakeSwarm, FakeWorld, volumeMount } from './swarm-fakes.js'

const slotsOf = (swarm: FakeSwarm, name: string): string =>
  swarm
    .running(name)
    .map((task) => `${task.Slot} ${swarm.hostOf(task).name}`)
    .sort()
    .join(', ')
const availabilities = (swarm: FakeSwarm): string => swarm.nodes.map(({ Spec }) => Spec.Availability).join()
const notesOf = async (world: FakeWorld, name: string): Promise<string> =>
  (await plan(world)).find((item) => item.name === name)!.notes.join('\n')
const on = (host: string): object => ({ Placement: { Constraints: [`node.hostname==${host}`] } })

const SLOTS = '1 h2, 2 h1, 5 h2'
const UpdateConfig = { Parallelism: 2, Order: 'start-first' }

/** Replicas with a gap in their slots, two of them on a paused node. */
function withReplicas(): FakeWorld {
  const world = new FakeWorld()
  world.deploy('zk', { Mounts: [volumeMount('zk')] }, [1, 0, 1], {
    Mode: { Replicated: { Replicas: 3 } },
    UpdateConfig,
  })
  Object.assign(world.docker.tasks.at(-1)!, { Slot: 5 })
  Object.assign(world.docker.nodes[1]!.Spec, { Availability: 'pause' })
  return world
}

test('after a switch, each slot runs on its node, also on a paused one', async (t) => {
  const { shoal } = await after([prepare(), switchOver()], withReplicas())
  t.is(slotsOf(shoal, 'zk'), SLOTS)
  t.is(availabilities(shoal), 'active,pause,active')
  t.deepEqual(shoal.nodes[1]!.Spec.Labels, { zone: 'b' })
})

test('revert, killed after any change and repeated, returns each slot to its node and restores the spec', async (t) => {
  for (let changes = 1, hasFinished = false; !hasFinished; changes++) {
    const world = await after([prepare(), switchOver()], withReplicas())
    hasFinished = await world.run(revert('copy'), changes)
    await world.run(revert('copy'))
    const { Spec } = world.docker.services.at(-1)!
    t.deepEqual(
      [slotsOf(world.docker, 'zk'), availabilities(world.docker), Spec.TaskTemplate.Placement, Spec.UpdateConfig],
      [SLOTS, 'active,pause,active', { Constraints: [] }, UpdateConfig],
    )
  }
})

test('services that are constrained to different nodes keep their own volumes of one name', async (t) => {
  const world = new FakeWorld()
  for (const i of [0, 1]) {
    world.deploy(`shard${i}`, { Mounts: [volumeMount('rows')] }, [i], {}, on(world.hosts[i]!.name))
    world.hosts[i]!.volumes.docker.set('rows', [i])
  }
  await t.throwsAsync(world.run(prepare({ homes: { rows: 'h1' } })), {
    message: /^service shard1: its task could not start on h1: scheduling constraints/,
  })
  await after([prepare(), switchOver()], world)
  t.deepEqual(
    world.hosts.map(({ volumes }) => volumes.shoal.get('rows')),
    [[0], [1], undefined],
  )
  t.is(hostsOf(world, 'shoal', 'shard1'), 'h2')
  const { Spec } = world.shoal.services.find((service) => service.Spec.Name === 'shard0')!
  t.deepEqual(mountsOf(Spec)[0]!.VolumeOptions, { Labels: { 'shoal.home': 'none' } })
})

for (const option of ['renewAnonVolumes', 'skip'])
  test(`with ${option}, no step deletes an anonymous volume in either engine`, async (t) => {
    const world = new FakeWorld()
    const anonymous = (engine: 'docker' | 'shoal'): number[][] =>
      [...world.hosts[0].volumes[engine]].flatMap(([name, rows]) => (name.length === 64 ? [rows] : []))
    world.deploy('cache', { Mounts: [volumeMount('')] }, [0])
    await world.run(prepare())
    anonymous('docker')[0]!.push(42)
    await t.throwsAsync(world.run(switchOver({ [option]: ['cash'] })), { message: /cash: Docker has no service/ })
    await after([switchOver({ [option]: ['cache'] }), revert('old')], world)
    t.deepEqual(anonymous('docker')[0], [42])
    t.is(anonymous('shoal').length, option === 'skip' ? 0 : 1)
  })

test('the plan shows large writable layers', async (t) => {
  const world = new FakeWorld()
  t.is(await notesOf(world, 'db'), '')
  world.hosts[1].layerBytes = 3e8
  t.regex(await notesOf(world, 'db'), /^task 1 on h2 has 300MB in its writable layer/)
})

test('another image fails the switch, unless the plan has announced it', async (t) => {
  const world = await after([prepare()])
  world.hosts[1].imageIds.shoal = 'sha256:2'
  await t.throwsAsync(world.run(switchOver()), { message: /^service db: task 1 on h2 runs image 2, and not 1\n/ })
  await world.run(switchOver({ skip: ['db', 'agent'] }))

  const rebuilt = new FakeWorld()
  Object.assign(rebuilt.hosts[1].imageIds, { docker: 'sha256:2', shoal: 'sha256:2' })
  t.regex(await notesOf(rebuilt, 'db'), /runs image 1, and restarts with 2.*\nthe nodes have different images/)
  await after([prepare(), switchOver(), revert('copy')], rebuilt)
})

test('another volume than the running task had fails the switch and the revert', async (t) => {
  const world = await after([prepare()])
  Object.assign(world.docker.running('db')[0]!.mounts![0]!, { Name: 'earlier' })
  for (const command of [switchOver(), revert('old')])
    await t.throwsAsync(world.run(command), {
      message: /^service db: task 1 on h2 mounts data at \/data, and not earlier\n/,
    })
})

test("the switch waits until Shoal's managers call the tasks stable", async (t) => {
  const world = await after([prepare()])
  world.shoal.unstable.add('db')
  await t.throwsAsync(world.run(switchOver()), { message: /service db: tasks do not keep running/ })
})

test('a service that cron starts is stopped only until its next update, also if Docker has paused the last one', async (t) => {
  const world = new FakeWorld()
  world.deploy('nightly', {}, [0], {}, { RestartPolicy: { Condition: 'none' } }).UpdateStatus = { State: 'paused' }
  world.docker.tasks.at(-1)!.Status.State = 'complete'
  await after([prepare(), switchOver()], world)
  t.true(world.changes.includes('h1 shoal POST /shoal/services/create?stopped=1&untilUpdate=1'))
})

test("a mount of Docker's directory of volumes becomes one of Shoal's", async (t) => {
  const world = new FakeWorld()
  const Target = '/var/lib/docker/volumes'
  world.deploy('portainer', { Mounts: [{ Type: 'bind', Source: `${Target}/`, Target }] }, [0])
  t.regex(await notesOf(world, 'portainer'), /^it mounts \/var\/lib\/shoal\/volumes in place of/)
  await after([prepare(), switchOver()], world)
  t.like(world.shoal.running('portainer')[0]!.mounts![0], { Source: '/var/lib/shoal/volumes', Destination: Target })
})

test('a switch that version 0.2.0 has begun can be finished and reverted', async (t) => {
  const interrupted = async (): Promise<FakeWorld> => {
    const world = await after([prepare()])
    for (const { Spec } of world.docker.nodes) Object.assign(Spec, { Availability: 'drain' })
    world.progress = JSON.stringify(await progressFile('test/data/import-progress-0.2.0.txt').load())
    return after([switchOver()], world)
  }
  const world = await interrupted()
  t.is(hostsOf(world, 'shoal', 'proxy'), 'h1')
  await world.run(revert('copy'))
  t.deepEqual(world.rows(world.docker), world.acknowledged)

  const unpinned = await interrupted()
  Object.assign(unpinned.docker.services[0]!.Spec.TaskTemplate, { Placement: {} })
  await t.throwsAsync(unpinned.run(revert('copy')), { message: /runs on h[13], but volume data is on h2\n/ })
})

test('the plan names the path and size of a volume whose name would change', async (t) => {
  const world = new FakeWorld()
  const { ID } = world.deploy('logs', { Mounts: [volumeMount('v-{{.Service.ID}}')] }, [0])
  world.hosts[0].volumes.docker.set(`v-${ID}`, [1])
  const [problem] = (await plan(world)).find(({ name }) => name === 'logs')!.problems
  t.true(problem!.includes(`(1GB in h1:/var/lib/docker/volumes/v-${ID}/_data)`), problem)
})
