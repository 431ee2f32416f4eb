// What a copy leaves out, and what protects a project's updates (docs/reference/rehearsals.md).
import * as proto from '#proto'
import { gapText, type UpdateGapKind } from '../../../../src/common/api/update-safety.js'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { imagesOfTask } from '../../../../src/common/rules/task-images.js'
import type { ChecklistFacts } from '../../../../src/manager/checklist/index.js'
import { updates } from '../../../../src/manager/checklist/update-checks.js'
import { omittedOf } from '../../../../src/manager/deploys/copies/copied-service.js'
import { requestedUpdateSafety } from '../../../../src/manager/deploys/deployments/pending-safety.js'
import { holdGap } from '../../../../src/manager/deploys/rehearsals/hold-gap.js'
import { copyRequestOf } from '../../../../src/manager/deploys/rehearsals/rehearsal-request.js'
import { type SafetyInput, updateSafety } from '../../../../src/manager/deploys/rehearsals/update-safety.js'
import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import { rehearsalFlags, scheduledUses } from '../../../../src/manager/deploys/updates/scheduled-uses.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import {
  bind,
  DATA,
  data,
  dataMount,
  GROUP,
  member,
  network,
  SHOP,
  SOCKET,
  settings,
  UNSIZED,
  withHost,
} from '../../support/project.js'
import { type ServiceOptions, serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { type Change, mount, put } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'

const OWN = { [STACK_LABEL]: 'shop' }
const specsOf = (tx: Transaction) => servicesOf(tx, 'shop').map(({ spec }) => spec!)
const agent = (mounts: proto.Mount[], options?: ServiceOptions): Change => member('shop_agent', mounts, options)
const joining = (name: string, owner: string, ...mounts: proto.Mount[]): Change =>
  member(name, mounts, withHost({}, { networkService: owner }))
const withEnv = (...env: string[]): ServiceOptions => ({ container: { env } })
const FOR_SOCKET = 'shop_agent mounts /var/run/docker.sock of its node'

testTable(
  "a copy leaves out the services that cannot be sealed, and never one that writes the project's data",
  SHOP,
  (tx) => [...omittedOf(specsOf(tx))].map((entry) => entry.join(' ')),
  {
    'all can be sealed': [[], agent([bind('/etc/localtime')])],
    'a socket': [[FOR_SOCKET], agent([bind('/etc/localtime'), SOCKET])],
    'two sidecars': [
      [FOR_SOCKET, "shop_exporter uses its node's network"],
      agent([SOCKET]),
      member('shop_exporter', [], { networks: ['host'] }),
    ],
    privileged: [['shop_agent has access to its node (privileged)'], agent([], withHost({ privileged: true }))],
    'it reads an external volume': [
      ['shop_agent mounts the volume media, which is external or has a driver'],
      agent([s.readOnly('media')]),
    ],
    'it only reads the data': [[FOR_SOCKET], agent([SOCKET, dataMount(DATA, { readonly: true })])],
    'it writes a cache and an anonymous volume': [
      [FOR_SOCKET],
      agent([SOCKET, mount('shop_cache', { ...OWN, 'shoal.home': 'none' }), mount('')]),
    ],
    'it writes only to memory': [
      [FOR_SOCKET],
      agent([
        SOCKET,
        mount('shop_tmp', OWN, { volumeDriver: { name: 'local', options: { type: 'tmpfs', device: 'tmpfs' } } }),
        mount('tmpfs', {}, { type: proto.MountType.TMPFS }),
        mount('files', {}, { type: proto.MountType.IMAGE }),
      ]),
    ],
    'an anonymous volume can be sealed': [[], agent([mount('')])],
    'it reads a volume of the project on NFS': [
      ['shop_agent mounts the volume shop_media, which is external or has a driver'],
      agent([mount('shop_media', OWN, { readonly: true, volumeDriver: { name: 'local', options: { type: 'nfs' } } })]),
    ],
    'its second volume is writable': [[], agent([SOCKET, s.readOnly('shop_files', OWN), dataMount()])],
    'it writes an external volume': [[], agent([mount('media')])],
    'it writes a path of its node': [[], agent([bind('/srv/uploads', { readonly: false })])],
    'it has a database': [[], agent([SOCKET], withEnv('A=1', 'DATABASE_URL=postgres://app@db/app'))],
    'others share its namespaces': [
      [
        FOR_SOCKET,
        'shop_a shares a namespace or the mounts of shop_agent',
        'shop_b shares a namespace or the mounts of shop_a',
      ],
      agent([SOCKET]),
      joining('shop_b', 'shop_a'),
      joining('shop_a', 'shop_agent'),
    ],
    'one of those writes data': [
      [],
      agent([SOCKET]),
      joining('shop_a', 'shop_agent'),
      joining('shop_b', 'shop_a', dataMount()),
    ],
    'nothing else would be left': [[], s.remove('service', 'shop_db'), member('shop_web', [SOCKET])],
    'a scheduled job is in no copy anyway': [[], agent([SOCKET], { labels: { 'shoal.schedule': '@daily' } })],
  },
)

testTable(
  'a service waits for the dependencies of one that is left out',
  [...SHOP, agent([SOCKET])],
  (tx) => {
    const steps = [
      ['shop_web', 'shop_agent'],
      ['shop_agent', 'shop_db'],
    ].map(([name, other]) =>
      proto.DeploymentStep.create({
        name: name!,
        dependencies: [{ name: other!, condition: 'service_started', isOptional: false }],
      }),
    )
    const { services } = copyRequestOf(tx, { id: 'd', stack: 'shop', steps }, 'new')
    const names = services.map(({ spec, dependencies }) =>
      [spec!.annotations!.name, ...dependencies.map(({ name }) => name)].join('>'),
    )
    return names.join(' ').replace(/shop-rehearsal-\w{4}_/g, '')
  },
  { 'through a sidecar': ['db web>db'] },
)

const database = (image: string, target = '/data', ...env: string[]): Change =>
  member('shop_db', [dataMount(DATA, { target })], { image, container: { env } })

testTable(
  'on the copy, the present MariaDB or MySQL recovers its files before another image gets them',
  SHOP,
  (tx) => {
    const spec = structuredClone(tx.byName('service', 'shop_db')!.spec!)
    spec.task!.container!.image = 'next'
    const steps = [proto.DeploymentStep.create({ name: 'shop_db', action: proto.StepAction.STEP_UPDATE, spec })]
    const images = (revision: 'new' | 'present'): string[] =>
      imagesOfTask(
        copyRequestOf(tx, { id: 'd', stack: 'shop', steps }, revision).services.find(({ spec }) =>
          spec!.annotations!.name.endsWith('_db'),
        )!.spec!.task,
      )
    return [images('new').join(' '), images('present').length]
  },
  {
    MariaDB: [['next mariadb:10.5', 1], database('mariadb:10.5')],
    'an own image': [['next own', 1], database('own', '/var/lib/mysql')],
    'the same image': [['next', 1], database('next', '/var/lib/mysql')],
    'a client': [['next', 1], database('mysql:8', '/dumps', 'MYSQL_HOST=db')],
    PostgreSQL: [['next', 1], database('postgres:17')],
  },
)

const assess = (tx: Transaction, input: Partial<SafetyInput> = {}) =>
  updateSafety({ view: tx, stack: 'shop', manifest: tx.get('projectRecord', 'shop')!.manifest, ...input })
const gapsOf =
  (kinds: readonly UpdateGapKind[], input: Partial<SafetyInput> = {}): Change =>
  (tx) =>
    assess(tx, input)
      .Gaps.flatMap((gap) => (kinds.includes(gap.Kind) ? gapText(gap) : []))
      .join('\n')
const users =
  (...stacks: string[]): Change =>
  (tx) =>
    tx.update('cluster', {
      ...tx.cluster()!,
      access: proto.AccessState.create({
        users: [proto.User.create({ name: 'ci', role: proto.UserRole.DEPLOYER, stacks })],
      }),
    })
const quota = (id: string): Change => put('stackQuota', proto.StackQuota.create({ id }))
const WRITABLE = { readonly: false }

/** The obstacles to a rehearsal, which hold before and after the deploy of the services. */
const OBSTACLES: Cases = {
  none: [''],
  'a sidecar with a socket': ['', agent([SOCKET])],
  'a writer with a socket': [
    /^service shop_db mounts \S+ of its node, and cannot be left out of the copy, since it writes the project's data: if the service works without that, remove it[^\n]*$/,
    member('shop_db', [dataMount(), SOCKET]),
  ],
  'the owner of the namespace of a writer': [
    /^service shop_agent mounts .*since the copy needs it/,
    agent([SOCKET]),
    joining('shop_db', 'shop_agent', dataMount()),
  ],
  'a writer that reads a path': [
    /: unless the host itself updates that path, bring it in with `shoal protect --import \/srv\/conf`/,
    member('shop_db', [dataMount(), bind('/srv/conf')]),
  ],
  'a path with data': [
    /^shop_web writes to \/srv\/a, [^\n]*--import \/srv\/a`[^\n]*\nshop_web writes to \/srv\/b, [^\n]*$/,
    member('shop_web', [bind('/srv/a', WRITABLE), bind('/srv/b', WRITABLE)]),
  ],
  'a writer that reads the time zone': ['', member('shop_db', [dataMount(), bind('/etc/localtime')])],
  'a scheduled job that writes data with a socket': [
    '',
    agent([dataMount(), SOCKET], { labels: { 'shoal.schedule': '@daily' } }),
  ],
  'a global service cannot import': [
    /data: mount it read-only, or use a named volume$/,
    member('shop_web', [bind('/srv/a', WRITABLE)], s.GLOBAL),
  ],
  '/tmp has no data, and cannot be imported': [
    /^service shop_web mounts \/tmp\/a of its node, .*: if the service works without that[^\n]*$/,
    member('shop_web', [bind('/tmp/a', WRITABLE)]),
  ],
  'a shared mount cannot be imported': [
    /data: mount it read-only/,
    member('shop_web', [bind('/srv/a', { ...WRITABLE, bindPropagation: 'rshared' })]),
  ],
  'the longest name that fits a copy': ['', member(`shop_${'a'.repeat(43)}`, [])],
  'a longer name': [
    /^the name of service shop_a{44} would have more than 63 characters on a copy: shorten it to 43 characters/,
    member(`shop_${'a'.repeat(44)}`, []),
  ],
  'no size': [
    /^volume shop_data.group has no restore points: run `shoal protect --restore-points 1d`[^\n]*$/,
    data(UNSIZED),
  ],
  'a size without restore points': [
    /has no restore points: run `shoal protect --restore-points 1d`/,
    data({ ...UNSIZED, 'shoal.size': '1G' }),
  ],
  'two homes': [
    /^no restore point has all of /,
    s.home('shop_files', 'w1'),
    s.currentCopy('w1', 'shop_files', s.sized()),
    s.labelled('shop_files', { ...OWN, 'shoal.size': '1G', 'shoal.restore-points': '1d' }),
    member('shop_web', [mount('shop_files', { ...OWN, 'shoal.home': 'one' })]),
  ],
  'a deployer of only the copy': [/^user ci could read the copy/, users('shop-*')],
  'a deployer of both': ['', users('shop*')],
  'a quota that the copy escapes': [/^stack shop has a quota, and its copies have none/, quota('shop')],
  'a quota for both': ['', quota('shop*')],
}
const FULL = s.currentCopy('w1', GROUP, {
  members: ['shop_db'],
  ...s.sized({ usedBytes: 0.8 * s.GIB, availableBytes: 0.2 * s.GIB }),
})
const ROOM = ['m1', 'w1', 'w2', 'w3'].map((id) => s.reports(id, { volumeFreeBytes: 100 * s.GIB }))

testTable(
  'each obstacle to a rehearsal has a remedy that would be accepted',
  [...SHOP, ...ROOM],
  gapsOf(['rehearsal']),
  {
    ...OBSTACLES,
    'the labels are not applied yet': [/has no restore points/, data(UNSIZED), member('shop_db', [dataMount()])],
    'the volume is full': [/too full for a restore point: raise its size with `shoal protect --size SIZE`/, FULL],
    'the volume is moving': [/shop_data.group.*mov/, s.moving(GROUP, 'w2')],
    'the home is down': [/w1/, s.down('w1')],
    'all services are stopped': [/are stopped: start them$/, s.stopped('shop_db'), s.stopped('shop_web')],
  },
)
testTable(
  'before a deploy, the labels of the data count instead of its state',
  [...SHOP, ...ROOM],
  gapsOf(['rehearsal'], { isPending: true }),
  {
    ...OBSTACLES,
    'the labels are not applied yet': ['', data(UNSIZED), member('shop_db', [dataMount()])],
    'restore points without a size': [/has no restore points/, data({ ...UNSIZED, 'shoal.restore-points': '1d' })],
    'the deploy takes the restore points away': [
      /has no restore points/,
      member('shop_db', [dataMount({ ...UNSIZED, 'shoal.size': '1G' })]),
    ],
    'data that is only read needs none': [
      '',
      data(UNSIZED),
      member('shop_db', [dataMount(UNSIZED, { readonly: true })]),
    ],
    'a cache needs none': ['', member('shop_web', [mount('shop_cache', { ...OWN, 'shoal.home': 'none' })])],
    'the volume keeps its labels': ['', member('shop_db', [dataMount(UNSIZED)])],
    'the volume is full': ['', FULL],
  },
)

const PORT = {
  spec: {
    endpoint: proto.EndpointSpec.create({ ports: [proto.PortConfig.create({ targetPort: 80, publishedPort: 8080 })] }),
  },
}
const container = (nodeId: string, state: proto.TaskState = proto.TaskState.TASK_RUNNING): Change =>
  put(
    'task',
    proto.Task.create({
      id: 'attachment',
      nodeId,
      ...s.inState(state),
      spec: proto.TaskSpec.create({
        attachment: proto.NetworkAttachmentSpec.create({ containerId: 'c' }),
        networks: [proto.NetworkAttachmentConfig.create({ target: 'shop_default' })],
      }),
    }),
  )

testTable(
  'a failure is undone with its data only if nobody else can write meanwhile',
  [...SHOP, ...ROOM],
  (tx) => (assess(tx).RestoresData ? 'restored' : gapsOf(['restore'])(tx)),
  {
    closed: ['restored'],
    'a port of the second service': [
      /shop_web publishes port 8080.*shoal protect --rehearse/,
      member('shop_web', [], PORT),
    ],
    'a port with the setting': ['restored', member('shop_web', [], PORT), settings({ rehearse: true })],
    "an omitted service on its node's network": [
      /shop_agent is on the network host/,
      agent([], { networks: ['host'] }),
    ],
    'a second network that is no overlay': [
      /shop_web is on the network shop_lan/,
      network('shop_lan', { driverConfig: { name: 'macvlan', options: {} } }),
      member('shop_web', [], { networks: ['shop_default', 'shop_lan'] }),
    ],
    'no network': ['restored', member('shop_web', [], { networks: ['none'] })],
    "another stack's service on the second network": [
      /service blog_web shares the network shop_back/,
      network('shop_back'),
      member('shop_db', [dataMount()], { networks: ['shop_default', 'shop_back'] }),
      s.service('blog_web', [], { networks: ['none', 'shop_back'] }),
    ],
    'a standalone container on the network': [/a container on w3 is on the network shop_default/, container('w3')],
    'that container has exited': ['restored', container('w3', proto.TaskState.TASK_COMPLETE)],
    "that container's node is down": ['restored', container('w3'), s.down('w3')],
    "another stack's service on the data": [
      /service blog_web of stack blog uses shop_data.group/,
      s.service('blog_web', [mount('shop_db')]),
    ],
  },
)

testTable(
  'without a copy, an update needs a restore point of all that it writes',
  [...SHOP, ...ROOM, member('shop_db', [dataMount(), SOCKET]), settings({ rehearse: true })],
  (tx) => (assess(tx).RestoresData ? 'restored' : gapsOf(['rehearsal'])(tx)),
  {
    'only its own data': ['restored'],
    'a published port': ['restored', member('shop_web', [], PORT)],
    'a path in /tmp': ['restored', member('shop_web', [bind('/tmp', WRITABLE)])],
    'it reads an external volume': ['restored', member('shop_web', [s.readOnly('media')])],
    'it writes an external volume': [/shop_web writes to volume media, which no/, member('shop_web', [mount('media')])],
    'a standalone container on the network': [/has to be undone with its data, but a container/, container('w3')],
    'the volume is full': [/^volume \S+ is too full[^\n]*$/, FULL],
  },
)

const HEALTHY: ServiceOptions = { container: { healthcheck: proto.HealthConfig.create({ test: ['CMD', 'true'] }) } }
testTable(
  'the assessment names the verified services, and each other one',
  [
    ...SHOP,
    ...ROOM,
    member('shop_web', [], HEALTHY),
    member('shop_worker'),
    member('shop_new'),
    agent([SOCKET], HEALTHY),
  ],
  (tx) => {
    const observed = new Map([
      ['shop_db', { ports: [5432] }],
      ['shop_worker', { ports: [] }],
    ])
    return `${assess(tx, { observed }).VerifiedServices}\n${gapsOf(['omitted', 'verification'], { observed })(tx)}`
  },
  {
    'without a schedule': [
      /^shop_db,shop_web\n.*leaves out service shop_agent, since it mounts .*: check that service yourself.*\n.*verifies shop_worker only by whether.*\n.*verifies shop_new only by its image's.*$/,
    ],
    'with a schedule': [/shop_agent.*: scheduled updates skip its image/, settings({ updates: '@weekly' })],
  },
)

const served = (name: string, hold?: string): Change =>
  member(name, [], {
    labels: { 'shoal.domain': `${name.slice(5)}.example:80`, ...(hold && { 'shoal.domain.hold': hold }) },
  })
const afterStart = (seconds: number, cases: Cases): void =>
  testTable(
    `a start of ${seconds} s is compared with the shortest hold`,
    SHOP,
    (tx) => {
      const gap = holdGap(specsOf(tx), seconds * 1000)
      return gap && gapText(gap)
    },
    cases,
  )
afterStart(45, {
  'no domain': [null],
  'the default hold': [null, served('shop_web')],
  'as long': [null, served('shop_web', '45s')],
  'the second domain': [
    /held for only 30.*`shoal protect --hold 70s`/,
    served('shop_web', '2m'),
    served('shop_api', '30s'),
  ],
  'turned off': [null, served('shop_web', 'none')],
})
afterStart(250, {
  'the longest hold': [/--hold 300s`/, served('shop_web', '1m')],
  'the default hold follows the start': [null, served('shop_web')],
})
afterStart(301, { 'no hold is long enough': [/: no hold is that long/, served('shop_web')] })

const rehearsed = (id: string, stack: string, startMs: number): Change =>
  put(
    'deployment',
    proto.Deployment.create({
      id,
      stack,
      state: proto.DeploymentState.DEPLOYMENT_SUCCEEDED,
      project: proto.ProjectDeployment.create({ rehearsal: proto.Rehearsal.create({ startMs }) }),
    }),
  )
testTable(
  "the stack's last rehearsal tells whether the hold is too short",
  [...SHOP, ...ROOM, served('shop_web', '1m')],
  gapsOf(['hold']),
  {
    'none yet': [''],
    slow: [/--hold 140s/, rehearsed('a', 'shop', 90_000), rehearsed('b', 'shop', 0), rehearsed('c', 'blog', 1000)],
    'no longer slow': ['', rehearsed('a', 'shop', 90_000), rehearsed('b', 'shop', 1000)],
  },
)

const findings = (tx: Transaction): string =>
  updates({
    view: tx,
    services: tx.list('service'),
    observed: new Map([
      ['shop_db', { ports: [1] }],
      ['shop_web', { ports: [1] }],
    ]),
  } as unknown as ChecklistFacts)!
    .map(({ Result, Cause, Remedy }) => `${Result}: ${Cause}; ${Remedy}`)
    .join('\n')
const UNSEALED = member('shop_db', [dataMount(), SOCKET])
const UNCOVERED = member('shop_db', [dataMount(), bind('/srv/a', WRITABLE)])
testTable('the checklist fails only if the settings ask for rehearsals that cannot run', [...SHOP, ...ROOM], findings, {
  protected: ['', settings({ rehearse: true })],
  'no setting': [/^unknown: the deploys of stack shop are not rehearsed.*`shoal protect --rehearse`/],
  'no setting, and that command adds the restore points': [
    /^unknown: [^\n]*`shoal protect --rehearse`[^\n]*$/,
    data(UNSIZED),
  ],
  'no setting, and that command would not help': [
    /^unknown: the updates of stack shop cannot be rehearsed: shop_db writes to(?!.*--rehearse)/s,
    UNCOVERED,
  ],
  'a schedule that cannot run': [
    /^failed: .*so no scheduled update runs: shop_db writes to/,
    UNCOVERED,
    settings({ updates: '@weekly' }),
  ],
  'only notifications': [/^unknown/, UNSEALED, settings({ updates: 'notify' })],
  'deploys that are refused': [/^failed: .*needs --no-rehearse/, UNCOVERED, settings({ rehearse: true })],
  'deploys without a copy': [
    /^unknown: .* on a copy, but one that fails is undone[^\n]*$/,
    UNSEALED,
    settings({ rehearse: true }),
  ],
  'a sidecar': [
    /^unknown: in stack shop, a rehearsal leaves out service shop_agent/,
    agent([SOCKET]),
    settings({ rehearse: true }),
  ],
})

testTable(
  'a schedule updates no image of a service that is left out',
  SHOP,
  (tx) => {
    const uses = specsOf(tx).map((spec) => ({
      service: spec.annotations!.name,
      image: spec.task!.container!.image,
      digest: 'd',
    }))
    return scheduledUses(tx, 'shop', uses).map(({ service }) => service)
  },
  {
    'its own image': [['shop_db', 'shop_web'], agent([SOCKET], { image: 'agent:1' })],
    'a shared image': [['shop_db'], agent([SOCKET], { image: 'web:1' }), member('shop_web', [], { image: 'web:1' })],
  },
)

testTable(
  'the alert about a newer image has flags that the deploy accepts',
  [...SHOP, ...ROOM],
  (tx) => rehearsalFlags(tx, 'shop'),
  {
    'it can be rehearsed': [['--rehearse']],
    'it can be undone without a copy': [['--rehearse'], UNSEALED],
    'its test needs a copy': [['--skip-copy'], UNSEALED, settings({ rehearse: true, test: 'web' })],
    'it cannot': [[], UNCOVERED],
    'it cannot, with the setting': [['--no-rehearse'], UNCOVERED, settings({ rehearse: true })],
  },
)

for (const [title, caller, expected] of [
  ['an admin learns who shares a network that the stack would join', null, /service blog_web shares/],
  ['a deployer does not', proto.Caller.create({ user: 'ci', role: proto.UserRole.DEPLOYER, stacks: ['shop'] }), /^$/],
] as const)
  testTable(
    title,
    [...SHOP, network('blog_default'), member('blog_web')],
    (tx) => {
      const spec = serviceSpec('shop_web', { networks: ['blog_default'] })
      const request = proto.DeployRequest.create({
        stack: 'shop',
        caller,
        services: [proto.DeployedService.create({ spec })],
      })
      return requestedUpdateSafety(tx, request)
        .Gaps.flatMap(({ Kind, Cause }) => (Kind === 'restore' ? Cause : []))
        .join()
    },
    {
      'a new network': [expected],
      'it is on that network already': [
        /service blog_web shares/,
        member('shop_web', [], { networks: ['blog_default'] }),
      ],
    },
  )
