// What users of the stack "shop" see of it, and of the stack "bank".
import { createInterface } from 'node:readline'
import test from 'ava'
import { Annotations, UserRole, Volume, VolumeSpec } from '#proto'
import * as filters from '../../../src/api/access/filters.js'
import { redact } from '../../../src/api/access/redact.js'
import { Scope } from '../../../src/api/access/scope.js'
import { ROUTE_TABLE } from '../../../src/api/route-table.js'
import { STACK_LABEL } from '../../../src/common/index.js'
import { ManagerLab } from '../../manager/lab.js'
import { leadingStore } from '../../manager/support/cluster.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { until } from '../../support/until.js'
import { type Client, ManagerApi } from './kit.js'

const CONFIG_DATA = Buffer.from('config of hunter2').toString('base64')
const HIDDEN = new RegExp(`hunter2|${CONFIG_DATA}`)
const LISTS = [
  '/services',
  '/tasks',
  '/networks',
  '/secrets',
  '/configs',
  '/shoal/status',
  '/v1.24/services',
  '/shoal/timeline?logs=1',
]

let lab: ManagerLab
let api: ManagerApi
let viewer: Client
let deployer: Client
const ids = { shop: { service: '', task: '' }, bank: { service: '', task: '' } }

async function deploy(stack: keyof typeof ids): Promise<void> {
  const Labels = { [STACK_LABEL]: stack }
  const { root } = api
  await root.ok('POST', '/networks/create', { Name: `${stack}_net`, Driver: 'overlay', Labels })
  for (const kind of ['secret', 'config'])
    await root.ok('POST', `/${kind}s/create`, { Name: `${stack}_${kind}`, Labels, Data: CONFIG_DATA })
  const spec = (password: string): object => ({
    Name: `${stack}_web`,
    Labels,
    TaskTemplate: {
      ContainerSpec: { Image: 'web', Env: [`PASSWORD=${password}`], Args: ['--flag'] },
      Networks: [{ Target: `${stack}_net` }],
      LogDriver: { Name: 'json-file', Options: { tag: password } },
    },
  })
  const { ID } = await root.ok('POST', '/services/create', spec('hunter21'))
  const { Version } = await root.ok('GET', `/services/${ID}`)
  await root.ok('POST', `/services/${ID}/update?version=${Version.Index}`, spec('hunter22'))
  await root.ok('POST', `/shoal/stacks/${stack}/revisions/end`)
  const task = await until('a task is assigned', async () =>
    (await root.ok('GET', '/tasks')).find((t: Record<string, string>) => t.ServiceID === ID && t.NodeID),
  )
  ids[stack] = { service: ID, task: task.ID }
}

test.before(async () => {
  lab = await ManagerLab.create()
  await lab.worker()
  api = await ManagerApi.start(lab.managers[0]!)
  await api.root.ok('POST', '/shoal/access/enable', { SSHOnly: true })
  for (const Role of ['viewer', 'deployer'])
    await api.root.ok('POST', '/shoal/users', { Name: Role, Role, Stacks: ['shop'] })
  viewer = api.as('viewer')
  deployer = api.as('deployer')
  await deploy('shop')
  await deploy('bank')
})
test.after.always(async () => {
  await api?.close()
  await lab.close()
})

const ofBank = (): RegExp => new RegExp(`bank|${ids.bank.service}|${ids.bank.task}`)
const scopeOfShop = (): Scope =>
  new Scope({ user: 'v', role: 0, stacks: ['shop'], address: '' }, () =>
    lab.managers[0]!.manager.features.access.directory.view(),
  )

test("lists have the user's stack and no other", async (t) => {
  for (const path of LISTS) {
    t.regex((await api.root.call('GET', path)).text, ofBank(), path)
    for (const client of [viewer, deployer]) {
      const { text } = await client.call('GET', path)
      t.regex(text, /shop_/, path)
      t.notRegex(text, ofBank(), path)
    }
  }
})

test('the timeline has no environment values, and names a wrong filter', async (t) => {
  const { text } = await viewer.call('GET', '/shoal/timeline?kind=Deploy,task&service=shop_web')
  t.regex(text, /was updated: env/)
  t.notRegex(text, HIDDEN)
  for (const query of ['kind=deploys', 'severity=high', 'limit=0', 'since=soon', 'since=1h&until=2h']) {
    const { status, text: message } = await viewer.call('GET', `/shoal/timeline?${query}`)
    t.is(status, 400, query)
    t.true(message.includes(query.split('=')[0]!), message)
  }
})

test('a viewer gets no environment values or config data, and a deployer does', async (t) => {
  const paths = ['/services', '/services/shop_web', '/services/shop_web?insertDefaults=1', '/tasks', '/configs']
  paths.push(`/tasks/${ids.shop.task}`, '/configs/shop_config', '/shoal/status', '/shoal/stacks/shop/revisions')
  for (const path of paths) {
    t.regex(JSON.stringify(await deployer.ok('GET', path)), HIDDEN, path)
    t.notRegex(JSON.stringify(await viewer.ok('GET', path)), HIDDEN, path)
  }
  const { PreviousSpec } = await viewer.ok('GET', '/services/shop_web')
  t.deepEqual(PreviousSpec.TaskTemplate.ContainerSpec.Env, ['PASSWORD='])
})

test("another stack's objects are refused by name, id and id prefix", async (t) => {
  const { service, task } = ids.bank
  const requests = [
    ...['bank_web', 'BANK_WEB', service, service.slice(0, 8)].flatMap((name) => [
      `GET /services/${name}`,
      `GET /services/${name}/logs?stdout=1`,
      `GET /shoal/logs?service=${name}`,
      `GET /shoal/services/${name}/explain`,
      `GET /shoal/usage?service=${name}`,
      `GET /shoal/stats?service=${name}`,
      `POST /services/${name}/update?version=1`,
      `POST /shoal/services/${name}/restart`,
      `DELETE /services/${name}`,
    ]),
    ...[task, task.slice(0, 8), 'bank_web.1'].flatMap((name) => [`GET /tasks/${name}`, `GET /tasks/${name}/logs`]),
    ...['json', 'logs', 'stats'].map((verb) => `GET /containers/bank_web.1/${verb}`),
    'POST /containers/bank_web.1/exec',
    ...['GET', 'PUT'].map((method) => `${method} /containers/bank_web.1/archive?path=/`),
    ...['network', 'secret', 'config'].flatMap((kind) =>
      ['GET', 'DELETE'].map((method) => `${method} /${kind}s/bank_${kind === 'network' ? 'net' : kind}`),
    ),
    'POST /shoal/secrets/bank_secret/update',
    'GET /shoal/configs/bank_config/versions',
    ...['logs', 'revisions', 'volumes', 'deployments', 'deployments/current'].map(
      (what) => `GET /shoal/stacks/bank/${what}`,
    ),
    'POST /shoal/stacks/bank/revisions/end',
    'POST /shoal/stacks/bank/deployments',
    'POST /shoal/stacks/bank/deployments/cancel',
    'GET /shoal/usage?node=any',
    'GET /shoal/usage?domain=bank.test',
  ]
  for (const line of requests) {
    const { status, text } = await deployer.call(...(line.split(' ') as [string, string]))
    t.is(status, 403, line)
    t.regex(text, /does not belong to the stacks of user deployer \(shop\)/, line)
  }
  t.is((await deployer.call('GET', '/services/shop_none')).status, 404)
})

test('a deployer cannot create a local network, run a privileged exec, or start the exec of another', async (t) => {
  t.is((await deployer.call('GET', `/exec/${'a'.repeat(64)}/json`)).status, 403)
  t.is((await deployer.call('POST', '/networks/create', { Name: 'shop_local' })).status, 403)
  t.is((await deployer.call('POST', '/containers/shop_web.1/exec', { Cmd: ['sh'], privileged: true })).status, 403)
  t.is((await deployer.call('POST', `/exec/${'a'.repeat(64)}/start`, {})).status, 403)
})

test('a network, secret or config outside the stack is visible once it is allowed, and stays read-only', async (t) => {
  for (const kind of ['network', 'secret', 'config']) {
    const fields = kind === 'network' ? { Driver: 'overlay' } : { Data: CONFIG_DATA }
    await api.root.ok('POST', `/${kind}s/create`, { Name: 'common', ...fields })
    t.notRegex((await deployer.call('GET', `/${kind}s`)).text, /common/)
    await api.root.ok('POST', '/shoal/stacks/shop/grants', { Add: [{ Kind: kind, Value: 'common' }] })
    t.regex((await deployer.call('GET', `/${kind}s`)).text, /common/)
    t.notRegex(JSON.stringify(await deployer.ok('GET', `/${kind}s/common`)), HIDDEN)
    t.is((await deployer.call('DELETE', `/${kind}s/common`)).status, 403)
  }
})

test('the streams of changes and status are filtered', async (t) => {
  for (const [path, isLast] of [
    ['/shoal/changes', /"Synced":true/],
    ['/shoal/status?watch=1', /./],
  ] as const) {
    const response = await viewer.open('GET', path)
    let text = ''
    for await (const line of createInterface(response)) {
      text += line
      if (isLast.test(line)) break
    }
    response.destroy()
    t.regex(text, /shop_web/, path)
    t.notRegex(text, ofBank(), path)
    t.notRegex(text, HIDDEN, path)
  }
})

test('a service that leaves the stack is reported as removed, and one that was never sent is not', (t) => {
  const scope = scopeOfShop()
  const updated = (stack: string) => ({
    Updated: [{ ID: 'a', Spec: { Labels: { [STACK_LABEL]: stack } } }],
    Removed: ['b'],
  })
  t.like(filters.changes({ Services: updated('shop') }, scope), { Services: { Removed: [] } })
  t.like(filters.changes({ Services: updated('bank') }, scope), { Services: { Updated: [], Removed: ['a'] } })
})

test('events are filtered, and the discovery socket has none of exec', async (t) => {
  const event = { action: 'create', timeMs: 1, attributes: {}, scope: 'swarm' } as const
  const ofTask = (service: string) =>
    ({ ...event, type: 'container', scope: 'local', attributes: { 'com.docker.swarm.service.id': service } }) as const
  api.events.push(
    { ...event, type: 'service', actorId: 'own', stack: 'shop' },
    { ...event, type: 'service', actorId: 'other', stack: 'bank' },
    { ...event, type: 'secret', actorId: 'unlabelled' },
    { ...event, type: 'node', actorId: 'node' },
    { ...ofTask(ids.shop.service), actorId: 'exec', action: 'exec_create: login hunter2' },
    { ...ofTask(ids.bank.service), actorId: 'other task' },
    { ...event, type: 'container', scope: 'local', actorId: 'plain', attributes: { [STACK_LABEL]: 'shop' } },
  )
  const actors = async (client: Client): Promise<string[]> => {
    const found: string[] = []
    for await (const line of createInterface(await client.open('GET', '/events'))) found.push(JSON.parse(line).Actor.ID)
    return found
  }
  t.deepEqual(await actors(viewer), ['own', 'node', 'exec'])
  const all = async (client: Client): Promise<string> =>
    (await (await client.open('GET', '/events')).toArray()).join('')
  t.regex(await all(api.root), /exec_create: login hunter2/)
  t.regex(await all(viewer), /"Action":"exec_create"/)
  t.notRegex(await all(viewer), /hunter2/)
  t.deepEqual(await actors(api.discovery), ['own', 'other', 'node', 'other task', 'plain'])
})

test('domains, volumes, backups, statistics and problems are filtered', (t) => {
  const scope = scopeOfShop()
  const domain = (Name: string, ...Services: string[]) => ({
    Name,
    Services,
    Routes: Services.map((Service) => ({ Service })),
  })
  t.deepEqual(filters.domains([domain('a', 'shop_web', 'bank_web'), domain('b', 'bank_web')], scope), [
    domain('a', 'shop_web'),
  ])
  t.throws(() => filters.domain(domain('b', 'bank_web'), scope), { code: 'outsideStacks' })
  const volume = (stack: string) => ({ Name: `${stack}_db`, Labels: { [STACK_LABEL]: stack } })
  t.deepEqual(filters.volumes({ Volumes: [volume('shop'), volume('bank')] }, scope), { Volumes: [volume('shop')] })
  const backups = { Backups: [{ Volume: 'bank_db' }, { Volume: '' }], Errors: ['s3:bank'] }
  t.notRegex(JSON.stringify(filters.backups(backups, scope)), /bank|Volume/)
  const Tasks = [{ ServiceID: ids.shop.service }, { ServiceID: ids.bank.service }]
  t.deepEqual(filters.stats({ Tasks }, scope), { Tasks: [Tasks[0]] })
  const problem = (Type: string, Name: string, Kind = 'k') => ({ Kind, Subject: { Type, Name } })
  const visible = [
    problem('stack', 'shop', 'data_release_mismatch'),
    problem('service', 'shop_web'),
    problem('node', 'm1', 'node_down'),
    problem('swarm', '', 'quorum_lost'),
  ]
  const hidden = ['stack', 'service', 'volume', 'domain', 'network', 'user', 'swarm'].map((type) =>
    problem(type, 'bank_web'),
  )
  t.deepEqual(filters.status({ Problems: [...visible, ...hidden], Services: [] }, scope), {
    Problems: visible,
    Services: [],
  })
})

test('a viewer and a deployer see the problems of their stacks', (t) => {
  const Problems = ['shop', 'bank'].map((Name) => ({ Kind: 'undo_failed', Subject: { Type: 'stack', Name } }))
  const { caller, view } = scopeOfShop()
  for (const role of [UserRole.VIEWER, UserRole.DEPLOYER])
    t.deepEqual(filters.problems(Problems, new Scope({ ...caller, role }, view)), [Problems[0]!])
})

test("problems of nodes that can name another stack's objects need all stacks", (t) => {
  const kinds = ['backup_unconfirmed', 'node_rename_unconfirmed', 'reboot_required', 'gateway_outdated', 'a_new_kind']
  const Problems = kinds.map((Kind) => ({ Kind, Subject: { Type: 'node', Name: 'w1' } }))
  const ofShop = scopeOfShop()
  const ofAll = new Scope({ ...ofShop.caller, stacks: ['*'] }, ofShop.view)
  t.deepEqual(filters.status({ Problems, Services: [] }, ofShop), { Problems: [], Services: [] })
  t.deepEqual(filters.status({ Problems, Services: [] }, ofAll), { Problems, Services: [] })
  const broken = [{ Kind: 'data_path_broken', Subject: { Type: 'swarm', Name: '' } }]
  t.deepEqual(filters.status({ Problems: broken, Services: [] }, ofShop), { Problems: broken, Services: [] })
})

test("a viewer gets no values of a network's options, or of the swarm's default log driver", async (t) => {
  const Labels = { [STACK_LABEL]: 'shop' }
  const Options = { token: 'hunter2' }
  await api.root.ok('POST', '/networks/create', { Name: 'shop_options', Driver: 'overlay', Labels, Options })
  for (const path of ['/networks', '/networks/shop_options']) {
    t.regex(JSON.stringify(await deployer.ok('GET', path)), /"token":"hunter2"/, path)
    t.regex(JSON.stringify(await viewer.ok('GET', path)), /"token":""/, path)
  }
  const info = (token: string): object => ({
    Swarm: { Cluster: { Spec: { TaskDefaults: { LogDriver: { Name: 'splunk', Options: { token } } } } } },
  })
  t.deepEqual(ROUTE_TABLE.get('GET /info')!.filter?.(info('hunter2') as never, scopeOfShop()), info(''))
})

test("a viewer gets the results of a container's health checks without their output", (t) => {
  const State = { Health: { Status: 'unhealthy', Log: [{ ExitCode: 1, Output: 'bad key s3cr3t' }] } }
  t.deepEqual(redact({ State }).State.Health, { Status: 'unhealthy', Log: [{ ExitCode: 1, Output: '' }] })
})

test('redaction keeps labels, whatever their names', (t) => {
  const Labels = { Data: 'a', Env: 'b' }
  t.deepEqual(redact({ Config: { Labels, Env: ['A=b=c'] }, HostConfig: { LogConfig: { Config: { token: 'x' } } } }), {
    Config: { Labels, Env: ['A='] },
    HostConfig: { LogConfig: { Config: { token: '' } } },
  })
})

test('the discovery socket shows all stacks, without environment, arguments or options', async (t) => {
  for (const path of ['/services', '/services/bank_web', '/tasks', `/tasks/${ids.bank.task}`]) {
    const { text } = await api.discovery.call('GET', path)
    t.regex(text, ofBank(), path)
    t.notRegex(text, /hunter2|PASSWORD|--flag|PreviousSpec/, path)
  }
})

test('a deployer sees its volumes without a label, and the backups of its removed volumes', async (t) => {
  const { store } = leadingStore(new FakeClock())
  await store.update((tx) => {
    for (const name of ['shop_copy', 'bank_copy'])
      tx.create(
        'volume',
        Volume.create({ id: name, spec: VolumeSpec.create({ annotations: Annotations.create({ name }) }) }),
      )
  })
  const ofViewer = scopeOfShop()
  const scope = new Scope({ ...ofViewer.caller, role: UserRole.DEPLOYER }, () => store.view())
  t.deepEqual(['shop_copy', 'bank_copy'].filter(scope.volumeFilter()), ['shop_copy'])
  const backups = ['shop_removed', 'bank_removed', ''].map((name) => ({ Volume: name }))
  t.deepEqual(filters.ofVolumes(backups, scope), [backups[0]])
  t.deepEqual(filters.ofVolumes(backups, ofViewer), [])
})
