import test from 'ava'
import type {
  ContainerSource,
  ImageSource,
  Inventory,
  NetworkSource,
  VolumeSource,
} from '../../src/migrate/contract.js'
import { lockHolders } from '../../src/migrate/docker/processes.js'
import { makePlan, overlaps } from '../../src/migrate/plan.js'
import type { PlanOptions, ShoalState, Step } from '../../src/migrate/step.js'

const id = (n: number): string => String(n).repeat(64).slice(0, 64)

const image = (n: number, o: Partial<ImageSource> = {}): ImageSource => ({
  id: `sha256:${id(n)}`,
  tags: [`image${n}:1`],
  digests: [],
  parent: null,
  layers: [{ chainId: `sha256:${id(n)}`, sizeBytes: 10, blob: null }],
  known: [],
  archive: async () => ({ bytes: 0, tar: (async function* () {})() }),
  ...o,
})
const volume = (name: string, o: Partial<VolumeSource> = {}): VolumeSource => ({
  name,
  driver: 'local',
  labels: null,
  options: null,
  isAnonymous: false,
  createdMs: 1,
  data: `/d/${name}`,
  note: null,
  ...o,
})
const network = (
  name: string,
  subnet: string,
  isAutomatic: boolean,
  o: Partial<NetworkSource> = {},
): NetworkSource => ({
  id: id(name.length),
  name,
  driver: 'bridge',
  internal: false,
  attachable: false,
  ipv6: false,
  configOnly: false,
  configFrom: '',
  options: {},
  labels: {},
  ipam: { driver: 'default', options: {}, pools: [{ subnet, range: '', gateway: '', reserved: {}, isAutomatic }] },
  ...o,
})
const container = (n: number, o: Partial<ContainerSource> = {}): ContainerSource => ({
  id: id(n),
  name: `c${n}`,
  image: `sha256:${id(1)}`,
  createdMs: n,
  config: {},
  hostConfig: {},
  endpoints: {},
  mounts: [],
  state: {
    exitCode: 0,
    oomKilled: false,
    error: '',
    startedMs: 0,
    finishedMs: 0,
    restartCount: 0,
    hasBeenStartedBefore: false,
    hasBeenManuallyStopped: false,
  },
  startsWithEngine: false,
  layer: '/l',
  logs: [],
  note: null,
  ...o,
})
const mounted = (name: string) => ({
  type: 'volume' as const,
  name,
  source: '',
  destination: '/x',
  mode: '',
  rw: true,
  isAnonymous: false,
})

const all = (o: Partial<Inventory>): Inventory => ({
  engine: 'docker x',
  images: [],
  volumes: [],
  networks: [],
  containers: [],
  left: [],
  ...o,
})
const empty: ShoalState = {
  images: new Map(),
  layers: new Set(),
  volumes: new Map(),
  networks: [],
  containers: new Map(),
  volumeDrivers: ['local'],
  networkDrivers: ['bridge'],
}
const plan = (inventory: Partial<Inventory>, state: Partial<ShoalState> = {}, o: Partial<PlanOptions> = {}): Step[] =>
  makePlan(all(inventory), { ...empty, ...state }, { only: [], names: [], rename: false, refusals: new Map(), ...o })
const said = (steps: readonly Step[]): string[] =>
  steps.map((s) => `${s.name} ${s.action}${s.note ? `: ${s.note}` : ''}`)

test('parents come before what was made of them, and layers that are shared are counted once', (t) => {
  const layer = (n: number) => ({ chainId: `sha256:${id(n)}`, sizeBytes: n, blob: null })
  const steps = plan({
    images: [
      image(3, { parent: `sha256:${id(2)}`, layers: [layer(1), layer(2), layer(3)] }),
      image(1, { layers: [layer(1)] }),
      image(2, { parent: `sha256:${id(1)}`, layers: [layer(1), layer(2)] }),
    ],
  })
  t.deepEqual(
    steps.map((s) => [s.name, s.kind === 'images' && s.bytes]),
    [
      ['image1:1', 1],
      ['image2:1', 2],
      ['image3:1', 3],
    ],
  )
})

test("a tag that is another image's stays so, and can be another one", (t) => {
  const state = { images: new Map([[`sha256:${id(9)}`, { names: ['image1:1'] }]]) }
  const [kept] = plan({ images: [image(1, { tags: ['image1:1', 'b:2'] })] }, state)
  t.true(kept!.kind === 'images' && kept.action === 'take' && kept.image.tags.join() === 'b:2')
  t.regex(kept!.note!, /without the name image1:1, which another image has here/)
  const [moved] = plan({ images: [image(1)] }, state, { rename: true })
  t.true(moved!.kind === 'images' && moved.image.tags.join() === 'image1:1-docker')
  state.images.set(`sha256:${id(1)}`, { names: ['image1:1-docker'] })
  t.deepEqual(said(plan({ images: [image(1)] }, state, { rename: true })), ['image1:1 there: as image1:1-docker'])
})

test('volumes are known again by the engine that they came from; others of their names stand in the way', (t) => {
  const of = (engine: string | null) => ({ driver: 'local', engine })
  const inventory = { volumes: [volume('a'), volume('b'), volume('c', { driver: 'nfs' })] }
  const volumes = new Map([
    ['a', of('docker x')],
    ['b', of(null)],
  ])
  t.deepEqual(said(plan(inventory, { volumes })), [
    'a there',
    'b left: another volume is called b here: remove or rename that one, or use --rename',
    'c left: there is no volume driver "nfs": install its plugin first, then run this again',
  ])
  t.deepEqual(said(plan(inventory, { volumes }, { rename: true })).slice(0, 2), ['a there', 'b take: as b-docker'])
  volumes.set('b-docker', of('docker x'))
  t.deepEqual(said(plan(inventory, { volumes })).slice(0, 2), ['a there', 'b there: as b-docker'])
})

test('a subnet that is taken is exchanged where docker had chosen it, and refused where the user had', (t) => {
  const networks = [{ id: id(9), name: 'here', subnets: ['172.18.0.0/16', 'fd00::/64'] }]
  const steps = plan(
    {
      networks: [
        network('x', '172.18.0.0/16', true),
        network('yy', '172.0.0.0/8', false),
        network('zzz', '10.0.0.0/8', false),
      ],
    },
    { networks },
  )
  t.deepEqual(said(steps), [
    'x take: with another subnet: 172.18.0.0/16 overlaps that of network here',
    'yy left: its subnet 172.0.0.0/8 overlaps that of network here: remove that network first',
    'zzz take',
  ])
  t.deepEqual(steps[0]!.kind === 'networks' && steps[0]!.network.ipam.pools, [])
  t.false(overlaps('10.1.0.0/16', '10.2.0.0/16'))
  t.false(overlaps('0.0.0.0/0', '::/0'))
  t.true(overlaps('fd00::/48', 'fd00:0:0:1::/64'))
  t.deepEqual(said(plan({ networks: [network('x', '10.0.0.0/8', false, { driver: 'ipvlan' })] })), [
    'x left: there is no network driver "ipvlan": install its plugin first',
  ])
})

test('a container comes after what it needs, and is left with it', (t) => {
  const inventory = {
    images: [image(1)],
    volumes: [volume('v'), volume('gone', { driver: 'nfs' })],
    networks: [network('net', '10.0.0.0/8', false)],
    containers: [
      container(1, { hostConfig: { Links: ['/c3:x'] } }),
      container(2, { mounts: [mounted('gone')] }),
      container(3, { mounts: [mounted('v')], endpoints: { net: {}, bridge: {} } }),
      container(4, { hostConfig: { NetworkMode: `container:${id(2)}` } }),
      container(5, { image: `sha256:${id(7)}`, config: { Image: 'lost' } }),
      container(6, { endpoints: { other: {} } }),
    ],
  }
  const steps = plan(inventory, {}, { refusals: new Map([[id(6), 'no such driver']]) }).filter(
    (s) => s.kind === 'containers',
  )
  t.deepEqual(said(steps), [
    'c3 take',
    'c1 take',
    'c2 left: its volume gone is left',
    'c4 left: its container c2 is left',
    'c5 left: its image lost is not here',
    'c6 left: no such driver',
  ])
  t.deepEqual(steps[0]!.needs, [`images sha256:${id(1)}`, 'volumes v', 'networks net'])
  const only = plan(inventory, {}, { only: ['containers'], names: ['c3'] })
  t.deepEqual(said(only), ['c3 left: its image 111111111111 is not here'])
})

test('what is renamed is called so in the containers that have it', (t) => {
  const c = container(1, {
    hostConfig: {
      NetworkMode: 'net',
      Binds: ['v:/x:ro', '/v:/y'],
      Mounts: [{ Type: 'volume', Source: 'v' }],
      Links: ['c2:two'],
    },
    endpoints: { net: { Aliases: ['a'] } },
    mounts: [mounted('v')],
  })
  const steps = plan(
    {
      images: [image(1)],
      volumes: [volume('v')],
      networks: [network('net', '10.0.0.0/8', false)],
      containers: [c, container(2)],
    },
    {
      volumes: new Map([['v', { driver: 'local', engine: null }]]),
      networks: [{ id: id(9), name: 'net', subnets: [] }],
      containers: new Map([
        [id(8), 'c1'],
        [id(9), 'c2'],
      ]),
    },
    { rename: true },
  )
  const made = steps.flatMap((s) => (s.kind === 'containers' && s.name === 'c1' ? [s.container] : []))[0]!
  t.is(made.name, 'c1-docker')
  t.deepEqual(made.hostConfig, {
    NetworkMode: 'net-docker',
    Binds: ['v-docker:/x:ro', '/v:/y'],
    Mounts: [{ Type: 'volume', Source: 'v-docker' }],
    Links: ['c2-docker:two'],
  })
  t.deepEqual(made.endpoints, { 'net-docker': { Aliases: ['a'] } })
  t.is(made.mounts[0]!.name, 'v-docker')
})

test('names choose objects with what they need; one that nothing has is refused', (t) => {
  const inventory = {
    images: [image(1), image(2)],
    volumes: [volume('v'), volume('w')],
    networks: [network('net', '10.0.0.0/8', false)],
    containers: [container(1, { mounts: [mounted('v')], hostConfig: { Links: ['c2:x'] } }), container(2), container(3)],
    left: [{ kind: 'containers' as const, name: 'broken', reason: 'it is damaged' }],
  }
  t.deepEqual(
    plan(inventory, {}, { names: ['c1', 'net'] }).map((s) => s.name),
    ['image1:1', 'net', 'v', 'c2', 'c1'],
  )
  t.deepEqual(
    plan(inventory, {}, { names: ['image2:1', 'w'] }).map((s) => s.name),
    ['image2:1', 'w'],
  )
  t.throws(() => plan(inventory, {}, { names: ['c9'] }), { message: 'docker has nothing called c9' })
  t.throws(() => plan(inventory, {}, { names: ['broken'] }), { message: 'broken cannot be taken over: it is damaged' })
})

test("who holds a lock is read from the kernel's list", (t) => {
  const locks = `1: FLOCK  ADVISORY  WRITE 922 fe:00:2146706 0 EOF
2: POSIX  ADVISORY  WRITE 5 fe:00:77 0 EOF
3: FLOCK  ADVISORY  WRITE 26774 fe:00:77 0 EOF
3: -> FLOCK  ADVISORY  WRITE 8 fe:00:77 0 EOF
`
  t.deepEqual(lockHolders(locks, 77), [26774])
  t.deepEqual(lockHolders(locks, 1), [])
})

test('a container gets the volumes that a switch has imported, but not those that a revert has left', (t) => {
  const options = { type: 'nfs', device: ':/media' }
  const inventory = { volumes: [volume('uploads'), volume('media', { options, data: null })] }
  const volumes: ShoalState['volumes'] = new Map([
    ['uploads', { driver: 'local', engine: 'docker swarm one' }],
    ['media', { driver: 'local', engine: null, options }],
  ])
  t.deepEqual(said(plan(inventory, { volumes }, { isSwitched: true, rename: true })), ['uploads there', 'media there'])
  t.is(plan(inventory, { volumes })[0]!.action, 'left')
})
