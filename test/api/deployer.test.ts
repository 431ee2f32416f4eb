// A deployer's requests and commands, through a follower.
import test, { type ExecutionContext } from 'ava'
import { Caller, ObjectKind, RemoveRequest, UpdateRequest, UserRole } from '#proto'
import { FEATURES } from '../../src/common/rules/features.js'
import { FakeAgent, isReady } from '../manager/lab.js'
import { DOCKERS } from '../support/docker-clients.js'
import type { Result } from '../support/run.js'
import { until } from '../support/until.js'
import { message } from './serve.js'
import { inStack, type Json, serviceBody, Team } from './team.js'

const WORDPRESS = 'test/data/wordpress/stack.yaml'
const WORDPRESS_GRANTS = [
  ...['blog.example.com', 'www.blog.example.com', '*.internal'].flatMap((name) => ['--domain', name]),
  ...['--backup-target', 'default'],
]
const DEPLOY = ['stack', 'deploy', '--detach', '--resolve-image', 'never']
const SOCKET = { Mounts: [{ Type: 'bind', Source: '/run/shoal/shoal.sock', Target: '/s' }] }

let team: Team
let worker: FakeAgent
test.before(async () => {
  team = await Team.create(2)
  const { lab, at } = team
  const token = (await lab.cluster()).rootCa!.workerToken
  const identity = await lab.ca.join({ remote: at.address, token, availability: 0 })
  worker = new FakeAgent(identity, at.address, { features: [...FEATURES] })
  lab.agents.push(worker)
  await isReady(at, worker.nodeId)
})
test.after.always(() => team?.close())

const succeeds = (t: ExecutionContext, { status, stderr }: Result): boolean => t.is(status, 0, stderr)

const names = async (): Promise<string[]> => {
  const lists = ['services', 'secrets', 'configs', 'networks'].map((k) => team.must<Json[]>('local', 'GET', `/${k}`))
  return (await Promise.all(lists)).flat().map((o) => String(o.Name ?? (o.Spec as Json).Name))
}

test.serial(
  'a deploy lists all forbidden settings before it changes anything, and its command allows them',
  async (t) => {
    t.timeout(240_000)
    const before = await names()
    const refused = await team.shoal('writer', [...DEPLOY, '-c', WORDPRESS, 'blog'])
    t.is(refused.status, 1)
    t.regex(refused.stderr, /service blog_wp: Labels\["shoal.domain"\]: domain blog.example.com is not granted\n/)
    t.regex(refused.stderr, /Nothing was changed/)
    t.is((await team.shoal('writer', [...DEPLOY, '--dry-run', '-c', WORDPRESS, 'blog'])).stderr, refused.stderr)
    t.deepEqual(await names(), before)

    const command = /shoal (stack allow .*)/.exec(refused.stderr)![1]!.split(' ')
    t.is((await team.shoal('writer', command)).status, 1)
    succeeds(t, await team.shoal('admin', command))
    succeeds(t, await team.shoal('writer', [...DEPLOY, '-c', WORDPRESS, 'blog']))
    succeeds(t, await team.shoal('writer', [...DEPLOY, '-c', WORDPRESS, 'blog']))
    t.regex((await team.shoal('writer', ['stack', 'history', 'blog'])).stdout, /AUTHOR.*\n1 .* writer +deploy /)
    succeeds(t, await team.shoal('writer', ['stack', 'rm', '--detach', 'blog']))
    succeeds(t, await team.shoal('admin', command.with(1, 'revoke')))
    t.is((await team.shoal('admin', ['stack', 'grants', 'blog', '--format', 'json'])).stdout, '')
  },
)

for (const docker of DOCKERS)
  test.serial(`${docker} deploys, updates and removes WordPress as a deployer`, async (t) => {
    t.timeout(240_000)
    const client = async (...args: string[]): Promise<void> => {
      const { status, stderr } = await team.client(docker, 'writer', args)
      t.is(status, 0, `${args.join(' ')}: ${stderr}`)
    }
    await team.shoal('admin', ['stack', 'allow', 'blog', ...WORDPRESS_GRANTS])
    for (const _ of ['create', 'update'])
      await client('stack', 'deploy', '--resolve-image', 'never', '-c', WORDPRESS, 'blog')
    await client('service', 'scale', '--detach', 'blog_wp=3')
    await client('service', 'update', '--detach', '--env-add', 'A=b', 'blog_wp')
    await client('service', 'rollback', '--detach', 'blog_wp')
    const revisions = await team.must<{ Authors: string[] }[]>('writer', 'GET', '/shoal/stacks/blog/revisions')
    t.deepEqual(revisions.at(-1)!.Authors, ['writer'])
    await client('stack', 'rm', 'blog')
  })

test.serial('a deploy is validated whole, outlives its command, and is superseded by the next', async (t) => {
  t.timeout(240_000)
  const file = (more: string): string => `services:\n  a: {image: registry.invalid/a:1, ${more}}\n`
  const deploy = (text: string, ...flags: string[]) =>
    team.shoal('admin', ['stack', 'deploy', '--resolve-image', 'never', ...flags, '-c', '-', 'own'], text)
  const before = await names()
  const invalid = await deploy(`${file('ports: ["81:80"]')}  b: {image: registry.invalid/b:1, ports: ["81:80"]}\n`)
  t.regex(invalid.stderr, /service own_b: port '81' is already in use .*\nNo service was removed or changed/)
  t.deepEqual(await names(), before)

  // The worker starts no task.
  const first = deploy(file('hostname: one'), '--rollback-on-failure')
  await until('the service is created', async () => (await names()).includes('own_a'))
  succeeds(t, await deploy(file('hostname: two'), '--detach'))
  t.regex((await first).stderr, /the deploy was superseded by a newer deploy \(user admin\), and is not rolled back/)
  const wait = (...flags: string[]) => team.shoal('admin', ['stack', 'wait', ...flags, 'own'])
  t.regex((await wait('--wait-timeout', '0')).stderr, /timeout: stack own is still being deployed/)
  succeeds(t, await team.shoal('admin', ['stack', 'rm', '--detach', 'own']))
  const deployments = await team.must<Json[]>('admin', 'GET', '/shoal/stacks/own/deployments')
  t.deepEqual(
    deployments.map((d) => d.State),
    ['superseded', 'cancelled'],
  )
  t.regex((await wait()).stderr, /Nothing found in stack: own/)
})

test.serial('a rollback of a stack, and a missing external object, are checked first too', async (t) => {
  t.timeout(240_000)
  const file = (more: string): string => `services:\n  a:\n    image: registry.invalid/a:1\n${more}`
  const deploy = (text: string) => team.shoal('ci', [...DEPLOY, '-c', '-', 'shop'], text)
  await team.shoal('admin', ['stack', 'allow', 'shop', '--port', '8000-8010'])
  succeeds(t, await deploy(file('    ports: ["8001:80"]\n')))
  succeeds(t, await deploy(file('  b:\n    image: registry.invalid/b:1\n')))
  await team.shoal('admin', ['stack', 'revoke', 'shop', '--port', '8000-8010/tcp'])
  t.regex((await team.shoal('ci', ['stack', 'rollback', 'shop'])).stderr, /allow shop --port 8001\nNothing was changed/)
  t.true((await names()).includes('shop_b'))

  const external =
    '    networks: [proxy]\n    secrets: [key]\nnetworks: {proxy: {external: true}}\nsecrets: {key: {external: true}}\n'
  t.regex((await deploy(file(external))).stderr, /allow shop --secret key --network proxy\n/)
})

test.serial('a service that is renamed or changes its mode stays if the managers refuse its replacement', async (t) => {
  t.timeout(240_000)
  const deploy = (name: string, more = ''): Promise<Result> =>
    team.shoal(
      'writer',
      [...DEPLOY, '--prune', '-c', '-', 'blog'],
      `services:\n  ${name}:\n    image: registry.invalid/a:1\n    ports: ["8100:80"]\n    ${more}\n`,
    )
  const services = async (): Promise<string[]> => (await names()).filter((name) => /^blog_(old|new)$/.test(name))
  await team.shoal('admin', ['stack', 'allow', 'blog', '--port', '8100'])
  succeeds(t, await deploy('old'))
  for (const [name, mode] of [
    ['new', 'replicated'],
    ['old', 'global'],
  ] as const) {
    const refused = await deploy(name, `deploy: {mode: ${mode}, placement: {constraints: [nonsense]}}`)
    t.regex(refused.stderr, new RegExp(`service blog_${name}: constraint .*\\nNo service was removed`))
    t.is(refused.status, 1)
    t.deepEqual(await services(), ['blog_old'])
  }
  succeeds(t, await deploy('new'))
  t.deepEqual(await services(), ['blog_new'])
  succeeds(t, await team.shoal('writer', ['stack', 'rm', '--detach', 'blog']))
})

test.serial("no request changes an object outside the caller's stacks, or takes one out of its stack", async (t) => {
  const data = { Data: btoa('x') }
  for (const [Name, Labels] of [
    ['blog_x', inStack('blog')],
    ['shop_unlabelled', {}],
    ['shop_x', inStack('shop')],
  ] as const) {
    const bodies: Record<string, Json> = {
      services: serviceBody(Name),
      networks: { Driver: 'overlay' },
      secrets: data,
      configs: data,
    }
    for (const [path, body] of Object.entries(bodies))
      await team.must('local', 'POST', `/${path}/create`, { ...body, Name, Labels })
  }
  const requests = (Name: string): [string, string, object?][] => [
    ['POST', `/services/${Name}/update?version=1`, { ...serviceBody(Name), Labels: inStack('shop') }],
    ['POST', `/services/${Name}/update?version=1&rollback=previous`, serviceBody(Name)],
    ...['restart', 'stop', 'start'].map((verb): [string, string] => ['POST', `/shoal/services/${Name}/${verb}`]),
    ['POST', `/shoal/networks/${Name}/resize?subnet=10.0.0.0/16`],
    ...['secrets', 'configs'].flatMap((path): [string, string, object?][] => [
      ['POST', `/${path}/${Name}/update?version=0`, { Name, Labels: inStack('shop'), Data: btoa('guess') }],
      ['POST', `/shoal/${path}/${Name}/update`, data],
      ['POST', `/shoal/${path}/${Name}/rollback`],
    ]),
    ...['services', 'networks', 'secrets', 'configs'].map((path): [string, string] => ['DELETE', `/${path}/${Name}`]),
  ]
  for (const [user, name] of [
    ['ci', 'blog_x'],
    ['ci', 'shop_unlabelled'],
    ['viewer', 'shop_x'],
  ] as const)
    for (const [method, path, body] of requests(name))
      t.like(await team.ask(user, method, path, body), { status: 403 }, `${user}: ${method} ${path}`)
  for (const path of ['revisions/begin', 'revisions/end', 'check'])
    t.is((await team.ask('ci', 'POST', `/shoal/stacks/blog/${path}`, {})).status, 403, path)
  for (const Labels of [{}, inStack('blog')]) {
    t.is((await team.update('ci', { ...serviceBody('shop_x'), ...{ Labels } })).status, 403)
    t.is((await team.ask('ci', 'POST', '/secrets/shop_x/update?version=1', { Name: 'shop_x', Labels })).status, 403)
  }
  const caller = Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['*'] })
  const { control } = team.at.manager
  for (const kind of [ObjectKind.KIND_NODE, ObjectKind.KIND_CLUSTER, ObjectKind.KIND_TASK]) {
    await t.throwsAsync(control.update(UpdateRequest.create({ kind }), caller), { code: 'adminRequired' })
    await t.throwsAsync(control.remove(RemoveRequest.create({ kind }), caller), { code: 'adminRequired' })
  }
  t.is((await team.update('ci', { ...serviceBody('shop_x'), ...{ Mode: { Global: {} } } })).status, 501)
})

test.serial('a config gets no new value while a service with forbidden settings uses it', async (t) => {
  const { ID } = await team.must('ci', 'POST', '/configs/create', {
    Name: 'shop_script',
    Labels: inStack('shop'),
    Data: btoa('1'),
  })
  const Configs = [
    { ConfigID: ID, ConfigName: 'shop_script', File: { Name: '/run.sh', UID: '0', GID: '0', Mode: 0o555 } },
  ]
  await team.must(
    'admin',
    'POST',
    '/services/create',
    serviceBody('shop_runner', { container: { Configs, ...SOCKET } }),
  )
  const update = () => team.ask('ci', 'POST', '/shoal/configs/shop_script/update', { Data: btoa('2') })
  t.regex(message(await update()), /service shop_runner, as it runs now: .*Mounts\[0\].Source/)
  await team.update('admin', serviceBody('shop_runner', { container: { Configs } }))
  t.is((await update()).status, 200)
  // An update also reaches a service that has an earlier version.
  await team.update('admin', serviceBody('shop_runner', { container: { Configs, ...SOCKET } }))
  t.regex(message(await update()), /service shop_runner, as it runs now: .*Mounts\[0\].Source/)
})

test.serial("a deployer's update does not send stored registry credentials to another registry", async (t) => {
  const { control } = team.at.manager
  await team.must('ci', 'POST', '/services/create', serviceBody('shop_private'))
  const { id, meta, spec } = (await control.get({ kind: ObjectKind.KIND_SERVICE, reference: 'shop_private' })).object!
    .service!
  spec!.task!.container!.pullOptions = { registryAuth: 'of-admin' }
  const any = { cluster: null, node: null, network: null, secret: null, config: null, volume: null, service: spec }
  await control.update(UpdateRequest.create({ kind: ObjectKind.KIND_SERVICE, id, version: meta!.version, spec: any }))
  const authFor = async (Image: string): Promise<string> => {
    await team.update('ci', serviceBody('shop_private', { container: { Image } }))
    const task = await until('the task is assigned', () =>
      [...worker.tasks.values()].find((x) => x.spec?.container?.image === Image),
    )
    return task.spec!.container!.pullOptions?.registryAuth ?? ''
  }
  t.is(await authFor('registry.invalid/app:2'), 'of-admin')
  t.is(await authFor('other.invalid/app:2'), '')
})

test.serial("a deployer enters only its own stack's containers, and none with forbidden settings", async (t) => {
  const start = async (name: string, container: Json = {}): Promise<void> => {
    const { ID } = await team.must('admin', 'POST', '/services/create', serviceBody(name, { container }))
    team.containers.set(name, (await until('it has a task', () => worker.running().find((x) => x.serviceId === ID))).id)
  }
  await start('shop_own')
  await start('blog_other')
  await start('shop_socket', SOCKET)
  await start('shop_earlier', SOCKET)
  await team.update('admin', serviceBody('shop_earlier'))
  team.containers.set('plain', '')
  for (const name of ['blog_other', 'shop_socket', 'shop_earlier', 'plain'])
    for (const call of [
      'POST exec',
      'POST attach',
      'GET attach/ws',
      'GET archive',
      'PUT archive',
      'HEAD archive',
      'POST copy',
      'GET export',
    ]) {
      const [method = '', verb] = call.split(' ')
      const body = method === 'POST' ? { Cmd: ['sh'] } : undefined
      t.is((await team.ask('ci', method, `/containers/${name}/${verb}?path=/`, body)).status, 403, `${call} ${name}`)
    }
  // Its task is on another node.
  t.is((await team.ask('ci', 'POST', '/containers/shop_socket.1/exec', { Cmd: ['sh'] })).status, 403)

  t.like(await team.ask('ci', 'GET', '/containers/shop_own/archive?path=/'), { status: 200, text: 'archive' })
  const exec = (user: 'ci' | 'admin', more: Json = {}) =>
    team.ask(user, 'POST', '/containers/shop_own/exec', { Cmd: ['sh'], ...more })
  for (const key of ['Privileged', 'privileged']) t.regex(message(await exec('ci', { [key]: true })), /Privileged/)
  const startAsDeployer = async (created: { text: string }): Promise<number> =>
    (await team.ask('ci', 'POST', `/exec/${JSON.parse(created.text).Id}/start`, { Detach: true })).status
  t.is(await startAsDeployer(await exec('ci')), 200)
  t.is(await startAsDeployer(await exec('admin', { Privileged: true })), 403)
})

test.serial('a deploy is compared with its quota as a whole, and changes nothing if it is above', async (t) => {
  t.timeout(240_000)
  const services = (replicas: Record<string, number>) =>
    Object.entries(replicas).map(([name, Replicas]) => ({
      Spec: serviceBody(`pr-1_${name}`, { Mode: { Replicated: { Replicas } } }),
    }))
  const deploy = (ID: string, replicas: Record<string, number>) =>
    team.ask('admin', 'POST', '/shoal/stacks/pr-1/deployments', { ID, Services: services(replicas) })
  succeeds(
    t,
    await team.shoal('admin', [
      'stack',
      'quota',
      'set',
      'pr-*',
      '--replicas',
      '3',
      '--volume-size',
      '1g',
      '--cpus',
      'none',
    ]),
  )
  await team.must('admin', 'POST', '/services/create', services({ b: 3 })[0]!.Spec)
  const before = await names()
  const excess = /replicas: the limit is 3 for each stack of pr-\*, the usage is 3 and would be 4/
  t.regex(message(await deploy('above', { b: 2, a: 1, c: 1 })), excess)
  const dryRun = (...flags: string[]) =>
    team.shoal(
      'admin',
      [...DEPLOY, '--dry-run', ...flags, '-c', '-', 'pr-1'],
      'services: {a: {image: registry.invalid/app}}',
    )
  t.regex((await dryRun()).stderr, excess)
  succeeds(t, await dryRun('--prune'))
  t.deepEqual(await names(), before)

  t.true((await deploy('within', { a: 2, b: 1 })).status < 300)
  await until('it is applied', async () => (await names()).includes('pr-1_a'))
  t.regex(
    (await team.shoal('admin', ['stack', 'quota', 'ls'])).stdout,
    /pr-1 +pr-\* +3 \/ 3 +0B \/ - +0 \/ - +0B \/ 1GiB +all/,
  )
  t.deepEqual(await team.must('ci', 'GET', '/shoal/quotas'), [])
  t.is((await team.ask('ci', 'POST', '/shoal/stacks/shop/quota', { Replicas: 9 })).status, 403)
  t.is((await team.ask('admin', 'POST', '/shoal/stacks/shop/quota', { Replicas: -2 })).status, 400)
  await team.must('admin', 'DELETE', '/shoal/stacks/pr-*/quota')
})

test.serial('an invalid grant is refused with its value, and changes nothing', async (t) => {
  const invalid = {
    port: ['0', '70000', '90-80', '8080:80', '80/http', ''],
    domain: ['https://a.example.com', '*', 'a.example.com/path', '192.0.2.1'],
    network: ['host', 'a b'],
    bind: ['data', '/a/../b', '/a:/b', '/a/{{.Task.Slot}}'],
    volume: ['{{.Service.Name}}'],
    device: ['/dev/fuse'],
  }
  const post = (body: Json, stack = 'new') => team.ask('admin', 'POST', `/shoal/stacks/${stack}/grants`, body)
  const valid = { Kind: 'port', Value: '80' }
  for (const [Kind, values] of Object.entries(invalid))
    for (const Value of values) {
      const answer = await post({ Add: [valid, { Kind, Value }] })
      t.true(answer.status === 400 && message(answer).includes(Kind), answer.text)
    }
  t.is((await post({ Add: [valid] }, '*')).status, 400)
  t.is((await post({ Remove: [valid] })).status, 404)
  t.deepEqual(await team.must('admin', 'GET', '/shoal/stacks/new/grants'), [])
})
