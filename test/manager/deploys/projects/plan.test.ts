// The leader's plan for a project: nodes of absolute paths, pending labels, conversions, removals, and what is missing.
import test from 'ava'
import {
  DeploymentStep,
  DeployRequest,
  MountType,
  NodeRole,
  ProjectManifest,
  ProjectPath,
  ProjectRecord,
  type ServiceSpec,
  StepAction,
} from '#proto'
import type { CheckoutJson, PlanJson } from '../../../../src/common/api/project-plan.js'
import { systemClock } from '../../../../src/common/index.js'
import { neededConversions } from '../../../../src/manager/deploys/projects/conversions.js'
import { type ProjectPlan, planProject } from '../../../../src/manager/deploys/projects/plan.js'
import { removalsOf } from '../../../../src/manager/deploys/projects/removals.js'
import { createStore, type Transaction } from '../../../../src/manager/store/index.js'
import { serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { EMPTY_CHECKOUT } from './plan-input.js'

const { all, GIB, mount } = s
const GROUP = { 'shoal.group': 'data', 'com.docker.stack.namespace': 'p' }
const SIZED = { ...GROUP, 'shoal.size': '2G' }
const MANUAL = { ...SIZED, 'shoal.standby': '10s' }
const AUTOMATIC = { ...MANUAL, 'shoal.failover.max-loss': '2m' }
const bind = (source: string, target = '/x') => mount(source, {}, { type: MountType.BIND, target })
const pinnedTo = (host: string) => ({
  task: { placement: { ...s.onlyOn(host).task!.placement!, constraints: [`node.hostname==${host}`] } },
})

function state(hosts: string, ...changes: s.Change[]): Transaction {
  const tx = createStore({ clock: systemClock }).dryRun()
  const withRole = (id: string) =>
    s.node(id, ({ spec }) => ({
      spec: { ...spec!, desiredRole: id.startsWith('m') ? NodeRole.MANAGER : NodeRole.WORKER },
    }))
  all(s.cluster(), ...hosts.split(' ').map(withRole), ...changes)(tx)
  return tx
}

interface Given {
  readonly checkout?: Partial<CheckoutJson>
  readonly manifest?: Partial<ProjectManifest>
  readonly record?: Partial<ProjectRecord>
  readonly unreachable?: string[]
  readonly specs?: ServiceSpec[]
  readonly previousSpec?: ServiceSpec | null
  readonly dataBytes?: number
}

const plan = (view: Transaction, given: Given): PlanJson => wholePlan(view, given).json

function wholePlan(
  view: Transaction,
  { checkout, manifest, record, unreachable = [], specs = [], previousSpec = null, dataBytes = 0 }: Given,
): ProjectPlan {
  const services = specs.map((spec) => ({
    spec,
    dependencies: [],
    isForced: false,
    unchangedAt: null,
    keepsImage: false,
  }))
  const steps = specs.map((spec) =>
    DeploymentStep.create({ name: spec.annotations!.name, action: StepAction.STEP_UPDATE, spec, previousSpec }),
  )
  const input = {
    view,
    request: DeployRequest.create({ stack: 'p', services }),
    manifest: ProjectManifest.create({ files: ['compose.yaml'], ...manifest }),
    checkout: { ...EMPTY_CHECKOUT, ...checkout },
    record: record ? ProjectRecord.create({ manifest: ProjectManifest.create(), ...record }) : null,
    facts: {
      composeHosts: [],
      unreachable,
      sources: new Map(),
      parts: new Map(),
      hostPaths: new Map(),
      dataBytes: new Map([['p_data.group', dataBytes]]),
    },
  }
  return planProject(input, steps, () => 'new')
}

const withData = (Constraints: string[] = []): Partial<CheckoutJson> => ({
  Services: [{ Name: 'a', Constraints, Mounts: [{ Source: 'p_db', Target: '/db', Subpath: '' }] }],
  Volumes: [{ Name: 'p_db', Group: 'p_data.group' }],
})

test('absolute paths stay on the node that they had, unless the constraints choose another', (t) => {
  const hostOf = (change: s.Change, constraints: string[] = [], record?: Partial<ProjectRecord>): string => {
    const HostPaths = [{ Paths: ['/srv/x/y'], Services: ['a'], Volumes: ['p_db'] }]
    const view = state('w1 m1 w2', s.down('w2'), change)
    return plan(view, { checkout: { ...withData(constraints), HostPaths }, record }).HostPaths[0]!.Hostname
  }
  const deployed = (options = {}) => s.service('p_a', [bind('/srv/x')], options)
  const hostPaths = [ProjectPath.create({ path: '/srv/x', hostname: 'w1' })]
  t.is(hostOf(all()), 'm1')
  t.is(hostOf(s.home('p_db', 'w1')), 'w1')
  t.is(hostOf(all(deployed(), s.task('p_a.1', 'w1'))), 'w1')
  t.is(hostOf(deployed(pinnedTo('w2'))), 'w2')
  t.is(hostOf(all(), [], { hostPaths }), 'w1')
  t.throws(() => hostOf(deployed(pinnedTo('w3'))), { message: /is on w3, which has left the swarm/ })
  t.is(hostOf(deployed(pinnedTo('w3')), ['node.hostname==w1']), 'w1')
  t.throws(() => hostOf(all(), ['node.hostname==w1', 'node.hostname==m1']), { message: /no node meets all/ })
})

test('a standby waits for a second host and its failover for three managers, but neither is taken away', (t) => {
  const VolumeLabels = { 'shoal.size': '2G', 'shoal.standby': '10s', 'shoal.failover.max-loss': '2m' }
  for (const [hosts, labels, constraints, pending, code] of [
    ['m1', GROUP, [], 'shoal.standby,shoal.failover.max-loss', 'standby_pending'],
    ['m1 m2', SIZED, [], 'shoal.failover.max-loss', 'failover_pending'],
    ['m1 m2 m3', SIZED, [], '', undefined],
    ['m1', AUTOMATIC, [], '', undefined],
    ['m1 w1 w2', GROUP, ['node.role==worker'], '', undefined],
    ['m1 w1 w2', GROUP, ['node.hostname!=w9'], 'shoal.failover.max-loss', 'failover_pending'],
  ] as const) {
    const view = state(hosts, s.labelled('p_data.group', labels))
    const { PendingLabels, Warnings } = plan(view, { checkout: { ...withData([...constraints]), VolumeLabels } })
    t.deepEqual([PendingLabels.join(), Warnings[0]?.Code], [pending, code], hosts)
  }
})

const group = (gib = 0): s.Change =>
  all(
    s.volume('p_data.group', { isGroup: true, home: 'm1', generation: 1, copyId: 'c' }),
    s.volume('p_db', { group: 'p_data.group' }),
    s.copy('m1', 'p_data.group', { id: 'c', members: ['p_db'], ...(gib && s.sized({ sizeBytes: gib * GIB })) }),
  )
const mounting = (labels: Record<string, string>, ...names: string[]): ServiceSpec[] => [
  serviceSpec('p_a', { volumes: names, volumeLabels: labels }),
]

test('data is converted only if it needs a new copy, on the home of its group', (t) => {
  const needed = (change: s.Change, labels: Record<string, string>, ...names: string[]): string[] =>
    neededConversions(state('m1 m2', change), { specs: mounting(labels, ...names) }).map(
      ({ name, nodeId, regrouped }) => [name, nodeId, ...regrouped].join(' '),
    )
  t.deepEqual(needed(group(), SIZED, 'p_db', 'p_new'), ['p_data.group m1'])
  t.deepEqual(needed(group(1), SIZED, 'p_db'), [], 'a group grows in place')
  t.deepEqual(needed(group(2), SIZED, 'p_db'), [], 'it has that size already')
  t.deepEqual(needed(group(3), SIZED, 'p_db'), ['p_data.group m1'], 'a smaller size needs a new copy')
  t.deepEqual(needed(group(2), GROUP, 'p_db'), [])
  t.deepEqual(needed(group(2), { 'shoal.size': '1G' }, 'p_db'), [])
  t.deepEqual(needed(s.copy('m2', 'p_old'), GROUP, 'p_old'), ['p_data.group m2 p_old'])
  t.deepEqual(needed(all(group(), s.copy('m2', 'p_old')), GROUP, 'p_old', 'p_db'), ['p_data.group m1 p_old'])
})

test('a conversion comes before the services, and too small a size is refused', (t) => {
  const planned = (size: string) =>
    plan(state('m1 m2 m3', group()), { specs: mounting({ ...AUTOMATIC, 'shoal.size': size }, 'p_db'), dataBytes: 1e9 })
  t.deepEqual(planned('2G').Phases, ['convert', 'services', 'standby', 'images'])
  t.throws(() => planned('500M'), { code: 'sizeBelowData' })
})

test('the plan names the restart for a failover, and none for a standby or for backups', (t) => {
  const restartFor = (to: Record<string, string>) => {
    const given = { specs: mounting(to, 'p_db'), previousSpec: mounting(SIZED, 'p_db')[0]! }
    return wholePlan(state('m1 m2 m3', group(2)), given).json.Restart?.Labels
  }
  t.deepEqual(restartFor(AUTOMATIC), ['shoal.failover.max-loss'])
  t.is(restartFor(MANUAL), undefined)
  t.is(restartFor({ ...SIZED, 'shoal.backup': '@daily' }), undefined)
})

test('a first deploy with data is refused while a host cannot be asked, unless --data decides', (t) => {
  const first = (given: Given) => plan(state('m1 w1'), { unreachable: ['w1'], ...given }).Warnings[0]?.Code
  t.throws(() => first({ checkout: withData() }), { message: /cannot ask w1 .* --data copy/ })
  t.is(first({ checkout: { ...withData(), Data: 'copy' } }), 'hosts_unreachable')
  t.is(first({ checkout: withData(), record: {} }), 'hosts_unreachable')
  t.is(first({}), 'hosts_unreachable')
})

test('services do not change while a file that defined them is missing', (t) => {
  const last = ProjectManifest.create({
    files: ['compose.yaml', 'compose.override.yaml'],
    envFiles: ['.env'],
    otherFiles: ['db.env'],
    origins: ['laptop'],
    variables: [
      { name: 'PASSWORD', isFromFile: true, valueDigest: '' },
      { name: 'TAG', isFromFile: false, valueDigest: '' },
    ],
  })
  const deploy = (
    manifest: Partial<ProjectManifest>,
    checkout: Partial<CheckoutJson> = {},
    specs = [serviceSpec('p_a')],
  ) => plan(state('m1'), { record: { manifest: last }, manifest: { ...last, ...manifest }, checkout, specs })
  const lacking = { files: ['compose.yaml'] }
  t.throws(() => deploy(lacking), { message: /--allow-missing compose.override.yaml/ })
  t.notThrows(() => deploy(lacking, { AllowMissing: ['compose.override.yaml'] }))
  t.is(deploy(lacking, { Origin: 'laptop' }).Warnings[0]!.Code, 'file_deleted')
  t.throws(() => deploy(lacking, { Origin: 'clone' }), { message: /--allow-missing compose.override.yaml/ })
  t.throws(() => deploy(lacking, { Origin: 'laptop', MissingFiles: ['db.env'] }), { message: /override.*db.env/s })
  t.notThrows(() => deploy(lacking, { NamesFiles: true }))
  t.notThrows(() => deploy(lacking, {}, []))
  t.notThrows(() => deploy({ files: ['docker-compose.yml', 'docker-compose.override.yml'] }))
  t.throws(() => deploy({ envFiles: [] }, { UnsetVariables: ['PASSWORD'] }), { message: /had PASSWORD from .env/ })
  t.notThrows(() => deploy({ envFiles: [] }))
  t.notThrows(() => deploy({}, { UnsetVariables: ['PASSWORD'] }), 'a file that exists decides')
  t.throws(() => deploy({}, { MissingFiles: ['db.env'] }), { message: /--allow-missing db.env/ })
  t.is(deploy({}, { UnsetVariables: ['TAG'] }).Warnings[0]!.Code, 'variable_unset')
})

test('each kind of removal is named', (t) => {
  const removed = (before: ServiceSpec[], after: ServiceSpec[]): string[] =>
    removalsOf({ before, after }).map(({ Kind, Message }) => `${Kind}: ${Message}`)
  const everything = { ...AUTOMATIC, 'shoal.backup': '@daily', 'shoal.restore-points': '1d' }
  t.deepEqual(
    removed(mounting(everything, 'p_db', 'p_files'), mounting({ ...SIZED, 'shoal.backup': 'none' }, 'p_db', 'p_files')),
    [
      'backup: the backups of p_data.group',
      'standby: the standby of p_data.group',
      'failover: the automatic failover of p_data.group',
      'restore_points: the restore points of p_data.group',
    ],
  )
  t.deepEqual(removed(mounting(everything, 'p_db'), mounting({ ...everything, 'shoal.backup': '@weekly' }, 'p_db')), [])

  const routed = (name: string, labels: Record<string, string>) => [serviceSpec(name, { labels })]
  const restricted = routed('p_a', { 'shoal.domain': 'a.example:80', 'shoal.domain.allow': '192.0.2.0/24' })
  const rule = 'access_rule: the access rule shoal.domain.allow=192.0.2.0/24 of p_a'
  t.deepEqual(removed(restricted, []), ['domain: the domain a.example of p_a'])
  t.deepEqual(removed(restricted, routed('p_b', { 'shoal.domain': 'a.example:3000' })), [rule])
  t.is(removed(restricted, routed('p_a', { 'shoal.domain': 'b.example:80' }))[1], rule)
  const www = routed('p_a', { 'shoal.domain': 'a.example,www.a.example' })
  for (const redirect of ['www.a.example', 'www.a.example=https://b.example/x']) {
    const redirected = routed('p_a', { 'shoal.domain': 'a.example', 'shoal.domain.redirect': redirect })
    t.deepEqual([removed(www, redirected), removed(redirected, www)], [[], []])
    t.deepEqual(removed(redirected, routed('p_a', { 'shoal.domain': 'a.example' })), [
      'domain: the domain www.a.example of p_a',
    ])
  }

  const dumped = routed('p_a', { 'shoal.dump': 'pg_dumpall' })
  t.deepEqual(removed(dumped, routed('p_a', {})), ['dump: the dump of p_a'])
  t.deepEqual(removed(dumped, routed('p_a', { 'shoal.dump': 'pg_dump app' })), [])

  const path = mounting({ 'shoal.path': './data/' }, 'p_data')
  t.regex(
    removed(path, mounting({}, 'p_renamed')).join(),
    /mount of .\/data\/ at \/0 of p_a, whose data stays in volume p_data/,
  )
  t.regex(removed(mounting({}, 'p_cache'), mounting({}, '')).join(), /stays in volume p_cache/)
  t.is(removed(mounting({}, 'p_x', 'p_y'), mounting({}, 'p_y', 'p_x')).length, 2)
  const onHost = (host: string) => [
    serviceSpec('p_a', { container: { mounts: [bind('/srv/up', '/0')] }, ...pinnedTo(host) }),
  ]
  t.deepEqual(removed(onHost('w1'), onHost('w1')), [])
  t.regex(removed(onHost('w1'), path).join(), /\/srv\/up, whose data stays on w1: to keep using it/)
  t.regex(removed(onHost('w1'), onHost('w2')).join(), /stays on w1: the constraints move its services to w2/)
})
