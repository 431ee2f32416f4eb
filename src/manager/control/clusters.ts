import { CAConfig, Cluster, type ClusterSpec, RaftConfig, RootCA, type UpdateRequest } from '#proto'
import type { Clock } from '../../common/index.js'
import { isValidLogRetention, LOG_BUDGET_BYTES_MAX, LOG_BUDGET_BYTES_MIN } from '../../common/rules/log-retention.js'
import { type ExternalCaClient, newJoinToken, prepareRootUpdate, rootDigest } from '../ca/index.js'
import type { ClusterInit } from '../contract.js'
import { newUnlockKey } from '../keys/index.js'
import {
  badSpec,
  checkNewTimeZone,
  checkSchedule,
  objectNotFound,
  parseDeniedEgress,
  parseScheduleText,
} from '../objects/index.js'
import type { Store } from '../store/index.js'
import { ingressSubnet } from './networks.js'

const HOUR_NANOS = 3600 * 1e9
const SUBNET_BITS_MAX = 30
const EMPTY = new Uint8Array()

/** The values that Swarm uses if the operator gives none. */
export const CLUSTER_DEFAULTS = {
  name: 'default',
  nodeCertExpiry: 90 * 24 * HOUR_NANOS,
  dispatcherHeartbeatPeriod: 5e9,
  taskHistoryRetentionLimit: 5,
  raft: {
    snapshotInterval: 10_000,
    keepOldSnapshots: 0,
    logEntriesForSlowFollowers: 500,
    heartbeatTick: 1,
    electionTick: 10,
  },
  subnetSize: 24,
  addressPool: ['10.0.0.0/8'],
  dataPathPort: 4789,
} as const

/** Completes a specification. Zero means "not given" for all values except the history limit, where it is a value. */
export function withDefaults(spec: ClusterSpec): ClusterSpec {
  const d = CLUSTER_DEFAULTS
  const raft = spec.raft ?? RaftConfig.create()
  const ca = spec.ca ?? CAConfig.create()
  return {
    ...spec,
    annotations: { labels: spec.annotations?.labels ?? {}, name: spec.annotations?.name || d.name },
    raft: {
      ...raft,
      snapshotInterval: raft.snapshotInterval || d.raft.snapshotInterval,
      logEntriesForSlowFollowers: raft.logEntriesForSlowFollowers || d.raft.logEntriesForSlowFollowers,
      heartbeatTick: raft.heartbeatTick || d.raft.heartbeatTick,
      electionTick: raft.electionTick || d.raft.electionTick,
    },
    deniedEgress: spec.deniedEgress && parseDeniedEgress(spec.deniedEgress),
    dispatcherHeartbeatPeriod: spec.dispatcherHeartbeatPeriod || d.dispatcherHeartbeatPeriod,
    ca: { ...ca, nodeCertExpiry: ca.nodeCertExpiry || d.nodeCertExpiry },
  }
}

/** `stored` is the spec that it replaces. @throws invalid `badSpec` if the spec is invalid */
export function checkClusterSpec(spec: ClusterSpec, stored: ClusterSpec | null = null): void {
  if (spec.annotations?.name !== CLUSTER_DEFAULTS.name) throw badSpec('modification of cluster name is not allowed')
  if (spec.dispatcherHeartbeatPeriod < 0) throw badSpec('heartbeat time period cannot be a negative duration')
  const expiry = spec.ca?.nodeCertExpiry ?? 0
  if (expiry < HOUR_NANOS) throw badSpec('minimum certificate expiry time is: 1h0m0s')
  for (const e of spec.ca?.externalCas ?? [])
    if (e.protocol !== 'cfssl' || !/^https:\/\//.test(e.url))
      throw badSpec(`external CA ${e.url}: only the protocol cfssl at an https:// address is supported`)
  if (spec.rebootSchedule) checkSchedule(parseScheduleText(spec.rebootSchedule), 0)
  checkNewTimeZone(parseScheduleText(spec.rebootSchedule ?? '').timeZone, () => [
    parseScheduleText(stored?.rebootSchedule ?? '').timeZone,
  ])
  if (!isValidLogRetention(spec.logRetentionSeconds ?? 0))
    throw badSpec(`invalid log retention of ${spec.logRetentionSeconds} seconds: use one minute to 365 days, or 0`)
  const logBytes = spec.logRetentionBytes
  if (logBytes && (logBytes < LOG_BUDGET_BYTES_MIN || logBytes > LOG_BUDGET_BYTES_MAX))
    throw badSpec(`invalid log retention size of ${logBytes} bytes: use 16MiB to 256GiB`)
  const raft = spec.raft
  if (raft && raft.electionTick <= raft.heartbeatTick)
    throw badSpec(`election tick ${raft.electionTick} must be greater than heartbeat tick ${raft.heartbeatTick}`)
}

/** The cluster object as its first manager writes it. */
export function newCluster(
  id: string,
  init: ClusterInit,
  root: { readonly cert: string; readonly key: string },
): Cluster {
  const spec = withDefaults(init.spec)
  checkClusterSpec(spec)
  return Cluster.create({
    id,
    spec: withoutRoot(spec),
    rootCa: RootCA.create({
      cert: Buffer.from(root.cert),
      key: Buffer.from(root.key),
      digest: rootDigest(root.cert),
      workerToken: newJoinToken(root.cert),
      managerToken: newJoinToken(root.cert),
      epoch: 1,
    }),
    defaultAddressPool:
      init.defaultAddressPool.length > 0 ? [...init.defaultAddressPool] : [...CLUSTER_DEFAULTS.addressPool],
    subnetSize: init.subnetSize || CLUSTER_DEFAULTS.subnetSize,
    dataPathPort: init.dataPathPort || CLUSTER_DEFAULTS.dataPathPort,
    dataPath: init.dataPath,
    unlockKey: spec.autoLockManagers ? newUnlockKey() : EMPTY,
  })
}

/**
 * Builds what the first leader will write, since that retries until it succeeds.
 * @throws invalid `badSpec`
 */
export function checkClusterInit(init: ClusterInit): void {
  const cluster = newCluster('', init, { cert: '', key: '' })
  const { defaultAddressPool, subnetSize } = cluster
  if (subnetSize > SUBNET_BITS_MAX && !defaultAddressPool.some((pool) => pool.includes(':')))
    throw badSpec(`subnets of /${subnetSize} have no addresses for tasks: use a mask length such as 24`)
  if (ingressSubnet(cluster, []) === null)
    throw badSpec(
      `the default address pool ${JSON.stringify(defaultAddressPool.join(', '))} has no subnet of /${subnetSize}: give a larger network in CIDR notation, such as 10.20.0.0/16`,
    )
}

/** Reads and changes the cluster's object, and starts rotations of its root. */
export class ClusterControl {
  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
    private readonly external: ExternalCaClient | null,
  ) {}

  async update(request: UpdateRequest): Promise<void> {
    const given = request.spec?.cluster
    if (!given) throw badSpec('the update has no cluster spec')
    const spec = withDefaults(given)
    const view = this.store.view()
    const before = view.get('cluster', request.id)
    checkClusterSpec(spec, before?.spec)
    if (!before?.rootCa) throw objectNotFound('cluster', request.id)
    const options = { nowMs: this.clock.now(), external: this.external, nodeCount: view.list('node').length }
    const rootUpdate = await prepareRootUpdate(before, spec.ca!, options)
    await this.store.update((tx) => {
      const cluster = tx.get('cluster', request.id)
      if (!cluster?.rootCa) throw objectNotFound('cluster', request.id)
      const volumeHomes = spec.volumeHomes ?? cluster.spec?.volumeHomes ?? null
      const rebootSchedule = spec.rebootSchedule ?? cluster.spec?.rebootSchedule ?? null
      const deniedEgress = spec.deniedEgress ?? cluster.spec?.deniedEgress ?? null
      const autoRebalance = spec.autoRebalance ?? cluster.spec?.autoRebalance ?? null
      const logRetentionSeconds = spec.logRetentionSeconds ?? cluster.spec?.logRetentionSeconds ?? null
      const logRetentionBytes = spec.logRetentionBytes ?? cluster.spec?.logRetentionBytes ?? null
      const root = { ...cluster.rootCa, ...rootUpdate }
      const token = (): string => newJoinToken(root.cert)
      const next: Cluster = {
        ...cluster,
        spec: {
          ...withoutRoot(spec),
          deniedEgress,
          volumeHomes,
          rebootSchedule,
          autoRebalance,
          logRetentionSeconds,
          logRetentionBytes,
        },
        rootCa: {
          ...root,
          workerToken: request.rotateWorkerToken ? token() : root.workerToken,
          managerToken: request.rotateManagerToken ? token() : root.managerToken,
          rotation: root.rotation && { ...root.rotation, startedAt: root.rotation.startedAt ?? tx.now },
        },
        unlockKey: unlockKeyOf(cluster, spec, request.rotateUnlockKey),
      }
      // The new root is signed by the one that was present when this call began. If a rotation has ended meanwhile, the
      // signature is useless.
      if (rootUpdate)
        tx.update('cluster', { ...next, meta: { createdAt: null, updatedAt: null, version: request.version } })
      else tx.updateAsRead('cluster', next, request.version)
    })
  }
}

/** The root and its key are stored once, outside the spec. */
const withoutRoot = (spec: ClusterSpec): ClusterSpec => ({
  ...spec,
  ca: spec.ca && { ...spec.ca, signingCaCert: EMPTY, signingCaKey: EMPTY },
})

function unlockKeyOf(cluster: Cluster, spec: ClusterSpec, rotate: boolean): Uint8Array {
  if (!spec.autoLockManagers) return EMPTY
  return cluster.unlockKey.length === 0 || rotate ? newUnlockKey() : cluster.unlockKey
}
