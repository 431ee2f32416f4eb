// Each setting that a deployer may not use, by every request that could store it.
import test from 'ava'
import { type Answer, message } from './serve.js'
import { inStack, type Json, serviceBody, Team } from './team.js'

let team: Team
const ids: Record<string, string> = {}

test.before(async () => {
  team = await Team.create(2)
  const create = async (kind: string, Name: string, Labels: Json, more: Json): Promise<void> => {
    const made = await team.must('local', 'POST', `/${kind}s/create`, { Name, Labels, ...more })
    ids[`${kind} ${Name}`] = String(made.ID ?? made.Id)
  }
  for (const stack of ['shop', 'blog']) {
    await create('network', `${stack}_default`, inStack(stack), { Driver: 'overlay' })
    await create('secret', `${stack}_users`, inStack(stack), { Data: btoa('u:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=') })
    await create('config', `${stack}_page`, inStack(stack), { Data: btoa('<p>closed</p>') })
  }
  await create('network', 'proxy', {}, { Driver: 'overlay' })
  const Networks = [{ Target: 'proxy', Aliases: ['db', 'database'] }]
  await team.must('local', 'POST', '/services/create', serviceBody('blog_db', { task: { Networks } }))
  const news = serviceBody('blog_news', { Labels: { 'shoal.domain': 'news.shop.internal' } })
  await team.must('local', 'POST', '/services/create', news)
  await team.must('local', 'POST', '/services/create', { ...serviceBody('admin', volume('shop_taken')), Labels: {} })
  await team.must('local', 'POST', '/services/create', serviceBody('shop_root', volume('shop_host', ROOT_OF_HOST)))
  await allow('shop_eu', 'port', '9')
  await allow('shop', 'network', 'proxy')
  await allow('shop', 'domain', '*.shop.internal')
  await allow('shop', 'bind', '/etc/localtime:ro')
  await allow('shop', 'volume', 'common')
})
test.after.always(() => team?.close())

const allow = (stack: string, Kind: string, Value: string, field = 'Add'): Promise<unknown> =>
  team.must('admin', 'POST', `/shoal/stacks/${stack}/grants`, { [field]: [{ Kind, Value }] })

type Parts = Record<string, Json | Json[]>
const container = (fields: Json): Parts => ({ container: fields })
const host = (HostConfig: Json): Parts => container({ HostConfig })
const privileges = (Privileges: Json): Parts => container({ Privileges })
const mount = (fields: Json): Parts => container({ Mounts: [{ Target: '/data', ...fields }] })
const volume = (Source: string, VolumeOptions: Json = {}): Parts => mount({ Type: 'volume', Source, VolumeOptions })
const network = (fields: Json, more: Json = {}): Parts => ({ task: { Networks: [fields] }, container: more })
const port = (fields: Json): Parts => ({ EndpointSpec: { Ports: [{ TargetPort: 80, ...fields }] } })
const domain = (Labels: Json): Parts => ({ Labels: { 'shoal.domain': 'own.shop.internal', ...Labels } })
const file = (kind: 'Secret' | 'Config', name: string): Parts => {
  const File = { Name: 'f', UID: '0', GID: '0', Mode: 0o444 }
  return container({
    [`${kind}s`]: [{ File, [`${kind}ID`]: ids[`${kind.toLowerCase()} ${name}`], [`${kind}Name`]: name }],
  })
}
const ROOT_OF_HOST = { DriverConfig: { Name: 'local', Options: { type: 'none', o: 'bind', device: '/' } } }
/** The reasons for settings that give no privileges. A stored service may keep those. */
const CONFLICT =
  /\]: (domain|the name) \S+ belongs to another stack|another stack on this network|(Aliases|Hostname): .* belongs to another stack|that other stacks use|is outside the stack|\]: (domain \S+ is|backups to target \S+ are) not granted/
const BACKUP = { 'shoal.backup': '@daily' }

/** The field that the message names, the setting, and the grant that allows it. */
const refusedSettings = (): [field: string, parts: Parts, grant?: string][] => [
  ['HostConfig.Privileged', host({ Privileged: true })],
  ['HostConfig.Devices', host({ Devices: [{ PathOnHost: '/dev/fuse' }] })],
  ['HostConfig.DeviceCgroupRules', host({ DeviceCgroupRules: ['c 1:3 rwm'] })],
  ['HostConfig.DeviceRequests', host({ DeviceRequests: [{ Count: -1, Capabilities: [['gpu']] }] })],
  ['HostConfig.PidMode', host({ PidMode: 'host' })],
  ['HostConfig.IpcMode', host({ IpcMode: 'host' })],
  ['HostConfig.CgroupParent', host({ CgroupParent: '/other' })],
  ['HostConfig.SecurityOpt', host({ SecurityOpt: ['seccomp=unconfined'] })],
  ['CapabilityAdd', container({ CapabilityAdd: ['CAP_SYS_ADMIN'] }), '--cap-add SYS_ADMIN'],
  ['CapabilityAdd', container({ CapabilityAdd: ['ALL'] })],
  ['Sysctls', container({ Sysctls: { 'net.ipv4.ip_forward': '1' } }), '--sysctl net.ipv4.ip_forward'],
  ['Sysctls', container({ Sysctls: { 'vm.max_map_count': '262144' } })],
  ['OomScoreAdj', container({ OomScoreAdj: -1000 })],
  ['Ulimits[0].Name', container({ Ulimits: [{ Name: 'rtprio', Soft: 99, Hard: 99 }] })],
  ['Seccomp.Mode', privileges({ Seccomp: { Mode: 'unconfined' } })],
  ['Seccomp.Profile', privileges({ Seccomp: { Mode: 'custom', Profile: btoa('{"defaultAction":"SCMP_ACT_ALLOW"}') } })],
  ['AppArmor.Mode', privileges({ AppArmor: { Mode: 'disabled' } })],
  ['SELinuxContext.Disable', privileges({ SELinuxContext: { Disable: true } })],
  ...['User', 'Role', 'Type', 'Level'].map((key): [string, Parts] => [
    `SELinuxContext.${key}`,
    privileges({ SELinuxContext: { [key]: 'spc_t' } }),
  ]),
  ['CredentialSpec.File', privileges({ CredentialSpec: { File: 'spec.json' } })],
  ['CredentialSpec.Registry', privileges({ CredentialSpec: { Registry: 'spec' } })],
  ['LogDriver.Name', { task: { LogDriver: { Name: 'syslog' } } }, '--log-driver syslog'],
  ['LogDriver.Options["syslog-address"]', { task: { LogDriver: { Options: { 'syslog-address': 'unix:///none' } } } }],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/srv/my files/' }), "--bind '/srv/my files'"],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/etc', ReadOnly: true }), '--bind /etc:ro'],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/etc/localtime' }), '--bind /etc/localtime'],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/etc/localtime/..', ReadOnly: true })],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/etc/localtime:ro' })],
  ['Mounts[0].Source', mount({ Type: 'bind', Source: '/etc/localtime{{.Task.Slot}}', ReadOnly: true })],
  [
    'Propagation',
    mount({ Type: 'bind', Source: '/etc/localtime', ReadOnly: true, BindOptions: { Propagation: 'rshared' } }),
  ],
  ['TmpfsOptions.Options', mount({ Type: 'tmpfs', TmpfsOptions: { Options: [['dev']] } })],
  ['Mounts[0].Source', volume('blog_data'), '--volume blog_data'],
  ['Mounts[0].Source', volume('shop_eu_data'), '--volume shop_eu_data'],
  ['Mounts[0].Source', volume('shop_taken'), '--volume shop_taken'],
  ['Mounts[0].Source', volume('shop_host'), '--volume shop_host'],
  ['Mounts[0].Source', { ...volume('{{.Service.Labels.v}}'), Labels: { v: 'blog_data' } }],
  ['Mounts[0].Source', { ...volume('shop_{{.Service.Labels.v}}'), Labels: { v: 'eu_data' } }],
  ['DriverConfig.Options', volume('shop_nfs', ROOT_OF_HOST), '--volume-driver local'],
  ['DriverConfig.Name', volume('shop_plugin', { DriverConfig: { Name: 'plugin' } }), '--volume-driver plugin'],
  ['Labels["shoal.backup"]', volume('shop_a', { Labels: BACKUP }), '--backup-target default'],
  [
    'Labels["shoal.backup.target"]',
    volume('shop_b', { Labels: { ...BACKUP, 'shoal.backup.target': 's3' } }),
    '--backup-target s3',
  ],
  ['Labels["com.docker.stack.namespace"]', volume('common', { Labels: inStack('shop') })],
  ['Labels["shoal.home"]', volume('common', { Labels: { 'shoal.home': 'one' } })],
  ['Labels["shoal.backup.command"]', volume('common', { Labels: { 'shoal.backup.command': 'id' } })],
  ['VolumeOptions.Labels["com.docker.stack.namespace"]', volume('shop_c', { Labels: inStack('blog') })],
  ['Secrets[0]', file('Secret', 'blog_users'), '--secret blog_users'],
  ['Configs[0]', file('Config', 'blog_page'), '--config blog_page'],
  ['Networks[0].Target', network({ Target: 'host' })],
  ['Networks[0].Target', network({ Target: ids['network blog_default']!.slice(0, 12) }), '--network blog_default'],
  ['Networks[0].Target', { Networks: [{ Target: 'blog_default' }] }, '--network blog_default'],
  [
    'DriverOpts',
    network({
      Target: 'proxy',
      DriverOpts: { 'com.docker.network.endpoint.sysctls': 'net.ipv4.conf.IFNAME.forwarding=1' },
    }),
  ],
  ['Aliases', network({ Target: 'proxy', Aliases: ['BLOG_web'] })],
  ['Aliases', network({ Target: 'proxy', Aliases: ['database'] })],
  ['Aliases', network({ Target: 'proxy', Aliases: ['db'] })],
  ['Aliases', network({ Target: 'shop_default', Aliases: ['db@blog'] })],
  ['Aliases', network({ Target: 'proxy', Aliases: ['api.example.com'] }), '--domain api.example.com'],
  ['Hostname', network({ Target: 'proxy' }, { Hostname: 'database' })],
  ['Hostname', { ...network({ Target: 'proxy' }, { Hostname: '{{.Service.Labels.h}}' }), Labels: { h: 'database' } }],
  ['PublishedPort', port({ PublishedPort: 8080 }), '--port 8080'],
  ['PublishedPort', port({ PublishedPort: 53, Protocol: 'udp', PublishMode: 'host' }), '--port 53/udp'],
  ['PublishedPort', port({}), '--port auto'],
  ['Labels["shoal.domain"]', { Labels: { 'shoal.domain': 'Other.Internal/api:81' } }, '--domain other.internal'],
  ['Labels["shoal.domain"]', { Labels: { 'shoal.domain': 'news.shop.internal/login' } }, '--domain news.shop.internal'],
  [
    'ContainerSpec.Labels["shoal.domain"]',
    container({ Labels: { 'shoal.domain': 'shop.internal' } }),
    '--domain shop.internal',
  ],
  ['Labels["shoal.domain.redirect"]', domain({ 'shoal.domain.redirect': 'www.internal' }), '--domain www.internal'],
  ['Labels["shoal.domain.auth"]', domain({ 'shoal.domain.auth': 'secret:blog_users' }), '--secret blog_users'],
  [
    'Labels["shoal.domain.error-page"]',
    domain({ 'shoal.domain.error-page': 'config:blog_page' }),
    '--config blog_page',
  ],
  ['Labels["shoal.placement.avoid"]', { Labels: { 'shoal.placement.avoid': 'blog_db' } }],
  ['Labels["shoal.placement.with"]', { Labels: { 'shoal.placement.with': 'blog_later' } }],
  ['Labels["shoal.simulated"]', container({ Labels: { 'shoal.simulated': '' } })],
  ['Labels["shoal.future"]', { Labels: { 'shoal.future': '1' } }],
  ['Labels["com.docker.swarm.task.id"]', container({ Labels: { 'com.docker.swarm.task.id': 'x' } })],
  ['ContainerSpec.Labels["com.docker.stack.namespace"]', container({ Labels: inStack('blog') })],
]

test.serial('each forbidden setting is refused in a create, update, rollback and check, with its remedy', async (t) => {
  t.timeout(600_000)
  for (const [i, [field, parts, grant]] of refusedSettings().entries()) {
    const name = `shop_s${i}`
    const [plain, body] = [serviceBody(name), serviceBody(name, parts)]
    const refused = (answer: Answer, how: string): void => {
      const what = `${how} with ${JSON.stringify(parts)}: ${answer.text}`
      if (!t.is(answer.status, 403, what)) return
      t.true(message(answer).includes(field), what)
      t.is(/shoal stack allow shop (.*)$/.exec(message(answer))?.[1], grant, what)
    }
    for (const version of ['', '/v1.24', '/v1.41'])
      refused(await team.ask('ci', 'POST', `${version}/services/create`, body), `create ${version}`)
    refused(await team.ask('ci', 'POST', '/shoal/stacks/shop/check', { Services: [body] }), 'check')
    const isConflict = CONFLICT.test(message(await team.ask('ci', 'POST', '/services/create', body)))
    await team.must('ci', 'POST', '/services/create', plain)
    refused(await team.update('ci', body), 'update')
    refused(await team.update('ci', body, '', '/v1.24'), 'update in API 1.24')
    if (grant) {
      const [, kind = '', value = ''] = /^--(\S+) '?([^']*)/.exec(grant)!
      await allow('shop', kind, value)
      t.like(await team.update('ci', body), { status: 200 }, `${field} after ${grant}`)
      await allow('shop', kind, value, 'Remove')
    } else t.like(await team.update('admin', body), { status: 200 }, `${field} by an admin`)
    if (isConflict) t.like(await team.update('ci', body), { status: 200 }, `${field} is kept`)
    else {
      refused(await team.update('ci', plain), 'update of the stored service')
      refused(await team.ask('ci', 'POST', `/shoal/services/${name}/restart`), 'restart')
    }
    await team.update('admin', serviceBody(name, host({})))
    refused(await team.update('ci', plain, '&rollback=previous'), 'rollback')
    await team.must('ci', 'DELETE', `/services/${name}`)
  }
  // This label is misplaced on a container, so an admin cannot set it either.
  const gateway = serviceBody('shop_gateway', container({ Labels: { 'shoal.gateway': '' } }))
  t.like(await team.ask('ci', 'POST', '/services/create', gateway), { status: 403 })
})

test.serial('ordinary settings need no grant', async (t) => {
  const allowed: Parts[] = [
    container({ CapabilityDrop: ['ALL'], CapabilityAdd: ['CAP_NET_BIND_SERVICE'], OomScoreAdj: 500, User: '0' }),
    host({ ShmSize: 1 << 28, SecurityOpt: ['no-new-privileges:true'] }),
    privileges({ NoNewPrivileges: true, Seccomp: { Mode: 'default' }, CredentialSpec: null, SELinuxContext: null }),
    { task: { LogDriver: { Name: 'json-file', Options: { 'max-size': '10m' } } } },
    mount({ Type: 'tmpfs', TmpfsOptions: { Options: [['exec']] } }),
    mount({ Type: 'volume' }),
    volume('{{.Service.Name}}-{{.Task.Slot}}', { Labels: { 'shoal.home': 'one' } }),
    volume('shop_data_{{.Task.Slot}}', { DriverConfig: { Name: 'local' } }),
    file('Secret', 'shop_users'),
    network(
      { Target: 'shop_default', Aliases: ['database', 'blog_db', 'api.example.com'] },
      { Hostname: '{{.Node.Hostname}}' },
    ),
    domain({ 'shoal.domain.auth': 'secret:users', 'shoal.domain.error-page': 'config:page' }),
    { Labels: { 'shoal.placement.with': 'cache', 'shoal.placement': 'spread', 'shoal.prefer-local': 'true' } },
    { Labels: { 'shoal.autoscale': 'min=1,max=2,cpu=50' }, task: { Resources: { Reservations: { NanoCPUs: 1e8 } } } },
  ]
  for (const [i, parts] of allowed.entries()) {
    const answer = await team.ask('ci', 'POST', '/services/create', serviceBody(`shop_a${i}`, parts))
    t.is(answer.status, 201, answer.text)
  }
  const own = serviceBody('shop_store', volume('shop_store', { Labels: inStack('shop') }))
  await team.must('ci', 'POST', '/services/create', own)
  await team.must('admin', 'POST', '/services/create', { ...serviceBody('exporter', volume('shop_store')), Labels: {} })
  t.like(await team.update('ci', own), { status: 200 }, "a volume stays the stack's when an admin mounts it later")
  const sameShortName = serviceBody('shop_db', network({ Target: 'proxy', Aliases: ['db', 'shop_database', 'shopdb'] }))
  t.like(await team.ask('ci', 'POST', '/services/create', sameShortName), { status: 201 })
})

test.serial(
  "another stack's certificate, and a command in a service with forbidden settings, are refused",
  async (t) => {
    const tls = serviceBody('shop_tls', domain({ 'shoal.domain.tls': 'secret:blog_users' }))
    t.regex(message(await team.ask('ci', 'POST', '/services/create', tls)), /shoal.domain.tls.*--secret blog_users$/s)

    await allow('shop', 'backup-target', 'default')
    const Labels = { ...BACKUP, 'shoal.backup.command': 'dump' }
    await team.must('ci', 'POST', '/services/create', serviceBody('shop_dump', volume('shop_dumps', { Labels })))
    const agent = container({ ...volume('shop_state').container, HostConfig: { Privileged: true } })
    await team.must('admin', 'POST', '/services/create', serviceBody('shop_agent', agent))
    const answer = await team.ask(
      'ci',
      'POST',
      '/services/create',
      serviceBody('shop_cmd', volume('shop_state', { Labels })),
    )
    t.regex(message(answer), /shoal.backup.command.*could run in another service/)
  },
)

test.serial('the forbidden settings of networks, secrets and configs are refused', async (t) => {
  const [overlay, data] = [{ Driver: 'overlay' }, { Data: btoa('x') }]
  const cases: [kind: string, field: string, body: Json][] = [
    ['network', 'Driver', {}],
    ['network', 'Driver', { Driver: 'macvlan', Scope: 'swarm' }],
    ['network', 'Ingress', { ...overlay, Ingress: true }],
    ['network', 'ConfigFrom', { ...overlay, ConfigFrom: { Network: 'lan' } }],
    ['network', 'IPAM.Options', { ...overlay, IPAM: { Options: { a: 'b' } } }],
    ['network', 'Options[', { ...overlay, Options: { 'com.docker.network.driver.overlay.vxlanid_list': '4097' } }],
    ['network', 'shoal.gateway', { ...overlay, Labels: inStack('shop', { 'shoal.gateway': '' }) }],
    ['secret', 'Driver', { Driver: { Name: 'vault' } }],
    ...['network', 'secret', 'config', 'service'].flatMap((kind): [string, string, Json][] => {
      const base = kind === 'network' ? overlay : kind === 'service' ? serviceBody('shop_new') : data
      return [
        [kind, 'does not begin with shop_', { ...base, Name: 'blog_new' }],
        [kind, 'belong to stack shop_eu', { ...base, Name: 'shop_EU_new' }],
        [kind, 'com.docker.stack.namespace=shop', { ...base, Labels: {} }],
        [kind, 'not a deployer of stack blog', { ...base, Name: 'blog_new', Labels: inStack('blog') }],
      ]
    }),
  ]
  for (const [kind, field, body] of cases) {
    const answer = await team.ask('ci', 'POST', `/${kind}s/create`, {
      Name: 'shop_new',
      Labels: inStack('shop'),
      ...body,
    })
    t.true(answer.status === 403 && message(answer).includes(field), `${kind} ${field}: ${answer.text}`)
  }
})
