// Which images a deployer's services, routes and builds may name.
import test, { type ExecutionContext } from 'ava'
import protobuf from 'protobufjs'
import { Annotations, Caller, ImageTag, Secret, SecretSpec, UserRole } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { authorizeImage, checkImage } from '../../../src/manager/stack-policy/images.js'
import { SERVICE } from '../../../src/manager/stack-policy/service-fields.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { allow, type Parts, put, serviceNamed, specOf } from './teams.js'

const digest = (digit: string): string => `sha256:${digit.repeat(64)}`
const [BUILT, LOADED] = [digest('1'), digest('2')]

const tag = (c: TestCluster, fields: Partial<ImageTag>): Promise<unknown> =>
  c.store.update((tx) => tx.create('imageTag', ImageTag.create(fields)))

async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = await startCluster(1)
  t.teardown(() => c.stop())
  await put(c, specOf('bank_web', { replicas: 0 }))
  await tag(c, { id: 'docker.io/library/bank-web:latest', digest: BUILT, project: 'bank' })
  await tag(c, { id: 'stack.shoal/bank/api:latest', digest: LOADED })
  await tag(c, { id: 'docker.io/library/tools:latest', digest: digest('3'), project: 'no-stack' })
  return c
}

/** Each field of a service that names an image. */
const FIELDS: Readonly<Record<string, (image: string) => Parts>> = {
  container: (Image) => ({ container: { Image } }),
  mount: (Source) => ({ container: { Mounts: [{ Type: 'image', Source, Target: '/m' }] } }),
  hook: (Image) => ({ container: { HostConfig: { Compose: { PreStart: [{ Image, Command: ['true'] }] } } } }),
}
const IDS = ['e', '17', 'abc123def456', 'a'.repeat(64), 'sha256:e', digest('a')]
const FOREIGN = [
  ...['bank-web', 'library/bank-web:latest', 'index.docker.io/library/bank-web', 'stack.shoal/bank/api'],
  ...['stack.shoal/hex.62616e6b/api', `bank-web:other@${BUILT}`, `nginx@${BUILT}`],
  ...[`stack.shoal/shop/web@${BUILT}`, `stack.shoal/shop/web@${LOADED}`],
]
const ALLOWED = ['postgres:17', 'db:latest', 'tools', 'stack.shoal/shop/web', `postgres:17@${LOADED}`]

test("no field of a service names an image by an ID, or another stack's by its name or digest", async (t) => {
  const c = await setUp(t)
  for (const [field, parts] of Object.entries(FIELDS)) {
    const create = (image: string) => put(c, specOf('shop_web', { ...parts(image), replicas: 0 }))
    for (const image of IDS) await t.throwsAsync(create(image), { message: /image ID/ }, `${field} ${image}`)
    for (const image of FOREIGN)
      await t.throwsAsync(
        create(image),
        { message: /stack (bank|shop)|another stack/, code: 'forbiddenSetting' },
        `${field} ${image}`,
      )
    for (const image of ALLOWED) await t.notThrowsAsync(create(image), `${field} ${image}`)
  }
  await t.throwsAsync(put(c, specOf('shop_db', FIELDS.container!('db'))), { message: /write db:latest/ })
})

test('every field of a service that is named after an image has the check, or is refused', (t) => {
  const root = new protobuf.Root().loadSync('proto/objects.proto').resolveAll() as protobuf.Root
  type Rule = 'allowed' | { check?: unknown; fields?: Record<string, Rule> }
  const imageFields = (type: protobuf.Type, rules: Record<string, Rule>): [string, Rule][] =>
    type.fieldsArray.flatMap(({ name, resolvedType }): [string, Rule][] => {
      const rule = rules[name]!
      if (rule !== 'allowed' && rule.fields) return imageFields(resolvedType as protobuf.Type, rule.fields)
      return /image/i.test(name) && name !== 'imageSubpath' ? [[`${type.name}.${name}`, rule]] : []
    })
  const found = imageFields(root.lookupType('ServiceSpec'), SERVICE as Record<string, Rule>)
  t.true(found.length >= 4)
  for (const [field, rule] of found) t.is(rule !== 'allowed' && rule.check, checkImage, field)
})

test('a grant, an equal image of its own and an earlier use each allow a digest', async (t) => {
  const c = await setUp(t)
  const run = (stack: string, image: string, byAdmin = false) =>
    put(c, specOf(`${stack}_web`, { container: { Image: image }, replicas: 0 }), ...(byAdmin ? [null] : []))
  await allow(c, 'shop', 'image', 'bank-web')
  await t.notThrowsAsync(run('shop', `bank-web:latest@${BUILT}`))
  await run('wiki', `stack.shoal/wiki/api:1@${LOADED}`, true)
  await t.notThrowsAsync(run('wiki', `stack.shoal/wiki/api:2@${LOADED}`))
  await tag(c, { id: 'stack.shoal/blog/api:latest', digest: LOADED })
  await t.notThrowsAsync(run('blog', `stack.shoal/blog/api@${LOADED}`))
})

test('routes and builds have the rules of services, and also know what their host has built', async (t) => {
  const c = await setUp(t)
  const read =
    (reference: string, builtFor?: string, reader: Caller | null = null) =>
    () =>
      authorizeImage(c.store.view(), { stack: 'shop', reference, builtFor }, reader)
  for (const image of [...IDS, ...FOREIGN]) t.throws(read(image), { code: 'otherStack' }, image)
  for (const image of ALLOWED) t.notThrows(read(image), image)
  t.throws(read('new', 'bank'), { message: /stack allow shop --image docker.io\/library\/new:latest/ })
  for (const project of ['shop', 'no-stack']) t.notThrows(read('new', project))
  const ofBoth = Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['shop', 'bank'] })
  t.notThrows(read('bank-web', undefined, ofBoth))
  t.throws(read('e', undefined, ofBoth))
  await put(c, specOf('shop_web', { container: { Image: 'bank-web' }, replicas: 0 }), null)
  t.notThrows(read('bank-web'))
})

test("the beginning of an ID gives a service no other stack's network or secret", async (t) => {
  const c = await setUp(t)
  const annotations = (name: string) => Annotations.create({ name, labels: { [STACK_LABEL]: name.split('_')[0]! } })
  const network = await c.addNetwork('', { annotations: annotations('bank_net') })
  await c.store.update((tx) => {
    for (const [id, name] of [
      ['zsecret', 'bank_key'],
      ['ysecret', 'shop_key'],
    ] as const)
      tx.create('secret', Secret.create({ id, spec: SecretSpec.create({ annotations: annotations(name) }) }))
  })
  for (const Target of [network, network.slice(0, -1)])
    await t.throwsAsync(put(c, specOf('shop_web', { task: { Networks: [{ Target }] } })), {
      message: /has no network bank_net/,
    })
  for (const SecretID of ['zsecret', 'z'])
    for (const SecretName of ['shop_key', 'z']) {
      const Secrets = [{ SecretID, SecretName, File: { Name: 'key', UID: '0', GID: '0', Mode: 0o444 } }]
      await t.throwsAsync(put(c, specOf('shop_web', { container: { Secrets } })), { message: /secret/ })
    }
  t.is(serviceNamed(c, 'shop_web'), null as never)
})

test("a template cannot name a mount's image, since the node would expand it after the check", async (t) => {
  const spec = specOf('shop_web', { ...FIELDS.mount!('{{.Service.Labels.image}}'), labels: { image: 'bank-web' } })
  await t.throwsAsync(put(await setUp(t), spec), { message: /not a valid repository/ })
})

test("a service keeps an ID or another stack's build that it has, but no image named after another stack", async (t) => {
  const c = await setUp(t)
  const service = (name: string, Image: string, release: string) =>
    specOf(name, { container: { Image }, labels: { release }, replicas: 0 })
  const images = { shop_id: 'e', shop_built: 'bank-web', shop_named: 'stack.shoal/bank/api' }
  for (const [name, image] of Object.entries(images)) await put(c, service(name, image, '1'), null)
  await t.notThrowsAsync(put(c, service('shop_id', images.shop_id, '2')))
  await t.notThrowsAsync(put(c, service('shop_built', images.shop_built, '2')))
  await t.throwsAsync(put(c, service('shop_named', images.shop_named, '2')), { message: /belongs to stack bank/ })
})
