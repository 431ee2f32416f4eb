// Each kind of problem has a state in which its rule finds it. The commands of its remedy must parse, and say what they discard.

import test from 'ava'
import * as proto from '#proto'
import { hostReport } from '../../../src/api/status-report.js'
import { STACK_LABEL, UNFINISHED_SWITCH_LABEL } from '../../../src/common/index.js'
import { PROBLEM_KINDS, type ProblemKind } from '../../../src/common/rules/problem-kinds.js'
import { discarding, type Remedy, remedy, step } from '../../../src/common/rules/remedy.js'
import { managerStoppedRemedy } from '../../../src/manager/alerts/quorum-alert.js'
import { rollbackProblem } from '../../../src/manager/deploys/deployments/failure-alert.js'
import { removalProblem } from '../../../src/manager/deploys/deployments/project-end.js'
import { stoppedProblem } from '../../../src/manager/deploys/projects/stopped-deploy.js'
import {
  availableProblem,
  notUpdatedProblem,
  uncheckedProblem,
  updatedProblem,
} from '../../../src/manager/deploys/updates/messages.js'
import { PROBLEM_RULES } from '../../../src/manager/monitoring.js'
import { blockedStop, stopRefusal } from '../../../src/manager/objects/index.js'
import { nodeProblems } from '../../../src/manager/problems/node-rules.js'
import { powerFailureProblem } from '../../../src/manager/problems/power-failure.js'
import { ServiceCache } from '../../../src/manager/problems/service-cache.js'
import { commitProblems, quorumProblems, swarmProblems } from '../../../src/manager/problems/swarm-rules.js'
import { createStore, type Kind, type Transaction } from '../../../src/manager/store/index.js'
import { deletionProblem } from '../../../src/manager/volumes/deletion-alert.js'
import { checkCommand } from '../../docs/command-line.js'
import { FakeClock } from '../support/fake-clock.js'
import * as s from '../support/state.js'

const IMAGE_UPDATE = { stack: 'shop', images: [{ image: 'db:1', digest: 'sha256:0' }], sinceMs: 0 }
const { NOW, all, down, job, minutesAgo, mount, reports, service, serviceFields, task } = s
const { PressureKind: Pressure, TaskState, UpdateState } = proto
const DAY = 86_400_000
/** The commands that lose data. */
const DESTRUCTIVE =
  /^(volume (failover|abandon|restore|rm|prune)|swarm recover$|backup repair --remove-damaged|volume adopt --retired)/

/** What an operator would put in the place of the placeholders whose syntax the parser checks. */
const VALUES: Readonly<Record<string, string>> = { N: '2', PORT: '2378', SIZE: '1g' }

type Found = Remedy & { readonly kind: string }
/** A change of the store, or the problems of something that is not in the store. */
type Example = s.Change | { readonly problems: (tx: Transaction) => readonly Found[] }

const fields = (kind: Kind, initial: object, values: object): s.Change =>
  s.put(kind, initial as never, () => values as never)
const cluster = (values: object): s.Change => fields('cluster', { id: 'cluster' }, values)
const node = (id: string, values: object): s.Change => s.node(id, () => values)
const network = (id: string, values: object): s.Change =>
  reports(id, { networkStatus: proto.NodeNetworkStatus.create(values) })
const manager = (id: string, values: object = {}): s.Change =>
  node(id, {
    managerStatus: proto.ManagerStatus.create({
      address: `${id}:2377`,
      reachability: proto.Reachability.REACHABLE,
      ...values,
    }),
  })
const labelled = (labels: Record<string, string>, options: object = {}, mounts: proto.Mount[] = []): s.Change =>
  service('web', mounts, { spec: { annotations: { name: 'web', labels } }, ...options })

const WEB = all(service('web'), task('web.1', 'w1'))
const DB = all(s.home('db', 'w1'), service('web', [mount('db')]), s.target('main'))
const pressure = (kind: proto.PressureKind): s.Change =>
  all(WEB, reports('w1', { pressure: [proto.ResourcePressure.create({ kind, service: 'web', used: 1, limit: 2 })] }))
const container = (condition: proto.ContainerCondition): s.Change =>
  all(
    WEB,
    reports('w1', { failingContainers: [proto.FailingContainer.create({ name: 'c', condition, taskId: 'web.1' })] }),
  )
const consumers = [0, 1, 2, 3, 4, 5, 6, 7].map((kind) =>
  proto.DiskConsumer.create({ kind: kind as never, volume: 'db', container: 'c', service: 'web', reclaimableBytes: 1 }),
)
const FULL_DISK = reports('w1', { disk: proto.DiskStatus.create({ isNearlyFull: true, isFull: true, consumers }) })
const gateway = (values: object = {}): s.Change =>
  cluster({ gateway: proto.GatewayState.create({ enabled: true, spec: proto.GatewaySpec.create(), ...values }) })
const domain = (values: object = {}): s.Change =>
  all(
    WEB,
    gateway(),
    fields(
      'domain',
      proto.Domain.create({
        id: 'a.test',
        tls: 'acme',
        serviceIds: ['web'],
        routes: [proto.DomainRoute.create({ serviceId: 'web', port: 80 })],
      }),
      values,
    ),
  )
const access = (values: object): s.Change =>
  cluster({ access: proto.AccessState.create({ isEnabled: true, ...values }) })
const update = (values: object): s.Change =>
  all(
    WEB,
    service('web', [], { image: 'other' }),
    serviceFields('web', { updateStatus: proto.UpdateStatus.create(values) }),
  )
const size = (values: object): s.Change => all(DB, s.currentCopy('w1', 'db', s.sized(values)))
const ADDRESS_JOB = labelled({ 'shoal.address-job.ttl': '60s' }, s.JOB)
const ARMED = all(s.standby(), s.labelled('db', { ...s.STANDBY, 'shoal.failover.max-loss': '2m' }))
const lease = (values: object): s.Change => all(ARMED, s.volume('db', { lease: proto.VolumeLease.create(values) }))
const failed = (id: string): s.Change =>
  s.earlier(
    0.1,
    task(id, 'w1', {
      ...s.STOPPING,
      ...s.inState(TaskState.TASK_FAILED, {
        err: 'task: non-zero exit (1)',
        container: proto.ContainerStatus.create({ containerId: id, exitCode: 1 }),
      }),
    }),
  )
const runs = (...results: proto.JobResult[]): s.Change =>
  serviceFields('web', {
    jobStatus: proto.JobStatus.create({
      runs: results.map((result) => proto.JobRun.create({ result, due: minutesAgo(2), ended: minutesAgo(1) })),
    }),
  })
const RAFT = {
  raftId: 1,
  leader: 1,
  members: ['m1', 'm2', 'm3'].map((nodeId, i) => ({ nodeId, raftId: i + 1, reachable: i === 0, address: nodeId })),
}

function ofHost(localNodeState: string, status = ''): Example {
  const containers = {
    list: () => [{ name: '/c', createdMs: NOW, state: { status, startedAtMs: NOW, finishedAtMs: NOW } }],
  }
  const modules = {
    facts: { name: 'm1' },
    clock: new FakeClock(NOW),
    cluster: { state: () => ({ localNodeState }) },
    engine: { containers, volumes: { copies: {} } },
  }
  return {
    problems: () =>
      hostReport(modules as never, () => NOW).Problems.map(({ Kind, Remedy, RemedySteps }) => ({
        kind: Kind,
        remedy: Remedy,
        remedySteps: RemedySteps!.map(({ Text, Command, Discards }) => ({
          text: Text,
          command: Command?.slice(1),
          discards: Discards,
        })),
      })),
  }
}

/** A root CA that expires before the time of these tests. */
const EXPIRED_ROOT = Buffer.from(`-----BEGIN CERTIFICATE-----
MIIBcjCCARmgAwIBAgIUbukSXtBto4rbgb6H0fHRBnTT7vIwCgYIKoZIzj0EAwIw
DzENMAsGA1UEAwwEcm9vdDAeFw0yNzAxMDMwMDMwNDRaFw0yNzAxMDQwMDMwNDRa
MA8xDTALBgNVBAMMBHJvb3QwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAT1m2Xt
izj7HnXtm4/Xb8bfwmVwBBhsozyCoU5tNf0KeQC65QS6YSDdC/piAQrOJpdJv4Dd
h+6DaUfvbq971voGo1MwUTAdBgNVHQ4EFgQUUtBW7XSWTx3A7y09EMEuqH02aXIw
HwYDVR0jBBgwFoAUUtBW7XSWTx3A7y09EMEuqH02aXIwDwYDVR0TAQH/BAUwAwEB
/zAKBggqhkjOPQQDAgNHADBEAiB8uS1plgbWyl/wOizLjb31p234RPIaBduZex0B
R8QDKQIgXWsGOFD9Lj+6SGX+IhVLJd4h0UKt1WVvlE76yfGVyw0=
-----END CERTIFICATE-----`)

const EXAMPLES: Partial<Record<ProblemKind, Example>> = {
  quorum_lost: { problems: (tx) => quorumProblems(RAFT as never, tx, NOW) },
  commits_failing: { problems: () => commitProblems({ ...RAFT, isLeaderDiskFull: true } as never, [], null) },
  power_failure: { problems: () => [powerFailureProblem('all hosts were off', NOW)] },
  manager_stopped: { problems: () => [{ kind: 'manager_stopped', ...managerStoppedRemedy(true) }] },
  swarm_locked: ofHost('locked'),
  swarm_unavailable: ofHost('error'),
  container_dead: ofHost('inactive', 'dead'),
  two_managers: all(manager('m1'), manager('w1')),
  ca_expiring: cluster({ rootCa: proto.RootCA.create({ cert: EXPIRED_ROOT }) }),
  ca_rotation_stalled: all(
    cluster({ rootCa: proto.RootCA.create({ rotation: proto.RootRotation.create({ cert: Buffer.from('new') }) }) }),
    reports('w1', { trustRoot: Buffer.from('old') }),
    down('w1'),
  ),
  alert_delivery_failed: fields('alertState', proto.AlertState.create({ id: 'alerts' }), {
    receivers: [proto.AlertReceiver.create({ name: 'ops', webhookUrl: 'https://receiver.test/', error: '500' })],
  }),
  maintenance_paused: cluster({
    maintenance: proto.MaintenanceState.create({
      operation: proto.MaintenanceOperation.create({
        kind: proto.MaintenanceKind.KIND_REBOOT,
        state: proto.OperationState.OPERATION_PAUSED,
        command: 'shoal swarm reboot w1',
      }),
    }),
  }),
  node_down: down('m1'),
  node_rename_unconfirmed: node('w1', { rejected: proto.RejectedReport.create({ hostname: 'w2' }) }),
  node_report_rejected: node('w1', { rejected: proto.RejectedReport.create({ conflictingFields: ['address'] }) }),
  node_duplicated: node('w1', { status: proto.NodeStatus.create({ duplicateAddresses: ['192.0.2.1'] }) }),
  clock_skew: node('w1', {
    status: proto.NodeStatus.create({ state: proto.NodeState.NODE_READY, clockSkewMinutes: -7 }),
  }),
  manager_unreachable: manager('m1', { reachability: proto.Reachability.UNREACHABLE }),
  manager_not_joined: s.drained('w1', { desiredRole: proto.NodeRole.MANAGER }),
  manager_address_changed: all(manager('m1'), network('m1', { addressChangedAt: minutesAgo(1) }), down('w1')),
  address_missing: network('w1', { missingAddress: proto.MissingAddress.create({ currentAddresses: ['192.0.2.1'] }) }),
  data_path_broken: all(
    network('w1', { unreachablePeers: [{ nodeId: 'w2', isTunnel: false }] }),
    network('w2', { unreachablePeers: [{ nodeId: 'w1', isTunnel: false }] }),
  ),
  data_path_unavailable: reports('w1', { dataPathAddress: '0.0.0.0' }),
  routes_diverted: network('w1', { divertingInterface: 'tun0' }),
  memory_pressure: pressure(Pressure.PRESSURE_NODE_MEMORY),
  cpu_pressure: pressure(Pressure.PRESSURE_NODE_CPU),
  io_pressure: pressure(Pressure.PRESSURE_NODE_IO),
  pid_pressure: pressure(Pressure.PRESSURE_NODE_PIDS),
  process_oom_killed: pressure(Pressure.PRESSURE_OOM_KILL),
  memory_growing: pressure(Pressure.PRESSURE_MEMORY_GROWTH),
  memory_limit_reached: reports('w1', {
    pressure: [proto.ResourcePressure.create({ kind: Pressure.PRESSURE_MEMORY_LIMIT, container: 'c' })],
  }),
  pids_limit_reached: pressure(Pressure.PRESSURE_PIDS_LIMIT),
  disk_nearly_full: FULL_DISK,
  disk_unwritable: FULL_DISK,
  network_nearly_full: all(
    subnets(false, '10.0.0.0/30'),
    service('web'),
    ...[1, 2, 3].map((slot) =>
      task(`web.${slot}`, 'w1', {
        networks: [
          proto.NetworkAttachment.create({
            network: proto.Network.create({ id: 'net' }),
            addresses: [`10.0.0.${slot}/30`],
          }),
        ],
      }),
    ),
  ),
  reboot_required: reports('w1', { maintenance: proto.NodeMaintenance.create({ rebootRequiredMs: NOW - 8 * DAY }) }),
  migration_unfinished: s.drained('w1', {
    annotations: proto.Annotations.create({ labels: { [UNFINISHED_SWITCH_LABEL]: '' } }),
  }),
  access_listener_failed: access({ listeners: [proto.AccessListener.create({ nodeId: 'm1', error: 'in use' })] }),
  user_expiring: access({ users: [proto.User.create({ name: 'ann', expiresMs: NOW })] }),
  user_disabled: access({ users: [proto.User.create({ name: 'ann', isRestored: true })] }),
  tasks_missing: service('web'),
  crash_loop: all(
    service('web'),
    service('web', [], { image: 'other' }),
    ...['a', 'b', 'c', 'd'].map((id) => failed(`web.1.${id}`)),
    task('web.1.e', 'w1', s.inState(TaskState.TASK_READY)),
  ),
  task_not_ready: all(
    labelled({ 'shoal.health': 'readiness' }),
    task('web.1', 'w1', s.inState(TaskState.TASK_RUNNING, { readiness: proto.TaskReadiness.READINESS_UNHEALTHY })),
  ),
  stop_blocked: all(DB, labelled({ 'shoal.min-available': '1' }), task('web.1', 'w1'), (tx) => {
    const refusal = stopRefusal(tx, [tx.get('task', 'web.1')!])!
    task('web.1', 'w1', { blockedStop: blockedStop('the drain', { ...refusal, isTransient: false }, minutesAgo(10)) })(
      tx,
    )
  }),
  apart_from_stack: all(
    ...['proxy', 'web'].map((name) =>
      service(name, [], {
        spec: { annotations: { name, labels: { [STACK_LABEL]: 'shop', 'shoal.placement.with-stack': 'true' } } },
      }),
    ),
    task('proxy.1', 'w1'),
    task('web.1', 'w2'),
  ),
  would_not_survive: all(
    labelled({ 'shoal.survive': 'host' }),
    serviceFields('web', {
      survivalRisk: proto.SurvivalRisk.create({ remedy: 'add a node; `shoal node what-if` has all reasons' }),
    }),
  ),
  task_paused: container(proto.ContainerCondition.CONTAINER_PAUSED),
  container_restarting: container(proto.ContainerCondition.CONTAINER_RESTARTING),
  container_unhealthy: container(proto.ContainerCondition.CONTAINER_UNHEALTHY),
  update_paused: update({ state: UpdateState.UPDATE_PAUSED }),
  update_blocked: update({ state: UpdateState.UPDATE_UPDATING, blockedReason: 'unschedulable' }),
  release_failing: all(
    update({}),
    fields('serviceRelease', proto.ServiceRelease.create({ id: 'web' }), {
      state: proto.ReleaseState.RELEASE_FAILING,
      responses: proto.ResponseCounts.create({ errors: 9 }),
      baseline: proto.ResponseCounts.create(),
    }),
  ),
  job_failed: all(service('web', [], s.JOB), runs(proto.JobResult.RUN_FAILED)),
  job_blocked: all(
    service('web', [], { ...s.JOB, spec: { schedule: proto.Schedule.create() } }),
    runs(...Array(3).fill(proto.JobResult.RUN_REPLACED)),
  ),
  published_port_in_use: all(
    WEB,
    serviceFields('web', {
      endpoint: proto.Endpoint.create({ ports: [proto.PortConfig.create({ publishedPort: 80, targetPort: 80 })] }),
    }),
    network('w1', { unservedPorts: ['tcp/80'] }),
  ),
  autoscale_at_maximum: all(
    labelled(
      { 'shoal.autoscale': 'min=1,max=2,cpu=50' },
      {
        task: {
          resources: proto.ResourceRequirements.create({ reservations: proto.Resources.create({ nanoCpus: 1e8 }) }),
        },
      },
    ),
    serviceFields('web', { autoscale: proto.AutoscaleStatus.create({ atMaximumSince: minutesAgo(9) }) }),
  ),
  label_ignored: labelled({ 'shoal.domian': 'a.test:80' }),
  gateway_missing: all(domain(), labelled({ 'shoal.domain': 'a.test:80' }), gateway({ enabled: false })),
  gateway_not_serving: all(gateway(), down('m1')),
  domain_dns_stale: domain({ records: { gatewayAddresses: ['192.0.2.99'] } }),
  project_node_missing: all(
    service('web', [mount('/srv/web', {}, { type: proto.MountType.BIND })], {
      labels: { [STACK_LABEL]: 'shop' },
      container: { host: proto.HostOptions.create({ compose: proto.ComposeOptions.create() }) },
      task: { placement: proto.Placement.create({ constraints: ['node.id==gone'] }) },
    }),
    fields('projectRecord', proto.ProjectRecord.create({ id: 'shop' }), {
      hostPaths: [proto.ProjectPath.create({ path: '/srv/web', kind: 'host', nodeId: 'gone', hostname: 'w9' })],
    }),
  ),
  old_swarm_running: cluster({
    formerManagers: [proto.FormerManager.create({ hostname: 'm1', address: '192.0.2.1:2377', isRunning: true })],
  }),
  gateway_address_missing: all(gateway(), ADDRESS_JOB),
  address_job_failed: all(
    ADDRESS_JOB,
    serviceFields('web', { addressJob: proto.AddressJobStatus.create({ error: 'failed' }) }),
  ),
  gateway_node_unconfirmed: gateway({
    spec: proto.GatewaySpec.create({ constraints: ['node.hostname == w1'] }),
    binding: { nodeIds: [] },
  }),
  gateway_ignores_options: all(
    gateway({ maintenance: [{ stack: 'shop', allow: [], sinceMs: 0 }] }),
    reports('m1', { features: [] }),
  ),
  stack_in_maintenance: gateway({ maintenance: [{ stack: 'shop', allow: [], sinceMs: 0 }] }),
  release_rolled_back: fields('projectRecord', proto.ProjectRecord.create({ id: 'shop' }), {
    automaticRollback: proto.AutomaticRollback.create({ failedRevision: 2, targetRevision: 1, hasEnded: true }),
  }),
  gateway_cannot_hold: all(
    domain({ routes: [proto.DomainRoute.create({ serviceId: 'web', holdLimitMs: 30_000 })] }),
    labelled({ 'shoal.domain.hold': '30s' }),
    reports('m1', { gateway: proto.GatewayStatus.create({ lacksLua: true }) }),
  ),
  dns_credentials_failed: gateway({
    spec: proto.GatewaySpec.create({ dns: proto.DnsSpec.create({ credentialsSecret: 'dns' }) }),
    dnsCredentialsCheck: { secretId: '', error: 'denied' },
  }),
  lego_unusable: gateway({ legoErrors: { m1: 'not installed' } }),
  domain_label_invalid: all(gateway(), labelled({ 'shoal.domain': '*.test:80' })),
  domain_failing: all(
    domain(),
    reports('m1', {
      gateway: proto.GatewayStatus.create({
        failingRoutes: [proto.FailingRoute.create({ domain: 'a.test', hasResponseErrors: true })],
      }),
    }),
  ),
  certificate_failed: domain({ failure: proto.DomainFailure.create({ error: 'refused' }) }),
  certificate_expiring: domain({
    tls: 'secret:cert',
    certificate: proto.DomainCertificate.create({ notAfterMs: NOW }),
  }),
  volume_unavailable: all(DB, s.backedUp('db'), down('w1')),
  volume_data_left_behind: all(
    service('web', [mount('db')]),
    s.copy('w1', 'db'),
    task('web.1', 'w2', { dataLeftOn: 'w1' }),
  ),
  volume_unknown_copy: all(DB, s.copy('m1', 'db', { volumeId: 'other', generation: 3 })),
  volume_without_home: all(
    service('web', [mount('db', { 'shoal.home': 'one' })], { replicas: 2 }),
    s.copy('w1', 'db'),
    s.copy('w2', 'db'),
    task('web.1', 'w1'),
    task('web.2', 'w2'),
    service('web', [mount('db', { 'shoal.backup': '@daily' })], { replicas: 2 }),
  ),
  volume_newer_copy: all(DB, s.copy('w2', 'db', { volumeId: 'db', generation: 3 })),
  volume_nearly_full: all(
    size({ usedBytes: s.GIB, availableBytes: 0 }),
    labelled({ [STACK_LABEL]: 'shop' }, {}, [mount('db', { 'shoal.path': './db/', 'shoal.group': 'data' })]),
  ),
  volume_slow: all(
    size({ pauses: { longestFreezeMs: 300, longestWriteMs: 6500, isSlow: true } }),
    labelled({ [STACK_LABEL]: 'shop' }, {}, [mount('db', { 'shoal.path': './db/', 'shoal.group': 'data' })]),
  ),
  volume_files_outdated: all(
    DB,
    service('web', [mount('db', { 'shoal.path': './db/' })]),
    s.volume('db', { source: proto.VolumeSource.create({ version: 'wanted' }) }),
    reports('w1', {
      volumeSources: [
        proto.SourceReport.create({
          ...{ volumeId: 'db', copyId: 'db-copy', wantedVersion: 'wanted' },
          state: proto.SourceState.SOURCE_MISSING,
        }),
      ],
    }),
  ),
  restore_points_missing: all(
    reports('w1', { restorePoints: [proto.RestorePointReport.create({ copyId: 'db-copy' })] }),
    size({ usedBytes: s.GIB, availableBytes: 0 }),
    s.labelled('db', { 'shoal.size': '1G', 'shoal.restore-points': '1d' }),
    labelled({ [STACK_LABEL]: 'shop' }, {}, [mount('db', { 'shoal.path': './db/', 'shoal.group': 'data' })]),
  ),
  image_available: {
    problems: () => [['--rehearse'], ['--no-rehearse'], []].map((flags) => availableProblem(IMAGE_UPDATE, flags)),
  },
  image_updated: { problems: () => [updatedProblem(IMAGE_UPDATE)] },
  image_update_failed: {
    problems: () => [
      notUpdatedProblem(IMAGE_UPDATE, 'it has failed', { isSkipped: true }),
      notUpdatedProblem(IMAGE_UPDATE, 'a service is stopped'),
      uncheckedProblem(IMAGE_UPDATE, 'db:1', 'denied'),
    ],
  },
  deploy_stopped: { problems: () => [stoppedProblem('shop', ['shop_web'])] },
  deploy_removed: {
    problems: () => [
      removalProblem(proto.Deployment.create({ stack: 'shop' }), [{ ID: '', Kind: 'backup', Message: 'the backups' }]),
    ],
  },
  volume_deleted: {
    problems: () => [
      deletionProblem(
        'db',
        proto.Volume.create(),
        proto.RestorableBackup.create({ snapshot: proto.BackupSnapshot.create() }),
      ),
    ],
  },
  data_release_mismatch: all(
    service('migrate', [], s.JOB),
    serviceFields('migrate', { jobStatus: proto.JobStatus.create({ imported: true }) }),
    (tx: Transaction) => {
      const services = [tx.byName('service', 'migrate')!.spec!]
      tx.create('stackRevision', proto.StackRevision.create({ id: 'revision', stack: 'shop', number: 1, services }))
      const periods = [proto.ReleasePeriod.create({ release: proto.DataRelease.create({ stack: 'shop' }) })]
      const data = proto.ProjectData.create({ volumes: [proto.VolumeReleases.create({ volume: 'db', periods })] })
      tx.create('projectRecord', proto.ProjectRecord.create({ id: 'shop', data }))
    },
  ),
  copy_incomplete: s.put(
    'projectRecord',
    proto.ProjectRecord.create({ id: 'staging', copy: proto.ProjectCopy.create({ source: 'shop' }) }),
  ),
  env_pending: all(
    service('shop_db', []),
    s.put('projectRecord', proto.ProjectRecord.create({ id: 'shop', manifest: proto.ProjectManifest.create() })),
    s.put(
      'stackEnv',
      proto.StackEnv.create({ id: 'shop', variables: [proto.StoredVariable.create({ name: 'A', value: '1' })] }),
    ),
  ),
  protection_pending: all(
    service('shop_db', [mount('db', { 'shoal.group': 'data' })]),
    s.put(
      'projectRecord',
      proto.ProjectRecord.create({
        id: 'shop',
        manifest: proto.ProjectManifest.create({
          settings: JSON.stringify({ volume_labels: s.STANDBY }),
          pendingLabels: ['shoal.standby'],
        }),
      }),
    ),
  ),
  deploy_failed: {
    problems: (tx) => [
      rollbackProblem(
        tx,
        proto.Deployment.create({ stack: 'shop', state: proto.DeploymentState.DEPLOYMENT_ROLLBACK_FAILED }),
      )!,
    ],
  },
  volume_not_reserved: size({ reserveError: 'no space' }),
  volume_mount_failed: size({ mountError: 'EIO' }),
  volume_size_mismatch: all(DB, s.labelled('db', { 'shoal.size': '1G' })),
  volume_group_mismatch: all(DB, service('web', [mount('db', { 'shoal.group': 'data' })])),
  protection_lost: all(s.standby(), down('w2')),
  standby_behind: all(s.standby(), s.standbyReports({ isBehind: true })),
  standby_missing: all(size({}), s.labelled('db', s.STANDBY), ...['m1', 'w2', 'w3'].map(s.paused)),
  volume_failed_over: all(
    DB,
    s.volume('db', {
      lastFailover: proto.VolumeFailover.create({ time: minutesAgo(1), fromHostname: 'w2' }),
      formerCopies: [proto.FormerCopy.create({ copyId: 'old', nodeId: 'w2', hostname: 'w2' })],
    }),
    down('w2'),
  ),
  failover_unarmed: lease({ obstacle: 'no answer' }),
  failover_not_lossless: all(
    lease({ gatewayIds: ['m1'] }),
    s.volume('db', { isArmed: true }),
    s.labelled('db', { ...s.STANDBY, 'shoal.failover.max-loss': '2m', 'shoal.failover.lossless': 'true' }),
    reports('w2', {
      volumeGrants: [
        proto.GrantReport.create({ volumeId: 'db', barriers: proto.BarrierReport.create({ isWaiverLasting: true }) }),
      ],
    }),
  ),
  failover_refused: lease({ refusal: 'too far behind' }),
  backup_failed: all(DB, job('db', { runs: [s.endedRun({ error: 'EIO' })] })),
  backup_overdue: all(DB, job('db', { next: minutesAgo(60) })),
  backup_downtime: all(
    DB,
    s.inProgress('db'),
    task(
      'web.1',
      'w1',
      s.inState(TaskState.TASK_RUNNING, {
        readiness: proto.TaskReadiness.READINESS_SUSPENDED,
        timestamp: minutesAgo(600),
      }),
    ),
  ),
  backup_blocked: all(
    DB,
    labelled({ 'shoal.min-available': '1' }, {}, [mount('db')]),
    task('web.1', 'w1'),
    s.inProgress('db', { waitingFor: 'web', started: minutesAgo(10) }),
  ),
  backup_misconfigured: all(DB, job('db', { error: 'no target' })),
  backup_unconfirmed: s.copy('w1', 'logs', { labels: { 'shoal.backup': '@daily' } }),
  backup_retention_failed: all(DB, s.backedUp('db', { warning: 'locked' })),
  backup_damaged: all(DB, job('db', { damage: [proto.BackupDamage.create({ target: 'main' })] })),
  backup_lost: all(
    DB,
    s.backedUp('db'),
    job('db', { restorable: [proto.RestorableBackup.create({ target: 'main', snapshot: s.snapshot(), lostMs: NOW })] }),
  ),
  backup_verification_failed: all(
    DB,
    job('db', { verification: proto.BackupVerification.create({ runs: [s.endedRun({ error: 'EIO' })] }) }),
  ),
  backup_shrunk: all(DB, job('db', { shrinkage: proto.BackupShrinkage.create({ previous: s.snapshot() }) })),
  backup_unreliable: all(DB, s.backedUp('db', { dataWarnings: ['a file has changed'] })),
  dump_failed: all(
    s.group('data.group', 'w1', ['db']),
    service('web', [mount('db', { 'shoal.group': 'data' })], { labels: { 'shoal.dump': 'pg_dump' } }),
    s.backedUp('data.group', { dumpFailures: [{ service: 'web', error: 'it has 1kB', pinnedId: '4f2a91c7' }] }),
  ),
  image_backup_failed: all(s.target('main'), s.backedUp('swarm/main', { imageErrors: ['missing'] })),
  operation_overdue: all(
    DB,
    job('db', { lastBackup: s.endedRun(), runs: [s.activeRun({ due: minutesAgo(600), started: minutesAgo(600) })] }),
  ),
  undo_failed: s.put(
    'deployment',
    proto.Deployment.create({
      id: 'd',
      stack: 'shop',
      project: proto.ProjectDeployment.create({
        rehearsal: proto.Rehearsal.create({
          cutover: proto.Cutover.create({
            state: proto.CutoverState.CUTOVER_RESTORING,
            volumes: [{ name: 'db', copyId: 'db-copy' }],
            restoreError: 'volume db has lost its restore point',
          }),
        }),
      }),
    }),
  ),
  restore_failed: all(DB, job('db', { runs: [s.endedRun({ error: 'EIO', ...s.restoreOf('db') })] })),
  restore_waiting: all(DB, s.inProgress('db', { nodeId: '', ...s.restoreOf('db') })),
}

function subnets(ingress: boolean, ...cidrs: string[]): s.Change {
  const ipam = proto.IPAMOptions.create({ configs: cidrs.map((subnet) => proto.IPAMConfig.create({ subnet })) })
  const spec = proto.NetworkSpec.create({ annotations: proto.Annotations.create({ name: 'net' }), ingress })
  return s.put('network', proto.Network.create({ id: 'net', spec, ipam }))
}

/** Gives each service that is written the marks of a project's service. */
function writeAsProject(tx: Transaction): void {
  for (const method of ['create', 'update'] as const) {
    const write = tx[method].bind(tx) as (kind: Kind, object: unknown) => unknown
    const asProject = ({ spec, ...rest }: proto.Service): proto.Service => {
      const labels = { ...spec!.annotations!.labels, [STACK_LABEL]: 'shop' }
      const host = proto.HostOptions.create({ compose: proto.ComposeOptions.create() })
      const container = { ...spec!.task!.container!, host }
      const changed = { annotations: { ...spec!.annotations, labels }, task: { ...spec!.task, container } }
      return { ...rest, spec: { ...spec, ...changed } as proto.ServiceSpec }
    }
    Object.assign(tx, {
      [method]: (kind: Kind, object: never) => write(kind, kind === 'service' ? asProject(object) : object),
    })
  }
}

function problemsOf(example: Example, { isProject = false } = {}): readonly Found[] {
  const tx = createStore({ clock: new FakeClock(NOW) }).dryRun()
  if (isProject) writeAsProject(tx)
  s.earlier(60, s.cluster(), ...['m1', 'w1', 'w2', 'w3'].map((id) => s.node(id)))(tx)
  if ('problems' in example) return example.problems(tx)
  example(tx)
  const services = new ServiceCache()
  Array.from(services.load(tx))
  return [
    ...swarmProblems(tx.list('node')),
    ...tx.list('node').flatMap((n) => nodeProblems(n)),
    ...services.evaluate(tx, NOW).flatMap(({ problems }) => problems),
    ...PROBLEM_RULES.flatMap((rule) => rule(tx, NOW)),
  ]
}

for (const kind of PROBLEM_KINDS)
  test(`the remedy for ${kind} parses, and says what it discards`, async (t) => {
    const example = EXAMPLES[kind]
    const problem = example && problemsOf(example).find((p) => p.kind === kind)
    if (!problem) return t.fail('this kind has no example in which it is found')
    const steps = problem.remedySteps ?? []
    const commands = steps.flatMap(({ command }) => (command ? [command] : []))
    t.is(commands.length, problem.remedy.match(/\bshoal /g)?.length ?? 0, `each command is a step: ${problem.remedy}`)
    for (const command of commands) await checkCommand(['shoal', ...command.map((word) => VALUES[word] ?? word)])
    t.falsy(steps[0]?.discards)
    for (const { command = [], discards, text } of steps)
      if (DESTRUCTIVE.test(command.join(' ')) && kind !== 'ca_expiring')
        t.true(text.endsWith(`discards ${discards}`), text)
  })

for (const kind of PROBLEM_KINDS)
  test(`the remedy for ${kind} in a project names no command that the next deploy undoes`, (t) => {
    const found = problemsOf(EXAMPLES[kind]!, { isProject: true })
    t.true(found.some((problem) => problem.kind === kind))
    for (const problem of found) t.notRegex(problem.remedy, /service (rollback|update)/)
  })

test('a value is one argument whatever it contains, and is quoted in the text', (t) => {
  const { remedy: text, remedySteps } = remedy(
    step`on ${'shoal x'}, run \`shoal logs ${[]} ${'a; b'}\` there`,
    discarding('its data', step`or shoal volume rm ${['a', 'b']} NAME`),
  )
  t.is(text, "on shoal x, run `shoal logs 'a; b'` there; or shoal volume rm a b NAME, which discards its data")
  t.like(remedySteps, [
    { command: ['logs', 'a; b'] },
    { command: ['volume', 'rm', 'a', 'b', 'NAME'], hasPlaceholder: true },
  ])
})
