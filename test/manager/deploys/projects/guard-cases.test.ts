// The refusals that keep a deploy from starting without a project's data, or from affecting services that it has to leave alone.
import * as proto from '#proto'
import { StepAction } from '#proto'
import type { ComposeHost, DockerdProject } from '../../../../src/common/api/compose-host.js'
import type { PathPlan } from '../../../../src/common/api/project-plan.js'
import type { Conversion } from '../../../../src/manager/deploys/projects/conversions.js'
import { checkOtherData } from '../../../../src/manager/deploys/projects/first-deploy.js'
import { checkOneNode } from '../../../../src/manager/deploys/projects/one-node.js'
import { checkUnaffected, withOtherServices } from '../../../../src/manager/deploys/projects/partial.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { bind, DATA, dataMount, GROUP, member, record, SHOP, withHost } from '../../support/project.js'
import { type ServiceOptions, serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, mount } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'
import {
  checkout,
  composeHost,
  composeHosts,
  container,
  contents,
  contextOf,
  local,
  request,
  stored,
} from './plan-input.js'

/** The second of two hosts has a dockerd with this of the project. */
const dockerd = (fields: Partial<DockerdProject>, host: Partial<ComposeHost> = {}): s.Change => {
  const none: DockerdProject = { Containers: 0, IsRunning: false, Volumes: [] }
  return composeHosts(composeHost('w1'), composeHost('w2', { Dockerd: { ...none, ...fields }, ...host }))
}
const TWO_VOLUMES = checkout({ Volumes: ['shop_db', 'shop_files'].map((Name) => ({ Name, Group: '' })) })
const HAS_DATA = /^refused: dockerd on w2 has data of project shop/
const MIGRATED = s.all(s.home('shop_db', 'w2'), s.home('shop_files', 'w2'))
const HAS_FILES = dockerd({ Volumes: ['shop_files'] })

/** Returns the warnings of a deploy's check for data that it would not get. */
function otherData(tx: Transaction): string[] {
  const context = contextOf(tx)
  const isTakeover = context.facts.composeHosts.some(({ Containers }) => Containers.length > 0)
  checkOtherData(context, isTakeover)
  return context.warnings.map(({ Code }) => Code)
}

testTable('a first deploy does not start without the data that dockerd has', [TWO_VOLUMES], otherData, {
  'it has the second volume': [HAS_DATA, HAS_FILES],
  'the cluster has only the other one': [HAS_DATA, HAS_FILES, s.home('shop_db', 'w2')],
  'the cluster has that one': [[], HAS_FILES, s.home('shop_files', 'w2')],
  'its home has yet to report it': [[], HAS_FILES, s.home('shop_files', 'w2'), s.emptyDisk('w2')],
  'a node has that one': [[], HAS_FILES, s.copy('w2', 'shop_files')],
  'it has containers, and the cluster has no data': [HAS_DATA, dockerd({ Containers: 1 })],
  'it has only a volume that the project does not mount': [[], dockerd({ Volumes: ['shop_former'] })],
  'their data has been migrated': [[], dockerd({ Containers: 1 }), MIGRATED],
  'the project has got a volume since then': [[], dockerd({ Containers: 1 }), s.home('shop_db', 'w2')],
  'the project has no volumes': [[], dockerd({ Containers: 1 }), checkout({ Volumes: [] })],
  'the containers have been migrated': [[], dockerd({ Containers: 1 }, { Containers: [container('db')] })],
  'it runs the project, even after a migration': [
    /^refused: dockerd on w2 runs/,
    dockerd({ IsRunning: true }),
    MIGRATED,
  ],
  '--data empty': [[], dockerd({ IsRunning: true }), checkout({ Data: 'empty' })],
  'the stack has services': [[], HAS_FILES, member('shop_web')],
})

const RAN_ON_W2 = /^refused: project shop has run on w2, whose .\/up may differ/
const IN_CLUSTER = stored('shop_up', contents('data'))
testTable(
  "a first deploy does not take this machine's files for those of a host on which the project has run",
  [local(), stored('shop_up', null), composeHosts(composeHost('w2'))],
  otherData,
  {
    'from a laptop': [RAN_ON_W2],
    'from a laptop that is connected to that host': [RAN_ON_W2, checkout({ NodeID: 'w2' })],
    'on another host': [RAN_ON_W2, checkout({ IsLocal: true })],
    'on that host': [[], checkout({ IsLocal: true, NodeID: 'w2' })],
    'it has run nowhere': [[], composeHosts()],
    'a takeover gets its data': [[], composeHosts(composeHost('w2', { Containers: [container('app')] }))],
    '--data copy': [[], checkout({ Data: 'copy' })],
    'it has no local path': [[], checkout({ Sources: [] })],
    'the cluster has the path': [[], IN_CLUSTER],
    'that is the copy of an undone takeover': [
      /^refused: .* takeover that was undone.* --data copy/,
      IN_CLUSTER,
      record('shop', { staleVersions: ['old'] }),
    ],
    '--data copy accepts that': [
      [],
      IN_CLUSTER,
      record('shop', { staleVersions: ['old'] }),
      checkout({ Data: 'copy' }),
    ],
  },
)

const update = (spec: proto.ServiceSpec): proto.DeploymentStep =>
  proto.DeploymentStep.create({ name: spec.annotations!.name, action: StepAction.STEP_UPDATE, spec })

/** Tests a deploy that changes only shop_web to these options. */
function partialDeploy(
  title: string,
  project: Partial<proto.ProjectRequest>,
  web: ServiceOptions & { paths?: PathPlan[]; conversions?: Partial<Conversion>[]; action?: StepAction },
  cases: Cases,
): void {
  const spec = serviceSpec('shop_web', web)
  const given = request({
    services: [proto.DeployedService.create({ spec })],
    project: proto.ProjectRequest.create(project),
  })
  const steps = [{ ...update(spec), action: web.action ?? StepAction.STEP_UPDATE }]
  const changes = { steps, paths: web.paths ?? [], conversions: (web.conversions ?? []) as Conversion[] }
  testTable(title, [...SHOP, given], (tx) => checkUnaffected(contextOf(tx), changes), cases)
}
const PARTIAL = { isPartial: true }

partialDeploy(
  "a deploy of one service does not change the labels of others' data",
  PARTIAL,
  { container: { mounts: [dataMount({ ...DATA, 'shoal.size': '2G' })] } },
  {
    'two others mount the group': [
      /^refused: the labels of shop_data.group have changed, which affects shop_db and shop_worker\n/,
      member('shop_worker', [mount('cache'), mount('shop_files', DATA)]),
    ],
    'only the named service mounts it': [
      undefined,
      member('shop_db', [mount('cache')]),
      member('shop_web', [dataMount()]),
    ],
    'the other has these labels already': [undefined, member('shop_db', [dataMount({ ...DATA, 'shoal.size': '2G' })])],
  },
)
const version = (name: string): s.Change =>
  s.volume('shop_db', { source: proto.VolumeSource.create({ version: name }) })
partialDeploy(
  'a deploy of one service does not replace the files of another',
  PARTIAL,
  { paths: [{ Path: './db', Kind: 'volume', Source: 'shop_db', Version: 'new' } as PathPlan] },
  {
    'the path has changed': [/^refused: .\/db has changed, which affects shop_db\n/, version('old')],
    'it has not': [undefined, version('new')],
    'the other mounts another volume': [undefined, version('old'), member('shop_db', [mount('cache')])],
  },
)
partialDeploy(
  'a deploy of one service does not take the namespaces from another',
  PARTIAL,
  {},
  {
    'none shares them': [undefined],
    ...Object.fromEntries(
      ['networkService', 'pidService', 'ipcService'].map((key): [string, Cases[string]] => [
        key,
        [
          /^refused: .*shares its namespaces, which affects shop_agent/,
          member('shop_agent', [], withHost({}, { [key]: 'shop_web' })),
        ],
      ]),
    ),
  },
)
partialDeploy(
  '--no-start changes only services that are stopped',
  { noStart: true },
  {},
  {
    'it runs': [/^refused: the project has changed, which affects shop_web\n/],
    'only one replica is stopped': [/^refused: /, s.stopped('shop_web', '1')],
    'it is stopped': [undefined, s.stopped('shop_web')],
    'an update would start it': [
      /^refused: /,
      s.serviceFields('shop_web', { halt: { all: true, places: [], untilUpdate: true, untilDeploy: false } }),
    ],
  },
)
partialDeploy(
  '--no-start accepts a service that runs and does not change',
  { noStart: true },
  { action: StepAction.STEP_KEEP },
  { 'another shares its namespace': [undefined, member('shop_agent', [], withHost({}, { pidService: 'shop_web' }))] },
)
partialDeploy(
  'a deploy of one service does not convert the data of another',
  PARTIAL,
  { conversions: [{ name: GROUP, regrouped: ['shop_files'] }] },
  {
    'one mounts the group, and one a new member': [
      /^refused: shop_data.group has to be converted, which affects shop_db and shop_worker\n/,
      member('shop_worker', [mount('shop_files')]),
      member('shop_cache', [mount('cache')]),
    ],
  },
)
const SPREAD = s.all(member('shop_worker'), s.task('shop_db.1', 'w1'), s.task('shop_worker.1', 'w2'))
partialDeploy(
  'a deploy of one service does not move the others to one node',
  PARTIAL,
  { labels: { 'shoal.placement.with-stack': 'true' } },
  {
    'they are on two': [
      /^refused: shop_web needs the project on one node, which affects shop_db and shop_worker\n/,
      all(SPREAD, member('shop_agent', [], s.GLOBAL)),
    ],
    'they are on one': [undefined, SPREAD, s.task('shop_worker.1', 'w1'), s.task('shop_worker.2', '')],
    'the task on the second has ended': [undefined, SPREAD, s.task('shop_worker.1', 'w2', s.ENDED)],
  },
)
partialDeploy(
  'a deploy of all services may affect each of them',
  {},
  {},
  { 'one shares a namespace': [undefined, member('shop_agent', [], withHost({}, { pidService: 'shop_web' }))] },
)
partialDeploy('other changes move no service', PARTIAL, {}, { 'they are on two nodes': [undefined, SPREAD] })

/** A manifest with one path and one entry for each of these services. */
const manifestOf = (settings: string, ...names: string[]): proto.ProjectManifest =>
  proto.ProjectManifest.create({
    ...{ settings, shoalFile: settings && 'compose.shoal.yaml' },
    services: names.map((name) => ({
      name,
      service: `shop_${name}`,
      dependsOn: [],
      profiles: [],
      mayStartFirst: false,
    })),
    paths: names.map((name) => proto.ProjectPath.create({ path: `./${name}` })),
  })
const deploysWeb = (isPartial: boolean): s.Change =>
  request({
    services: [proto.DeployedService.create({ spec: serviceSpec('shop_web') })],
    project: proto.ProjectRequest.create({ isPartial }),
  })
testTable(
  'the record keeps the protection and the paths of the services that a deploy does not name',
  [...SHOP, record('shop', { manifest: manifestOf('daily backups', 'web', 'db') }), deploysWeb(true)],
  (tx) => {
    const { settings, shoalFile, services, paths } = withOtherServices(contextOf(tx), manifestOf('', 'web'))
    return [...services.map(({ name }) => name), ...paths.map(({ path }) => path), shoalFile, settings].filter(Boolean)
  },
  {
    'the other has data': [['web', 'db', './web', './db', 'compose.shoal.yaml', 'daily backups']],
    'it has none': [['web', 'db', './web', './db', 'compose.shoal.yaml'], member('shop_db', [mount('cache')])],
    'there is no other': [['web', './web'], s.remove('service', 'shop_db')],
    'the deploy names no service': [['web', './web'], deploysWeb(false)],
  },
)

/** Tests the second of two services, which mounts two volumes. */
const oneNode = (title: string, options: ServiceOptions, cases: Cases): void =>
  testTable(
    title,
    [s.home('a', 'w1'), s.home('b', 'w1')],
    (tx) =>
      checkOneNode(
        tx,
        [serviceSpec('shop_web'), serviceSpec('shop_db', { volumes: ['a', 'b'], ...options })].map(update),
        [],
      ),
    cases,
  )
oneNode(
  'a deploy does not stop a service that no node could run afterwards',
  {},
  {
    'one home': [undefined],
    'two homes': [/^refused: .*shoal volume move b w1/s, s.home('b', 'w2')],
    'a constraint of another service would refuse the move': [
      undefined,
      all(s.home('b', 'w2'), s.service('blog_a', [mount('b')]), s.service('blog_b', [mount('b')], s.onlyOn('w2'))),
    ],
    'its constraint allows it': [/^refused: /, s.home('b', 'w2'), s.service('blog_a', [mount('b')], s.onlyOn('w1'))],
    'the second volume is moving': [undefined, s.home('b', 'w2'), s.moving('b', 'w1')],
  },
)
oneNode('a service without replicas needs no node', { replicas: 0 }, { 'two homes': [undefined, s.home('b', 'w2')] })
oneNode(
  "the node of a service's absolute path has to be the home of its volumes",
  {
    container: { mounts: [mount('a'), bind('/srv/x')] },
    task: { placement: proto.Placement.create({ constraints: ['node.hostname==w2'] }) },
  },
  { 'it is not': [/^refused: .*shoal volume move a w2/s], 'it is': [undefined, s.home('a', 'w2')] },
)
