// The refusals that keep a deploy from starting without a project's data, or from affecting services that it has to leave alone.
import * as proto from '#proto'
import { StepAction } from '#proto'
import type { ComposeHost, DockerdProject } from '../../../src/common/api/compose-host.js'
import type { CheckoutJson, PathPlan } from '../../../src/common/api/project-plan.js'
import type { PlanContext } from '../../../src/manager/projects/contract.js'
import { checkOtherData } from '../../../src/manager/projects/first-deploy.js'
import { checkOneNode } from '../../../src/manager/projects/one-node.js'
import { checkUnaffected } from '../../../src/manager/projects/partial.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { bind, DATA, dataMount, member, SHOP, withHost } from '../support/project.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'
import * as s from '../support/state.js'
import { mount } from '../support/state.js'
import { type Cases, testTable } from '../support/table.js'

const contextOf = (view: Transaction, fields: object): PlanContext =>
  ({ view, stack: 'shop', record: null, isDeployed: false, warnings: [], ...fields }) as unknown as PlanContext

const hostWith = (Hostname: string, Dockerd: DockerdProject | null): ComposeHost => ({
  ...{ NodeID: Hostname, Hostname, Dockerd },
  ...{ Containers: [], Networks: [], Volumes: [] },
})
const NO_DATA: DockerdProject = { Containers: 0, IsRunning: false, Volumes: [] }

/** Tests a first deploy with two volumes. The second of two hosts has the dockerd. */
const firstDeploy = (
  title: string,
  dockerd: Partial<DockerdProject>,
  given: Partial<CheckoutJson>,
  cases: Cases,
): void =>
  testTable(
    title,
    [],
    (tx) => {
      const Volumes = ['shop_db', 'shop_files'].map((Name) => ({ Name, Group: '' }))
      const composeHosts = [hostWith('w1', NO_DATA), hostWith('w2', { ...NO_DATA, ...dockerd })]
      const checkout = { Data: '', Volumes, Sources: [], HostPaths: [], ...given }
      checkOtherData(contextOf(tx, { checkout, facts: { composeHosts, unreachable: [] } }), false)
    },
    cases,
  )
const HAS_DATA = /^refused: dockerd on w2 has data of project shop/
const MIGRATED = [s.home('shop_db', 'w2'), s.home('shop_files', 'w2')]

firstDeploy(
  'a first deploy does not start without a volume that dockerd has',
  { Volumes: ['shop_files'] },
  {},
  {
    'the cluster has neither': [HAS_DATA],
    'it has only the other one': [HAS_DATA, s.home('shop_db', 'w2')],
    'it has that one': [undefined, s.home('shop_files', 'w2')],
    'a node has that one': [undefined, s.copy('w2', 'shop_files')],
  },
)
firstDeploy(
  "a first deploy does not start without the data of dockerd's containers",
  { Containers: 1 },
  {},
  {
    'the cluster has no data': [HAS_DATA],
    'it has been migrated': [undefined, ...MIGRATED],
  },
)
firstDeploy(
  'a first deploy does not start beside a project that dockerd runs',
  { IsRunning: true },
  {},
  {
    'even if it has been migrated': [/^refused: dockerd on w2 runs project shop/, ...MIGRATED],
  },
)
firstDeploy('--data empty starts without that data', { IsRunning: true }, { Data: 'empty' }, { accepted: [undefined] })

const update = (spec: proto.ServiceSpec): proto.DeploymentStep =>
  proto.DeploymentStep.create({ name: spec.annotations!.name, action: StepAction.STEP_UPDATE, spec })

/** Tests a deploy that changes only shop_web to these options. */
function partialDeploy(
  title: string,
  project: Partial<proto.ProjectRequest>,
  web: ServiceOptions & { paths?: PathPlan[] },
  cases: Cases,
): void {
  const spec = serviceSpec('shop_web', web)
  const request = proto.DeployRequest.create({
    services: [proto.DeployedService.create({ spec })],
    project: proto.ProjectRequest.create(project),
  })
  const changes = { steps: [update(spec)], paths: web.paths ?? [], conversions: [] }
  testTable(title, SHOP, (tx) => checkUnaffected(contextOf(tx, { request }), changes), cases)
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
    'the second volume is moving': [undefined, s.home('b', 'w2'), s.moving('b', 'w1')],
  },
)
oneNode(
  "the node of a service's absolute path has to be the home of its volumes",
  {
    container: { mounts: [mount('a'), bind('/srv/x')] },
    task: { placement: proto.Placement.create({ constraints: ['node.hostname==w2'] }) },
  },
  { 'it is not': [/^refused: .*shoal volume move a w2/s], 'it is': [undefined, s.home('a', 'w2')] },
)
