// What each kind of grant covers, and the limits of grants (docs/reference/deployers.md, "Grants" and "Rules").
import test, { type ExecutionContext } from 'ava'
import { UpdateGrantsRequest } from '#proto'
import { rootGrantWarning } from '../../../src/common/rules/root-grants.js'
import { stackImagePrefix, stackOfImage } from '../../../src/common/rules/stack-image.js'
import { updateGrants } from '../../../src/manager/stack-policy/grants.js'
import { authorizeSpec } from '../../../src/manager/stack-policy/index.js'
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

/** A grant, a setting that it allows, and similar ones that it does not. */
const CASES: readonly [kind: string, value: string, allowed: Parts, ...refused: Parts[]][] = [
  ['sysctl', 'net.ipv4.*', sysctl('net.ipv4.conf.all.forwarding'), sysctl('net.core.somaxconn')],
  ['sysctl', 'kernel.shmmax', sysctl('kernel.shmmax'), sysctl('kernel.shmall')],
  ['volume-driver', 'local:cifs', localVolume('cifs'), localVolume('nfs'), localVolume('ext4')],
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
