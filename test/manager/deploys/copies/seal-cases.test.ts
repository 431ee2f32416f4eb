// Each condition of the seal, and what the leader removes from a service to meet it (docs/reference/copies.md, "The seal").
import * as proto from '#proto'
import { type Mount, MountType, ProjectCopyState } from '#proto'
import type { PlanJson } from '../../../../src/common/api/project-plan.js'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { checkCopy, checkCopyTarget, recordCopy, withCopy } from '../../../../src/manager/deploys/copies/plan.js'
import { admitToCopy, sealViolations } from '../../../../src/manager/deploys/copies/seal.js'
import { sealedRequest } from '../../../../src/manager/deploys/copies/sealed-request.js'
import { copyOf } from '../../../../src/manager/deploys/projects/copy-record.js'
import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import {
  bind,
  copyRecord,
  DATA,
  dataMount,
  GROUP,
  member,
  network,
  SHOP,
  SOCKET,
  withHost,
} from '../../support/project.js'
import { annotations, type ServiceOptions, serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, type Change, mount, put } from '../../support/state.js'
import { admissionOf, type Cases, testTable } from '../../support/table.js'

const { PROJECT_COPY_READY, PROJECT_COPY_EMPTY, PROJECT_COPY_CLEARING, PROJECT_COPY_REMOVING } = ProjectCopyState
const OWN = { [STACK_LABEL]: 'staging' }
const logDriver = (name: string): ServiceOptions => ({ task: { logDriver: { name, options: {} } } })
const ready = (fields: Partial<proto.ProjectCopy> = {}): Change =>
  copyRecord('staging', { state: PROJECT_COPY_READY, ...fields })

/** The second service of the copy. The first one meets the seal, and so does the first mount of this one. */
const web = (options: ServiceOptions = {}, ...mounts: Mount[]): Change =>
  member('staging_web', [mount('staging_files', OWN), ...mounts], { ...logDriver('local'), ...options })
const mounting = (...mounts: Mount[]): Change => web({}, ...mounts)
const onNetwork = (name: string): Change => web({ networks: ['staging_default', name] })
const STAGING = [
  ...SHOP,
  ready(),
  network('staging_default', { internal: true }),
  member('staging_db', [mount('staging_db', OWN)], logDriver('local')),
  web(),
]

const requestOf = (tx: Transaction, stack: string, fields: Partial<proto.DeployRequest> = {}): proto.DeployRequest =>
  proto.DeployRequest.create({
    stack,
    services: servicesOf(tx, stack).map(({ spec }) => proto.DeployedService.create({ spec })),
    ...fields,
  })
const violations = (tx: Transaction, fields: Partial<proto.DeployRequest> = {}): string =>
  sealViolations(tx, requestOf(tx, 'staging', fields), copyOf(tx, 'staging')!).join('\n')
/** The pattern of exactly one violation, of the second service. */
const only = (text: string): RegExp => new RegExp(`^service staging_web: ${text}[^\\n]*$`)

testTable('a sealed service reaches only the networks of its copy', STAGING, violations, {
  sealed: [''],
  'no network at all': ['', web({ networks: ['none'] })],
  'the default bridge': [only("it is on its node's default bridge"), web({ networks: [] })],
  "the host's network": [only('network host is outside'), onNetwork('host')],
  "production's network, even if it is internal": [
    only('network shop_default is outside'),
    network('shop_default', { internal: true }),
    onNetwork('shop_default'),
  ],
  'an unknown network with its prefix': [only('network staging_x is outside'), onNetwork('staging_x')],
  'not internal': [only('network staging_x must be an internal'), network('staging_x'), onNetwork('staging_x')],
  'not internal, in an open copy': ['', ready({ isOpen: true }), network('staging_x'), onNetwork('staging_x')],
  ...Object.fromEntries(
    Object.entries({
      attachable: { attachable: true },
      macvlan: { driverConfig: { name: 'macvlan', options: {} } },
      'configured on the nodes': { configFrom: 'lan' },
    }).map(([name, fields]): [string, Cases[string]] => [
      `${name}, also in an open copy`,
      [
        only('network staging_x must be'),
        ready({ isOpen: true }),
        network('staging_x', { internal: true, ...fields }),
        onNetwork('staging_x'),
      ],
    ]),
  ),
  'a published port': [
    only('it publishes a port'),
    web({ spec: { endpoint: proto.EndpointSpec.create({ ports: [proto.PortConfig.create({ targetPort: 80 })] }) } }),
  ],
})

const DOMAINS = { 'shoal.domain': 'staging.example:80,shop.example:80' }
testTable("a sealed service has none of production's domains, jobs, labels and log servers", STAGING, violations, {
  'its second domain': [
    only('it has the domain shop.example'),
    ready({ domainNames: ['staging.example'] }),
    web({ labels: DOMAINS }),
  ],
  "a domain in its containers' labels": [
    only('it has the domain shop.example'),
    ready({ domainNames: ['staging.example'] }),
    web({ container: { labels: DOMAINS } }),
  ],
  'its own domains': ['', ready({ domainNames: ['staging.example', 'shop.example'] }), web({ labels: DOMAINS })],
  'a schedule': [only('it is a scheduled job'), web({ spec: { schedule: proto.Schedule.create({ cron: '@daily' }) } })],
  'the label of a schedule': [only('it is a scheduled job'), web({ labels: { 'shoal.schedule': '@daily' } })],
  'an address job': [
    only('it is a scheduled job or an address job'),
    web({ labels: { 'shoal.address-job.ttl': '60s' } }),
  ],
  ...Object.fromEntries(
    ['shoal.dump', 'shoal.survive', 'shoal.min-available', 'Traefik.enable', 'caddy', 'caddy_1.reverse_proxy'].map(
      (key): [string, Cases[string]] => [key, [only(`it has the label ${key}`), web({ labels: { [key]: '1' } })]],
    ),
  ),
  'a label that only begins like one of Caddy': ['', web({ labels: { caddyshack: '1' } })],
  'json-file': ['', web(logDriver('json-file'))],
  'a log server': [only('it has the log driver syslog'), web(logDriver('syslog'))],
  "its node's log driver": [only('it has the log driver of its node'), web(logDriver(''))],
})

const withDriver = (name: string, options: Record<string, string>): Mount =>
  mount('staging_x', OWN, { volumeDriver: { name, options } })
const FOREIGN = 'is external, or belongs to another stack'
testTable(
  'a sealed service mounts only its own volumes, and reads only harmless paths of its node',
  STAGING,
  violations,
  {
    ...Object.fromEntries(
      [
        '/',
        '/etc',
        '/etc/ssl',
        '/etc/ssl/private',
        '/etc/ssl/certs-old',
        '/etc/ssl/certs/../private',
        '/usr/share/zoneinfo/{{.Node.ID}}',
        '/var/run/docker.sock',
        '/srv/data',
      ].map((path): [string, Cases[string]] => [
        path,
        [/^service staging_web: it mounts \S+ of its node[^\n]*$/, mounting(bind(path))],
      ]),
    ),
    'harmless paths': [
      '',
      mounting(
        ...['/etc/localtime', '/etc/timezone', '/usr/share/zoneinfo/UTC', '/etc/ssl/certs'].map((path) => bind(path)),
      ),
    ],
    'a harmless path that is writable': [
      only('it mounts /etc/ssl/certs'),
      mounting(bind('/etc/ssl/certs', { readonly: false })),
    ],
    'a harmless path of another type': [
      only('it mounts /etc/localtime'),
      mounting(bind('/etc/localtime', { type: MountType.CLUSTER_VOLUME })),
    ],
    'no volume can replace a socket': [/docker.sock of its node: remove that mount$/, mounting(SOCKET)],
    'a tmpfs, an image and an anonymous volume': [
      '',
      mounting(mount('', {}, { type: MountType.TMPFS }), mount('files', {}, { type: MountType.IMAGE }), mount('')),
    ],
    'a volume that is a tmpfs': ['', mounting(withDriver('local', { type: 'tmpfs', device: 'tmpfs' }))],
    "a volume that is its node's root": [
      only('volume staging_x has a plugin or driver options'),
      mounting(withDriver('local', { type: 'none', o: 'bind', device: '/' })),
    ],
    NFS: [only('volume staging_x has a plugin'), mounting(withDriver('local', { type: 'nfs', device: ':/data' }))],
    'a plugin': [only('volume staging_x has a plugin'), mounting(withDriver('rexray', {}))],
    "production's volume, read-only and with the copy's label": [
      only(`volume shop_db ${FOREIGN}`),
      mounting(s.readOnly('shop_db', OWN)),
    ],
    "its own name with another stack's label": [
      only(`volume staging_x ${FOREIGN}`),
      mounting(mount('staging_x', { [STACK_LABEL]: 'shop' })),
    ],
    "another stack's group": [
      only(`volume staging_x ${FOREIGN}`),
      s.group('staging_data.group', 'w1', []),
      s.labelled('staging_data.group', { [STACK_LABEL]: 'shop' }),
      mounting(mount('staging_x', { ...OWN, 'shoal.group': 'data' })),
    ],
    'a size': ['', mounting(mount('staging_x', { ...OWN, 'shoal.size': '1G' }))],
    ...Object.fromEntries(
      ['shoal.standby', 'shoal.failover.max-loss', 'shoal.restore-points', 'shoal.backup', 'shoal.backup.command'].map(
        (key): [string, Cases[string]] => [
          key,
          [only(`volume staging_x has the label ${key}`), mounting(mount('staging_x', { ...OWN, [key]: '1' }))],
        ],
      ),
    ),
  },
)

const HOOKS = [proto.LifecycleHook.create(), proto.LifecycleHook.create({ privileged: true })]
const access = (setting: string, options: ServiceOptions): Cases[string] => [
  only(`${setting} gives it access to its node`),
  web(options),
]
const adding = (capability: string): ServiceOptions => ({ container: { capabilityAdd: ['CAP_CHOWN', capability] } })
testTable('a sealed service cannot leave its container', STAGING, violations, {
  privileged: access('privileged', withHost({ privileged: true })),
  pre_start: access('a privileged hook', withHost({}, { preStart: HOOKS })),
  post_start: access('a privileged hook', withHost({}, { postStart: HOOKS })),
  pre_stop: access('a privileged hook', withHost({}, { preStop: HOOKS })),
  devices: access('devices', withHost({ devices: [proto.DeviceMapping.create()] })),
  'device rules': access('device_cgroup_rules', withHost({ deviceCgroupRules: ['b *:* r'] })),
  pid: access('pid: host', withHost({ pidMode: 'host' })),
  ipc: access('ipc: host', withHost({ ipcMode: 'host' })),
  "a container's ipc": access('ipc: container:x', withHost({ ipcMode: 'container:x' })),
  runtime: access('runtime: other', withHost({}, { runtime: 'other' })),
  systempaths: access(
    'security_opt: systempaths=unconfined',
    withHost({ securityOptions: ['no-new-privileges', 'systempaths=unconfined'] }),
  ),
  'all capabilities': access('cap_add: ALL', adding('all')),
  ...Object.fromEntries(
    ['BPF', 'DAC_READ_SEARCH', 'MAC_ADMIN', 'MAC_OVERRIDE', 'SYS_ADMIN', 'SYS_BOOT', 'SYS_MODULE', 'SYS_RAWIO'].map(
      (name) => [name, access(`cap_add: ${name}`, adding(`cap_${name.toLowerCase()}`))],
    ),
  ),
  ...Object.fromEntries(
    (['networkService', 'pidService', 'ipcService'] as const).map((key) => [
      key,
      access('a namespace of service shop_db', withHost({}, { [key]: 'shop_db' })),
    ]),
  ),
  'a namespace of an unknown service': access('a namespace of service other', withHost({}, { pidService: 'other' })),
  "a namespace of another stack's service with its prefix": [
    only('a namespace of service staging_x'),
    s.service('staging_x', [], { labels: { [STACK_LABEL]: 'shop' } }),
    web(withHost({}, { pidService: 'staging_x' })),
  ],
  'harmless settings': [
    '',
    web(
      withHost(
        { pidMode: 'private', ipcMode: 'shareable' },
        { networkService: 'staging_db', pidService: 'staging_new', preStart: HOOKS.slice(0, 1) },
      ),
    ),
  ],
})

testTable(
  "a sealed service does not get another stack's volume whose name has the copy's prefix",
  [...STAGING, s.home('staging_x', 'w1')],
  (tx) => {
    const spec = serviceSpec('staging_web', { ...logDriver('local'), networks: ['none'], volumes: ['staging_x'] })
    return violations(tx, { services: [proto.DeployedService.create({ spec })] })
  },
  {
    'its own': ['', s.labelled('staging_x', OWN)],
    "another stack's": [only(`volume staging_x ${FOREIGN}`), s.labelled('staging_x', { [STACK_LABEL]: 'shop' })],
  },
)

for (const kind of ['secret', 'config'] as const) {
  const stored = (name: string, stack: string): Change =>
    put(kind, {
      ...proto.Secret.create(),
      ...proto.Config.create(),
      id: name,
      spec: { ...proto.SecretSpec.create(), annotations: { name, labels: { [STACK_LABEL]: stack } } },
    } as never)
  const written = ['staging_a', 'staging_b', 'token'].map((name) =>
    proto.SecretSpec.create({ annotations: annotations(name) }),
  )
  testTable(
    `a copy writes only its own ${kind}s`,
    STAGING,
    (tx) => violations(tx, { [`${kind}s`]: written }).match(/(?<=^\w+ )\w+/gm),
    {
      'new ones need its prefix': [['token']],
      'it has the name already': [null, stored('token', 'staging')],
      'another stack has a name with its prefix': [['staging_b', 'token'], stored('staging_b', 'shop')],
    },
  )
}

const admitted = (name: string): Change => admissionOf({ admission: { validateService: admitToCopy } }, name)
testTable("each change of a copy's service is checked", STAGING, admitted('staging_web'), {
  sealed: [''],
  'not sealed': [/^refused: stack staging is a sealed copy:\n.*mounts \/ of its node/, mounting(bind('/'))],
  'before the data': [/^refused: .*without its data/, ready({ state: PROJECT_COPY_EMPTY })],
  'while the data is removed': [/^refused: .*whose data is being removed/, ready({ state: PROJECT_COPY_CLEARING })],
  'it leaves the copy': [
    /^refused: .*\n.*staging_web is outside the copy/,
    s.service('staging_web', [], { labels: { [STACK_LABEL]: 'other' } }),
  ],
})
testTable('no other service joins a copy', STAGING, admitted('shop_web'), {
  'the seal does not apply to it': ['', member('shop_web', [SOCKET])],
  'its second network': [
    /^refused: stack staging is a sealed copy:\n.*shop_web is outside the copy/,
    member('shop_web', [], { networks: ['shop_default', 'staging_default'] }),
  ],
})

const copying = (source: string, fields: Partial<proto.CopyRequest> = {}): Partial<proto.DeployRequest> => ({
  project: proto.ProjectRequest.create({ copy: proto.CopyRequest.create({ source, ...fields }) }),
})
const deployer = (...stacks: string[]): Partial<proto.DeployRequest> => ({
  caller: proto.Caller.create({ user: 'ci', role: proto.UserRole.DEPLOYER, stacks }),
})
const target = (title: string, stack: string, fields: Partial<proto.DeployRequest>, cases: Cases): void =>
  testTable(title, STAGING, (tx) => checkCopyTarget(tx, requestOf(tx, stack, fields)), cases)
const NO_COPY = /^refused: stack test exists, and is no copy/

target('--copy-of replaces the data of no stack but a copy', 'test', copying('shop'), {
  'a new name': [undefined],
  'a copy': [undefined, copyRecord('test'), s.service('test_web')],
  'a stack with a service': [NO_COPY, s.service('test_web')],
  'a stack with only a volume': [NO_COPY, s.labelled('test_db', { [STACK_LABEL]: 'test' })],
  'a stack with only data on a node': [NO_COPY, s.copy('w2', 'test_db', { stack: 'test' })],
  'a stack in its first deploy': [
    NO_COPY,
    put('deployment', proto.Deployment.create({ id: 'd', stack: 'test', isCurrent: true })),
  ],
  'a copy that is being removed': [
    /^refused: the copy test is being removed/,
    copyRecord('test', { state: PROJECT_COPY_REMOVING }),
  ],
})
target('a copy is not its own source', 'staging', copying('staging'), { itself: [/^refused: .*copy of itself/] })
target('the source has to exist', 'staging', copying('shoop'), { misspelt: [/^refused: stack shoop not found/] })
target(
  'a deployer needs the source for its data',
  'staging',
  { ...copying('shop'), ...deployer('staging') },
  { refused: [/^refused: .*stack shop/] },
)
target(
  'a deployer needs the source to open a copy',
  'staging',
  { ...copying('', { opens: true }), ...deployer('staging') },
  { refused: [/^refused: .*stack shop/] },
)
target(
  'a deployer of both stacks may copy',
  'staging',
  { ...copying('shop'), ...deployer('staging', 'shop') },
  { accepted: [undefined] },
)
target('only a copy can be opened', 'shop', copying('', { opens: true }), {
  refused: [/^refused: stack shop is no copy/],
})

testTable('a deploy of a copy is checked against its seal', STAGING, (tx) => checkCopy(tx, requestOf(tx, 'staging')), {
  sealed: [undefined],
  'not sealed': [/^refused: .*sealed copy:\n.*privileged/, web(withHost({ privileged: true }))],
  'without data': [/^refused: .*without its data/, ready({ state: PROJECT_COPY_EMPTY })],
})

/** The leader's request for the copy "test" of shop. */
const sealedShop = (tx: Transaction): proto.DeployRequest =>
  sealedRequest(tx, {
    id: 'd',
    source: 'shop',
    stack: 'test',
    services: requestOf(tx, 'shop').services,
    ownerDeploymentId: 'owner',
  })

/** Returns the services of that copy, and what the seal still refuses in it. */
function leftUnsealed(tx: Transaction): string {
  const request = sealedShop(tx)
  const names = request.services.map(({ spec }) => spec!.annotations!.name)
  return [names.join(' '), ...sealViolations(tx, request, proto.ProjectCopy.create())].join('\n')
}
const BOTH = 'test_db test_web'
testTable("the leader's own copy meets the seal, or keeps what the seal refuses", SHOP, leftUnsealed, {
  plain: [BOTH],
  'ports, domains, labels and a log server': [
    BOTH,
    member('shop_web', [], {
      ...logDriver('syslog'),
      labels: { ...DOMAINS, 'shoal.dump': 'auto' },
      container: { labels: { 'traefik.enable': 'true', ...DOMAINS } },
      spec: { endpoint: proto.EndpointSpec.create({ ports: [proto.PortConfig.create({ targetPort: 80 })] }) },
    }),
  ],
  'an attachable network, and one of another stack': [
    BOTH,
    network('shop_default', { attachable: true }),
    network('proxy_net'),
    member('shop_web', [], { networks: ['shop_default', 'proxy_net'] }),
  ],
  'a standby, and a writable time zone': [
    BOTH,
    member('shop_web', [dataMount({ ...DATA, 'shoal.standby': '10s' }), bind('/etc/localtime', { readonly: false })]),
  ],
  'namespaces of its own services': [
    BOTH,
    member('shop_web', [], withHost({}, { networkService: 'shop_db', pidService: 'shop_db', ipcService: 'shop_db' })),
  ],
  'scheduled jobs': [
    BOTH,
    all(
      member('shop_a', [], { labels: { 'shoal.schedule': '@daily' } }),
      member('shop_b', [], { spec: { schedule: proto.Schedule.create({ cron: '@daily' }) } }),
    ),
  ],
  "another stack's volume": [
    /\nservice test_web: volume blog_db is external/,
    member('shop_web', [mount('blog_db', { [STACK_LABEL]: 'blog' })]),
  ],
  "the node's root": [/\nservice test_web: it mounts \/ of its node/, member('shop_web', [bind('/')])],
  "the node's network": [/\nservice test_web: network host is outside/, member('shop_web', [], { networks: ['host'] })],
})

/** Tests the specification that the leader's copy "test" gives the service shop_web. */
const testSealed = (title: string, read: (spec: proto.ServiceSpec) => unknown, cases: Cases): void =>
  testTable(title, SHOP, (tx) => read(sealedShop(tx).services[1]!.spec!), cases)
const OF_SHOP = { [STACK_LABEL]: 'shop' }
testSealed(
  "the leader's copy renames only its source's volumes, and makes only harmless paths read-only",
  ({ task }) => task!.container!.mounts.map(({ source, readonly }) => (readonly ? `${source}:ro` : source)),
  {
    'two volumes': [['test_db', 'test_files'], member('shop_web', [dataMount(), mount('shop_files', OF_SHOP)])],
    'a name that contains the service': [
      ['{{.Service.Name}}-data'],
      member('shop_web', [mount('{{.Service.Name}}-data', OF_SHOP)]),
    ],
    'two writable paths': [
      ['/etc/localtime:ro', '/srv/data'],
      member('shop_web', [bind('/etc/localtime', { readonly: false }), bind('/srv/data', { readonly: false })]),
    ],
  },
)
testSealed(
  "the leader's copy places its services beside each other, not beside production's",
  ({ annotations }) => annotations!.labels['shoal.placement.with'],
  {
    'a service of its source, and another': [
      'test_db,proxy',
      member('shop_web', [], { labels: { 'shoal.placement.with': 'shop_db,proxy' } }),
    ],
  },
)
testSealed(
  "the leader's copy names its source's secrets in full, since the copy has another prefix",
  ({ task }) => task!.container!.labels['shoal.secret-env'],
  {
    'a variable from a secret': [
      'TOKEN=shop_token',
      member('shop_web', [], {
        container: {
          labels: { ...OF_SHOP, 'shoal.secret-env': 'TOKEN=token' },
          secrets: [proto.SecretReference.create({ secretId: 'id', secretName: 'shop_token' })],
        },
      }),
    ],
    none: [undefined],
  },
)
testSealed("the leader's copy gives no network to a service without one", ({ task }) => task!.networks[0]!.target, {
  none: ['none', member('shop_web', [], { networks: ['none'] })],
})
testTable(
  "the networks of the leader's copy keep only the options of overlay networks",
  SHOP,
  (tx) => sealedShop(tx).networks.map((spec) => [spec.annotations!.name, spec.driverConfig!.options]),
  {
    encrypted: [
      [['test_default', { encrypted: '' }]],
      network('shop_default', { driverConfig: { name: 'overlay', options: { encrypted: '' } } }),
    ],
    macvlan: [
      [['test_default', {}]],
      network('shop_default', { driverConfig: { name: 'macvlan', options: { parent: 'eth0' } } }),
    ],
  },
)

const deploysCopy = (title: string, fields: Partial<proto.DeployRequest>, cases: Cases): void =>
  testTable(
    title,
    STAGING,
    (tx) => {
      const request = requestOf(tx, 'staging', fields)
      checkCopy(tx, request)
      recordCopy(tx, request)
      const { isOpen, state } = copyOf(tx, 'staging')!
      return `${isOpen ? 'open' : 'sealed'}, ${state === PROJECT_COPY_READY ? 'with' : 'without'} data`
    },
    cases,
  )
deploysCopy('a deploy opens a copy only with --open', {}, { 'without it': ['sealed, with data'] })
deploysCopy('--open applies to the networks of its own deploy', copying('', { opens: true }), {
  'one is not internal': ['open, with data', network('staging_default')],
})
deploysCopy('a copy does not count as having its data when its deploy is accepted', copying('shop'), {
  'it is empty': ['sealed, without data', ready({ state: PROJECT_COPY_EMPTY })],
})

testTable(
  '--copy-of meets the seal, and replaces an earlier copy only after a confirmation',
  [...STAGING, ...['m1', 'w1', 'w2', 'w3'].map((id) => s.reports(id, { volumeFreeBytes: 100 * s.GIB }))],
  (tx) => {
    const request = requestOf(tx, 'staging', copying('shop'))
    for (const { id } of copyOf(tx, 'staging') ? [] : servicesOf(tx, 'staging')) tx.remove('service', id)
    const plan = { json: { Warnings: [] } as unknown as PlanJson, deployment: null, takeover: null, phaseNeeds: {} }
    const { json, deployment } = withCopy(tx, request, plan, new Map())
    return [
      `copy ${deployment!.copy!.volume}`,
      ...json.Copy!.EmptyVolumes.map((name) => `${name} starts empty`),
      ...json.Removals.map(({ ID }) => `confirm the removal of ${ID}`),
    ]
  },
  {
    'the first copy': [[`copy ${GROUP}`, 'staging_files starts empty'], s.remove('projectRecord', 'staging')],
    'a later one': [[`copy ${GROUP}`, 'staging_files starts empty', 'confirm the removal of data/staging']],
    "it would mount its node's root": [/^refused: cannot make staging a sealed copy.*mounts \//s, mounting(bind('/'))],
    'new data is not open, although the earlier copy was': [
      /^refused: .*must be an internal/s,
      all(ready({ isOpen: true }), network('staging_default')),
    ],
    "a node with the earlier copy's data is down": [
      /^refused: .*the present copy cannot be removed: w3 has data/s,
      all(s.copy('w3', 'staging_db', { stack: 'staging' }), s.down('w3')),
    ],
  },
)
