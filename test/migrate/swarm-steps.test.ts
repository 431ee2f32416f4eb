// The steps of `migrate swarm` on simulated hosts.
import test, { type ExecutionContext } from 'ava'
import { invalid, UNFINISHED_SWITCH_LABEL } from '../../src/common/index.js'
import { problemLines, switchSwarm } from '../../src/migrate/swarm/index.js'
import { after, type Command, hostsOf, OPTIONS, plan, prepare, revert, switchOver } from './swarm-commands.js'
import { FakeHost, FakeWorld, SECRET_VALUE, UNLOCK_KEY, volumeMount } from './swarm-fakes.js'

function assertRunsIn(t: ExecutionContext, world: FakeWorld, engine: 'docker' | 'shoal', when = ''): void {
  world.tick()
  const swarm = world[engine]
  const found = {
    violations: world.violations,
    rows: world.rows(swarm),
    hosts: ['db', 'proxy', 'agent'].map((name) => hostsOf(world, engine, name)),
    constraints: swarm.services.flatMap(({ Spec }) => Spec.TaskTemplate.Placement?.Constraints ?? []),
    availability: swarm.nodes.map(({ Spec }) => Spec.Availability).join(),
    jobRuns: world.docker.jobRuns + world.shoal.jobRuns,
    masked: world.hosts.map((host) => host.isMasked),
    staleCopy: world.hosts[2].volumes.docker.get('data'),
  }
  const wanted = {
    violations: [],
    rows: world.acknowledged,
    hosts: ['h2', 'h1', 'h1,h2,h3'],
    constraints: [],
    availability: 'active,active,active',
    jobRuns: 1,
    masked: world.hosts.map(() => engine === 'shoal'),
    staleCopy: [-1],
  }
  t.deepEqual(found, wanted, when)
}

/** Kills `command` after its first change, in another world after its second, and so on. */
async function atEachKill(
  t: ExecutionContext,
  before: readonly Command[],
  command: Command,
  then: (world: FakeWorld, when: string) => Promise<void>,
): Promise<void> {
  for (let changes = 1; ; changes++) {
    const world = await after(before, new FakeWorld(true))
    if (await world.run(command, changes)) return void t.true(changes > 10)
    await then(world, `killed after ${world.changes.at(-1)}`)
  }
}

function rebootAll(world: FakeWorld): void {
  for (const host of world.hosts) host.reboot()
  world.tick()
}

test('plan lists every object and changes nothing', async (t) => {
  const world = new FakeWorld()
  const items = await plan(world)
  t.deepEqual(
    items.map(({ kind, name, action, bytes }) => `${kind} ${name}: ${action}, ${bytes / 1e9} GB`),
    [
      'swarm docker: create, 0 GB',
      'node h1: join as manager, 1 GB',
      'node h2: join as worker, 2 GB',
      'node h3: join as worker, 1 GB',
      'network back: create, 0 GB',
      'secret password: create, 0 GB',
      'config site: create, 0 GB',
      'service agent: create, 0 GB',
      'service db: create, 0 GB',
      'service proxy: create, 0 GB',
      'service setup: create as completed, 0 GB',
      'volume data: copy on h2, 1 GB',
      'volume own: copy on h1, h2, h3, 3 GB',
    ],
  )
  t.deepEqual(problemLines(items), [])
  t.deepEqual(world.changes, [])
})

test('prepare, killed after any change and repeated, forms the same cluster and never touches Docker', (t) =>
  atEachKill(t, [], prepare(), async (world, when) => {
    await world.run(prepare())
    const { nodes, secrets, configs, networks, services } = world.shoal
    t.deepEqual(
      nodes.map(({ Spec }) => Spec),
      world.docker.nodes.map(({ Spec }) => Spec),
      when,
    )
    t.deepEqual(
      secrets.map(({ Spec }) => Spec),
      [{ Name: 'password', Data: Buffer.from(SECRET_VALUE).toString('base64') }],
    )
    t.deepEqual([configs.length, networks.length, services.length], [1, 1, 0])
    t.false(world.changes.some((change) => change.includes('docker')))
    assertRunsIn(t, world, 'docker', when)
  }))

test('switch, killed after any change and repeated after a reboot, loses no row and runs nothing twice', (t) =>
  atEachKill(t, [prepare()], switchOver(), async (world, when) => {
    rebootAll(world)
    await world.run(switchOver())
    rebootAll(world)
    assertRunsIn(t, world, 'shoal', when)
  }))

test('switch, killed after any change, can be reverted', (t) =>
  atEachKill(t, [prepare()], switchOver(), async (world, when) => {
    rebootAll(world)
    await world.run(revert('copy'))
    assertRunsIn(t, world, 'docker', when)
  }))

test('revert, killed after any change and repeated after a reboot, loses no row and keeps the old data', (t) =>
  atEachKill(t, [prepare(), switchOver()], revert('copy'), async (world, when) => {
    rebootAll(world)
    await world.run(revert('copy'))
    assertRunsIn(t, world, 'docker', when)
    t.true(world.hosts[1].kept.some((rows) => rows.length > 0))
    t.true(world.hosts[1].volumes.shoal.has('data'))
  }))

test('managers stop first, and most data is copied before anything stops', async (t) => {
  const { changes } = await after([prepare(), switchOver()])
  const at = (part: string): number => changes.findIndex((change) => change.includes(part))
  const order = [
    'h2 precopy data',
    'docker POST',
    'h1 mask',
    'h2 mask',
    'h2 stop',
    'h2 finish data',
    'services/create',
  ].map(at)
  t.false(order.includes(-1))
  t.deepEqual(
    order,
    order.toSorted((a, b) => a - b),
  )
})

test('no value of a secret and no key is printed or saved', async (t) => {
  const world = await after([prepare(), switchOver(), revert('copy')], new FakeWorld(true))
  const written = `${world.output.join('\n')}${world.progress}`
  for (const secret of [SECRET_VALUE, Buffer.from(SECRET_VALUE).toString('base64'), UNLOCK_KEY])
    t.false(written.includes(secret))
})

const BAD_INPUT: Readonly<Record<string, readonly [(world: FakeWorld) => unknown, RegExp]>> = {
  'a node that is down': [(w) => Object.assign(w.hosts[2], { dockerRuns: false }), /^node h3: it is down/],
  'a node without ssh': [(w) => Object.assign(w.hosts[2], { isReachable: false }), /^node h3: .*refused.*--ssh-user/],
  'too little space': [
    (w) => Object.assign(w.hosts[1], { freeBytes: 2e9 }),
    /^node h2: not enough space.* 2GB are free/,
  ],
  'a CSI volume': [
    (w) => w.deploy('x', { Mounts: [{ Type: 'cluster', Target: '/c' }] }, [0]),
    /^service x: .*CSI.*--skip x/,
  ],
  'an unsupported log driver': [
    (w) => w.deploy('x', {}, [0], {}, { LogDriver: { Name: 'splunk' } }),
    /^service x: .*splunk/,
  ],
  'a damaged Raft file': [
    (w) => Object.assign(w, { raftError: invalid('damagedRaftFile', '0.wal is damaged') }),
    /^swarm docker: 0.wal is damaged/,
  ],
  'a wrong unlock key': [(w) => Object.assign(w, { typedKey: 'other' }), /^swarm docker: Docker's unlock key is wrong/],
  'a secret that cannot be read': [
    (w) => w.secretValues.delete(w.addSecret('new', 'x')),
    /^secret new: .*secret create new/,
  ],
  'a missing volume plugin': [
    (w) => w.deploy('x', { Mounts: [volumeMount('v', { VolumeOptions: { DriverConfig: { Name: 'rexray' } } })] }, [0]),
    /^service x: Shoal on h1 lacks the volume plugin rexray/,
  ],
  "a mount of Docker's data root": [
    (w) => w.deploy('x', { Mounts: [{ Type: 'bind', Source: '/var/lib/docker/containers' }] }, [0]),
    /^service x: it mounts \/var\/lib\/docker\/containers/,
  ],
  'a volume named after an ID': [
    (w) => w.deploy('x', { Mounts: [volumeMount('v-{{.Node.ID}}')] }, [0]),
    /^service x: the name of volume v-\{\{.Node.ID\}\} has an ID/,
  ],
  'an anonymous volume with files': [
    (w) => {
      w.deploy('x', { Mounts: [volumeMount('')] }, [0])
      for (const rows of w.hosts[0].volumes.docker.values()) rows.push(1)
    },
    /^service x: task 1 on h1 has 1GB in an anonymous volume at \/data \(\/var\/lib\/docker\/volumes\/\w{64}\/_data\).*--renew-anon-volumes x/,
  ],
  'a bind mount whose source is gone': [
    (w) => {
      w.deploy('x', { Mounts: [{ Type: 'bind', Source: '/srv/x', Target: '/x' }] }, [0])
      w.hosts[0].missingPaths.push('/srv/x')
    },
    /^service x: task 1 on h1 mounts \/srv\/x, which no longer exists/,
  ],
  'a paused update': [
    (w) => Object.assign(w.docker.services[0]!, { UpdateStatus: { State: 'paused' } }),
    /^service db: .*paused/,
  ],
  'a running job': [
    (w) => Object.assign(w.docker.tasks.at(-1)!.Status, { State: 'running' }),
    /^service setup: the job is running/,
  ],
  'a volume with data for two writers': [
    (w) => w.deploy('x', { Mounts: [volumeMount('data')] }, [2]),
    /^volume data: .*h2, h3 each have data \(1GB in h2:\/var\/lib\/docker\/volumes\/data\/_data.*--home data=NODE/,
  ],
}

for (const [title, [spoil, message]] of Object.entries(BAD_INPUT))
  test(`plan names ${title}, and switch refuses before it changes anything`, async (t) => {
    const world = await after([prepare()], new FakeWorld(true))
    spoil(world)
    world.changes.length = 0
    t.regex(problemLines(await plan(world)).join('\n'), message)
    const error = await t.throwsAsync(world.run(switchOver()), { message })
    t.regex(error.message, /\nNothing was stopped\.$/)
    t.deepEqual(world.changes, [])
  })

test('prepare refuses a closed data path port, and a missing package, before it forms a cluster', async (t) => {
  const world = new FakeWorld()
  await t.throwsAsync(world.run(prepare({ hasPackage: false })), { message: /not installed on h2, h3: .*--package/ })
  world.hosts[2].answersUdp = false
  await t.throwsAsync(world.run(prepare()), { message: /^h1: no answer from h3 on port 4792\/udp/ })
  t.is(world.shoal.cluster, null)
})

test('--skip leaves a service out, and revert starts it again; unknown names are refused', async (t) => {
  const world = new FakeWorld()
  world.deploy('cloud', {}, [0], {}, { LogDriver: { Name: 'splunk' } })
  await t.throwsAsync(world.run(prepare({ skip: ['clout'] })), { message: /--skip clout: Docker has no service/ })
  await t.throwsAsync(world.run(prepare({ homes: { date: 'h1' } })), { message: /--home date=h1: no imported service/ })
  await after([prepare({ skip: ['cloud'] }), switchOver({ skip: ['cloud'] })], world)
  t.is(hostsOf(world, 'shoal', 'cloud') + hostsOf(world, 'docker', 'cloud'), '')
  await world.run(revert('copy'))
  t.is(world.docker.running('cloud').length, 1)
})

test('replicas with a volume each keep their nodes, unless --home chooses one copy', async (t) => {
  const world = new FakeWorld()
  world.deploy('cache', { Mounts: [volumeMount('pages')] }, [0, 1], { Mode: { Replicated: { Replicas: 2 } } })
  const chosen = (await plan(world, { homes: { pages: 'h2' } })).find(({ name }) => name === 'pages')!
  t.deepEqual(chosen.notes, ['h2 becomes its home', "the copies on h1 stay in Docker's directory"])
  await after([prepare(), switchOver()], world)
  t.is(hostsOf(world, 'shoal', 'cache'), 'h1,h2')
  t.deepEqual([...world.shoal.homes.keys()], ['data'])
})

test('what changed in Docker after prepare is imported by switch', async (t) => {
  const world = new FakeWorld()
  world.addSecret('token', 'old')
  world.addSecret('gone', 'x')
  await world.run(prepare())
  world.docker.secrets.length = 1
  world.addSecret('token', 'new')
  world.deploy('late', {}, [0], {}, { Placement: { Constraints: [`node.id==${world.hosts[0].nodeIds.docker}`] } })
  await world.run(switchOver())
  t.deepEqual(
    world.shoal.secrets.map(({ Spec }) => `${Spec.Name} ${Buffer.from(Spec.Data!, 'base64')}`),
    [`password ${SECRET_VALUE}`, 'token new'],
  )
  t.is(hostsOf(world, 'shoal', 'late'), 'h1')
})

test('what changed in Docker during an interrupted switch is listed', async (t) => {
  const world = await after([prepare()])
  const interrupted: Command = (modules) => {
    const save: typeof modules.progress.save = (progress) =>
      progress.phase === 'copying' ? Promise.reject(new Error('interrupted')) : modules.progress.save(progress)
    return switchSwarm({ ...modules, progress: { ...modules.progress, save } }, OPTIONS)
  }
  await t.throwsAsync(world.run(interrupted), { message: /^interrupted/ })
  const db = world.docker.services[0]!
  db.Spec = { ...db.Spec, Labels: { a: 'b' } }
  world.deploy('late', {}, [])
  await world.run(switchOver())
  t.deepEqual(
    world.output.filter((line) => line.includes('does not get')),
    ['db was changed', 'late was created'].map(
      (change) => `service ${change} in Docker after the switch had begun; Shoal does not get that change`,
    ),
  )
})

test('a service that does not start fails the switch with its error, and a repeat copies nothing again', async (t) => {
  const world = await after([prepare()])
  world.shoal.failing.add('proxy')
  await t.throwsAsync(world.run(switchOver()), {
    message: /service proxy: 0 of 1 tasks run: task: non-zero exit \(3\)\nThe switch has not finished/,
  })
  t.false(world.output.some((line) => line.startsWith('Shoal runs')))
  await t.throwsAsync(world.run(prepare()), { message: /a switch has not finished/ })
  world.changes.length = 0
  await world.run(switchOver({ skip: ['proxy'] }))
  t.false(world.changes.some((change) => /finish|precopy/.test(change)))
  t.deepEqual(world.rows(world.shoal), world.acknowledged)
})

test('--skip of a service that a failed switch has created warns, and leaves it no temporary placement', async (t) => {
  const world = await after([prepare()])
  world.shoal.failing.add('proxy')
  await t.throwsAsync(world.run(switchOver()))
  await world.run(switchOver({ skip: ['proxy'] }))
  t.true(world.output.some((line) => line.startsWith('service proxy was created already, and stays in Shoal')))
  const proxy = world.shoal.services.find(({ Spec }) => Spec.Name === 'proxy')!
  t.deepEqual(proxy.Spec.TaskTemplate.Placement?.Constraints ?? [], [])
  t.deepEqual(world.shoal.nodes[0]!.Spec.Labels, {})
})

test('the manager that runs a switch has a label until it has finished', async (t) => {
  const world = await after([prepare()])
  const labelled = (): string[] =>
    world.shoal.nodes.filter(({ Spec }) => Spec.Labels?.[UNFINISHED_SWITCH_LABEL]).map(({ host }) => host.name)
  world.shoal.failing.add('proxy')
  await t.throwsAsync(world.run(switchOver()))
  t.deepEqual(labelled(), ['h1'])
  await world.run(switchOver({ skip: ['proxy'] }))
  t.deepEqual(labelled(), [])
})

test('a port that does not answer fails the switch', async (t) => {
  const world = await after([prepare()])
  const closed: Command = (modules) => {
    const probeTcp = async (address: string, port: number): Promise<boolean> =>
      world.hosts[0].dockerRuns && modules.local.probeTcp(address, port)
    return switchSwarm({ ...modules, local: { ...modules.local, probeTcp } }, OPTIONS)
  }
  await t.throwsAsync(world.run(closed), { message: /service proxy: port 80 of 192.0.2.1 does not answer/ })
})

test('a switch is not continued after somebody has started the services in Docker again', async (t) => {
  const world = await after([prepare()])
  world.shoal.failing.add('proxy')
  await t.throwsAsync(world.run(switchOver()))
  for (const host of world.hosts) Object.assign(host, { isMasked: false, dockerRuns: true })
  for (const node of world.docker.nodes) node.Spec = { ...node.Spec, Availability: 'active' }
  await t.throwsAsync(world.run(switchOver()), { message: /Docker was started again on h1, h2, h3/ })
  await t.throwsAsync(world.run(revert('copy')), { message: /dockerd runs on h1, so its volumes cannot be replaced/ })
})

test("revert needs a choice and the right key, and --use-old-volumes keeps Shoal's data", async (t) => {
  const world = await after([prepare(), switchOver()], new FakeWorld(true))
  const atSwitch = [...world.hosts[1].volumes.docker.get('data')!]
  world.changes.length = 0
  await t.throwsAsync(world.run(revert(null)), { message: /use --copy-volumes .* or --use-old-volumes/ })
  world.typedKey = 'other'
  await t.throwsAsync(world.run(revert('old')), { message: /unlock key is wrong/ })
  t.deepEqual(world.changes, [])
  world.typedKey = UNLOCK_KEY
  await world.run(revert('old'), 1)
  await t.throwsAsync(world.run(revert('copy')), { message: /has begun with --use-old-volumes/ })
  await world.run(revert(null))
  const inShoal = world.hosts[1].volumes.shoal.get('data')!
  t.true(inShoal.length > atSwitch.length)
  t.deepEqual(world.rows(world.docker), [...atSwitch, ...world.acknowledged.slice(inShoal.length)])
})

test("revert waits until Docker's nodes have found each other, and fails if they do not", async (t) => {
  const late = await after([prepare(), switchOver()])
  late.docker.inspectionsWithoutPeers = 30
  await late.run(revert('copy'))
  t.true(late.docker.inspectionsWithoutPeers < 0)

  const never = await after([prepare(), switchOver()])
  never.docker.inspectionsWithoutPeers = Number.POSITIVE_INFINITY
  await t.throwsAsync(never.run(revert('copy')), { message: /has found 1 of \d nodes on network back.*port 7946/s })
})

test('revert lists changes since the switch, and refuses a moved volume or a new node', async (t) => {
  const world = await after([prepare(), switchOver()])
  const { shoal, hosts } = world
  shoal.secrets.push(shoal.store({ Name: 'later' }))
  shoal.services[0]!.Spec = { ...shoal.services[0]!.Spec, Labels: { a: 'b' } }
  shoal.homes.set('data', hosts[2].nodeIds.shoal)
  await t.throwsAsync(world.run(revert('copy')), { message: /run "shoal volume move data h2" first/ })
  t.deepEqual(world.output.slice(-2), [
    'secret later was created after the switch; Docker does not get that change',
    'service db was changed after the switch; Docker does not get that change',
  ])
  shoal.join(new FakeHost('h4'), 'worker')
  await t.throwsAsync(world.run(revert('old')), { message: /^h4 joined after the switch/ })
  t.is(shoal.running('db').length, 1)
})

test('replicas that shared a home return to their own copies, with a warning', async (t) => {
  const world = new FakeWorld()
  const Mounts = [volumeMount('uploads', { VolumeOptions: { Labels: { 'shoal.home': 'one' } } })]
  world.deploy('web', { Mounts }, [0, 2], { Mode: { Replicated: { Replicas: 2 } } })
  world.hosts[2].volumes.docker.set('uploads', [1])
  await after([prepare(), switchOver()], world)
  t.is(hostsOf(world, 'shoal', 'web'), 'h3,h3')
  await world.run(revert('copy'))
  t.is(hostsOf(world, 'docker', 'web'), 'h1,h3')
  t.true(world.output.includes('volume uploads is copied on h3; tasks on h1 return to their own old copy'))
})

test('revert fails if Docker has started a task away from its volume', async (t) => {
  const world = await after([prepare(), switchOver()])
  const db = world.docker.services[0]!
  db.Spec = { ...db.Spec, TaskTemplate: { ...db.Spec.TaskTemplate, Placement: {} } }
  await t.throwsAsync(world.run(revert('copy')), { message: /^service db: task 1 runs on h[13], and not on h2\n/ })
})

test("revert keeps Shoal's cluster if a dockerd could not start again", async (t) => {
  const world = await after([prepare(), switchOver()])
  world.hosts[2].hasDocker = false
  world.changes.length = 0
  await t.throwsAsync(world.run(revert('copy')), {
    message: 'h3: /lib/systemd/system/docker.service is missing\nNothing was changed.',
  })
  t.deepEqual(world.changes, [])
})

test('revert refuses while Shoal runs a container that Docker has too', async (t) => {
  const world = new FakeWorld()
  const { containers } = world.hosts[1]
  containers.docker.push('wiki')
  await after([prepare(), switchOver()], world)
  containers.shoal.push('other', 'wiki')
  world.changes.length = 0
  await t.throwsAsync(world.run(revert('copy')), { message: /^h2: .*"shoal stop wiki" there\nNothing was changed/ })
  t.deepEqual(world.changes, [])
  containers.shoal.pop()
  await world.run(revert('copy'))
  assertRunsIn(t, world, 'docker')
})

test("revert works without a quorum of Shoal's managers", async (t) => {
  const world = await after([prepare(), switchOver()])
  world.shoal.hasQuorum = false
  await world.run(revert('copy'))
  assertRunsIn(t, world, 'docker')
})

test("after a revert, a second migration takes Docker's present data", async (t) => {
  const world = await after([prepare(), switchOver(), revert('copy'), prepare(), switchOver()])
  assertRunsIn(t, world, 'shoal')
})

test('revert after prepare, killed after any change and repeated, only removes the cluster', async (t) => {
  for (let changes = 1, hasFinished = false; !hasFinished; changes++) {
    const world = await after([prepare()])
    hasFinished = await world.run(revert(null), changes)
    await world.run(revert(null))
    t.deepEqual(
      world.hosts.map((host) => host.nodeIds.shoal),
      ['', '', ''],
    )
    t.false(world.changes.some((change) => change.includes('docker')))
    await t.throwsAsync(world.run(switchOver()), { message: /not prepared/ })
  }
})
