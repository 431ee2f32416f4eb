// What each kind of grant covers, and the limits of grants (docs/reference/deployers.md, "Grants" and "Rules").
import test, { type ExecutionContext } from 'ava'
import { BackupTarget, NetworkSpec, UpdateGrantsRequest } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { rootGrantWarning } from '../../../src/common/rules/root-grants.js'
import { stackImagePrefix, stackOfImage } from '../../../src/common/rules/stack-image.js'
import { updateGrants } from '../../../src/manager/stack-policy/grants.js'
import { authorizeObject, authorizeSpec } from '../../../src/manager/stack-policy/index.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { allow, deployerOf, type Parts, specOf } from './teams.js'

async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = await startCluster(1)
  t.teardown(() => c.stop())
  return c
}

const create = (c: TestCluster, parts: Parts) => () =>
  authorizeSpec(c.store.view(), deployerOf('shop'), { kind: 'service', spec: specOf('shop_web', parts) })
const mount = (fields: object): Parts => ({ container: { Mounts: [{ Target: '/m', ...fields }] } })
const sysctl = (name: string): Parts => ({ container: { Sysctls: { [name]: '1' } } })
const localVolume = (type: string): Parts =>
  mount({ Type: 'volume', Source: 'shop_v', VolumeOptions: { DriverConfig: { Options: { type, device: '//a/b' } } } })
const bind = (Source: string, ReadOnly = true): Parts => mount({ Type: 'bind', Source, ReadOnly })
const compose = (Compose: object): Parts => ({ container: { HostConfig: { Compose } } })
const logDriver = (Name: string, Options: object): Parts => ({ task: { LogDriver: { Name, Options } } })
const plugin = (Name: string): Parts =>
  mount({ Type: 'volume', Source: 'shop_v', VolumeOptions: { DriverConfig: { Name, Options: { any: '1' } } } })

/** A grant, a setting that it allows, and similar ones that it does not. */
const CASES: readonly [kind: string, value: string, allowed: Parts, ...refused: Parts[]][] = [
  ['sysctl', 'net.ipv4.*', sysctl('net.ipv4.conf.all.forwarding'), sysctl('net.core.somaxconn')],
  ['sysctl', 'kernel.shmmax', sysctl('kernel.shmmax'), sysctl('kernel.shmall')],
  ['volume-driver', 'local:cifs', localVolume('cifs'), localVolume('nfs'), localVolume('ext4')],
  ['volume-driver', 'local:nfs4', localVolume('nfs4'), localVolume('tmpfs')],
  ['volume-driver', 'local:tmpfs', localVolume('tmpfs'), localVolume('nfs4')],
  ['volume-driver', 'local', localVolume('nfs'), plugin('nas')],
  ['volume-driver', 'nas', plugin('nas'), plugin('other'), localVolume('nfs')],
  [
    'log-driver',
    'syslog',
    logDriver('syslog', { 'syslog-facility': 'daemon' }),
    logDriver('syslog', { 'syslog-tls-key': '/srv/key.pem' }),
    logDriver('gelf', {}),
  ],
  ['bind', '/srv/a:ro', bind('/srv/a'), bind('/srv/a', false), bind('/srv/a/below'), bind('/srv/{{.Node.ID}}')],
]

test('a grant allows its setting, and no similar one', async (t) => {
  for (const [kind, value, allowed, ...refused] of CASES) {
    const c = await setUp(t)
    t.throws(create(c, allowed), { code: 'forbiddenSetting' }, value)
    await allow(c, 'shop', kind, value)
    t.notThrows(create(c, allowed), value)
    for (const parts of refused) t.throws(create(c, parts), { code: 'forbiddenSetting' }, JSON.stringify(parts))
  }
})

test('a tmpfs may not have suid, and an endpoint may have the name of its interface', async (t) => {
  const c = await setUp(t)
  t.throws(create(c, mount({ Type: 'tmpfs', TmpfsOptions: { Options: [['suid']] } })), { code: 'forbiddenSetting' })
  const DriverOpts = { 'com.docker.network.endpoint.ifname': 'eth9' }
  t.notThrows(create(c, { task: { Networks: [{ Target: 'bridge', DriverOpts }] } }))
})

test('a refusal lists up to 50 settings', async (t) => {
  const Sysctls = Object.fromEntries(Array.from({ length: 60 }, (_, i) => [`net.x.y${i}`, '1']))
  const { message } = t.throws(create(await setUp(t), { container: { Sysctls } }))
  t.is(message.match(/is not granted/g)!.length, 50)
})

test("a stack has at most 1,000 grants, and none of ALL or of a stack's image", async (t) => {
  const c = await setUp(t)
  await t.throwsAsync(allow(c, 'shop', 'cap-add', 'ALL'), { code: 'badGrant' })
  await t.throwsAsync(allow(c, 'shop', 'image', 'stack.shoal/bank/web'), { code: 'badGrant' })
  const add = Array.from({ length: 1000 }, (_, i) => ({ kind: 'port', value: String(i + 1) }))
  await c.store.update((tx) => updateGrants(tx, UpdateGrantsRequest.create({ stack: 'shop', add })))
  await t.throwsAsync(allow(c, 'shop', 'port', '8080'), { message: /at most 1000 grants/ })
})

test('each grant that the reference lists as root has a warning', (t) => {
  const capabilities = 'SYS_ADMIN SYS_MODULE SYS_RAWIO SYS_BOOT DAC_READ_SEARCH BPF MAC_ADMIN MAC_OVERRIDE'.split(' ')
  for (const name of capabilities) t.not(rootGrantWarning('cap-add', name), '', name)
  for (const path of ['/root:ro', '/var/lib/shoal:ro', '/usr/bin', '/proc/sys', '/sys', '/dev'])
    t.not(rootGrantWarning('bind', path), '', path)
})

test("a stack's name that an image's name cannot have is written in hexadecimal", (t) => {
  t.is(stackImagePrefix('Shop'), 'stack.shoal/hex.53686f70')
  for (const stack of ['shop', 'Shop', 'my_-app']) t.is(stackOfImage(`${stackImagePrefix(stack)}/web`), stack)
})

test('the options that only Compose has are refused as the reference lists them', async (t) => {
  const c = await setUp(t)
  const refused = {
    PostStart: [{ Command: ['true'], Privileged: true }],
    InitialHostname: 'db',
    NetworkService: 'shop_db',
    PidService: 'shop_db',
    IpcService: 'shop_db',
    CgroupnsMode: 'host',
    UsernsMode: 'host',
    UTSMode: 'host',
    Runtime: 'other',
    Annotations: { a: 'b' },
    CpuShares: 1025,
    CpuPeriod: 100_000,
    CpuQuota: 50_000,
    BlkioWeight: 100,
    OomKillDisable: true,
  }
  for (const [field, value] of Object.entries(refused))
    t.throws(create(c, compose({ [field]: value })), { message: new RegExp(`Compose\\.${field}.*: `) }, field)
  t.notThrows(create(c, compose({ CpuShares: 1024, CpusetCpus: '0', PostStart: [{ Command: ['true'] }] })))
})

test('reserved GPUs, ulimits except nice, and the local log drivers need no grant', async (t) => {
  const c = await setUp(t)
  const ulimit = (Name: string): Parts => ({ container: { Ulimits: [{ Name, Soft: -1, Hard: -1 }] } })
  const GenericResources = [{ DiscreteResourceSpec: { Kind: 'gpu', Value: 1 } }]
  const allowed = [
    { task: { Resources: { Reservations: { GenericResources } } } },
    { task: { Networks: [{ Target: 'none' }] } },
    ulimit('memlock'),
    logDriver('local', { 'max-file': '2' }),
    logDriver('none', {}),
  ]
  for (const parts of allowed) t.notThrows(create(c, parts), JSON.stringify(parts))
  t.throws(create(c, ulimit('nice')), { code: 'forbiddenSetting' })
})

test('a new network may be encrypted and have an MTU, but no other IPAM driver', async (t) => {
  const c = await setUp(t)
  const createNetwork = (driver: string) => () => {
    const spec = NetworkSpec.create({
      annotations: { name: 'shop_net', labels: { [STACK_LABEL]: 'shop' } },
      driverConfig: { name: 'overlay', options: { encrypted: '', 'com.docker.network.driver.mtu': '1400' } },
      ipam: { driver: { name: driver, options: {} }, configs: [] },
    })
    authorizeSpec(c.store.view(), deployerOf('shop'), { kind: 'network', spec })
  }
  t.notThrows(createNetwork('default'))
  t.throws(createNetwork('other'), { message: /IPAM.Driver/ })
})

test('a granted secret or config cannot be changed', async (t) => {
  const c = await setUp(t)
  const spec = { annotations: { name: 'common', labels: {} } }
  for (const kind of ['secret', 'config'] as const) {
    await allow(c, 'shop', kind, 'common')
    t.throws(() => authorizeObject(c.store.view(), deployerOf('shop'), { kind, spec }), { code: 'otherStack' })
  }
})

test('the backup target "default" stands for the target of volumes that name none', async (t) => {
  const c = await setUp(t)
  await c.store.update((tx) => tx.create('backupTarget', BackupTarget.create({ id: 'main' })))
  await allow(c, 'shop', 'backup-target', 'default')
  const backedUp = (more: object): Parts =>
    mount({ Type: 'volume', Source: 'shop_v', VolumeOptions: { Labels: { 'shoal.backup': '@daily', ...more } } })
  t.notThrows(create(c, backedUp({})))
  t.notThrows(create(c, backedUp({ 'shoal.backup.target': 'main' })))
  t.throws(create(c, backedUp({ 'shoal.backup.target': 'other' })), { message: /--backup-target other$/ })
})
