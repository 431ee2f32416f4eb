import {
  type CAConfig,
  type Cluster,
  type ClusterSpec,
  type Config,
  type ConfigSpec,
  type DiskStatus,
  type IPAMConfig,
  type NetworkSpec,
  type Node,
  NodeAvailability,
  NodeRole,
  type NodeSpec,
  NodeState,
  ObjectKind,
  type Secret,
  type SecretSpec,
  UpdateOrder,
} from '#proto'
import type { SpecObjectFields, WithOtherFields } from '../../common/api/filtered-json.js'
import type { DiskJson, NodeJson, NodeSpecJson } from '../../common/api/node.js'
import type { DriverJson } from '../../common/api/object.js'
import { type Int64, invalid } from '../../common/index.js'
import { withValidClusterName } from '../../common/rules/cluster-name.js'
import type { ShapeOf } from '../body.js'
import type { ApiModules } from '../contract.js'
import { dataPathJson, nodeDataPathJson } from './data-path.js'
import { annotationsFrom, annotationsJson, DRIVER, driverFrom, driverJson, metaJson } from './proto.js'
import { orders } from './service.js'
import type { RequestJson } from './service-json.js'
import { availabilities, NODE_STATES, REACHABILITIES, roles } from './state-names.js'
import { resourcesJson } from './task-spec.js'
import { tlsInfoJson } from './tls-info.js'

// ------------------------------------------------------------------------------------------------ cluster

/** Swarm's defaults. */
export const DEFAULTS = {
  taskHistoryRetentionLimit: 5,
  snapshotInterval: 10_000,
  logEntriesForSlowFollowers: 500,
  heartbeatTick: 1,
  electionTick: 10,
  heartbeatPeriodNs: 5e9,
  nodeCertExpiryNs: 90 * 24 * 3600 * 1e9,
} as const

export interface ClusterSpecJson {
  Name?: string
  Labels?: Record<string, string> | null
  Orchestration?: { TaskHistoryRetentionLimit?: Int64 | null } | null
  Raft?: {
    SnapshotInterval?: Int64
    KeepOldSnapshots?: Int64 | null
    LogEntriesForSlowFollowers?: Int64
    ElectionTick?: number
    HeartbeatTick?: number
  } | null
  Dispatcher?: { HeartbeatPeriod?: Int64 } | null
  CAConfig?: {
    NodeCertExpiry?: Int64
    ExternalCAs?: { Protocol?: string; URL?: string; Options?: Record<string, string> | null; CACert?: string }[] | null
    SigningCACert?: string
    SigningCAKey?: string
    ForceRotate?: Int64
  } | null
  TaskDefaults?: { LogDriver?: RequestJson<DriverJson> | null } | null
  EncryptionConfig?: { AutoLockManagers?: boolean } | null
  /** Shoal's own. Absent in an update: as before. */
  VolumeHomes?: boolean | null
  /** The same. "" turns it off. */
  RebootSchedule?: string | null
  /** The same. */
  AutoRebalance?: boolean | null
  /** The same. 0 turns it off. */
  LogRetentionSeconds?: number | null
  /** The same. For each node; 0 is the default. */
  LogRetentionBytes?: Int64 | null
  /** The address ranges that tasks cannot connect to. Absent in an update: as before. */
  DenyEgress?: readonly string[] | null
  /** The same. */
}

/** The types of a cluster's specification. */
export const CLUSTER_SPEC_BODY: ShapeOf<ClusterSpecJson> = {
  Name: 'string',
  Labels: 'map',
  Orchestration: { TaskHistoryRetentionLimit: 'int64' },
  Raft: {
    SnapshotInterval: 'uint64',
    KeepOldSnapshots: 'uint64',
    LogEntriesForSlowFollowers: 'uint64',
    ElectionTick: 'uint32',
    HeartbeatTick: 'uint32',
  },
  Dispatcher: { HeartbeatPeriod: 'int64' },
  CAConfig: {
    NodeCertExpiry: 'int64',
    ExternalCAs: [{ Protocol: 'string', URL: 'string', Options: 'map', CACert: 'string' }],
    SigningCACert: 'string',
    SigningCAKey: 'string',
    ForceRotate: 'uint64',
  },
  TaskDefaults: { LogDriver: DRIVER },
  EncryptionConfig: { AutoLockManagers: 'boolean' },
  VolumeHomes: 'boolean',
  RebootSchedule: 'string',
  AutoRebalance: 'boolean',
  LogRetentionSeconds: 'uint32',
  LogRetentionBytes: 'uint64',
  DenyEgress: 'string[]',
}

const pem = (v: string | undefined): Uint8Array => Buffer.from(v ?? '', 'utf8')

/** Zero means the default value, which the docker command sends like this. */
export function clusterSpecFrom(s: ClusterSpecJson): ClusterSpec {
  const history = s.Orchestration?.TaskHistoryRetentionLimit
  const electionTick = s.Raft?.ElectionTick || DEFAULTS.electionTick
  const heartbeatTick = s.Raft?.HeartbeatTick || DEFAULTS.heartbeatTick
  if (electionTick <= heartbeatTick)
    throw invalid('badTicks', `ElectionTick (${electionTick}) must be greater than HeartbeatTick (${heartbeatTick})`)
  return {
    annotations: { name: 'default', labels: withValidClusterName(s.Labels ?? {}) },
    taskHistoryRetentionLimit: history ?? DEFAULTS.taskHistoryRetentionLimit,
    raft: {
      snapshotInterval: s.Raft?.SnapshotInterval || DEFAULTS.snapshotInterval,
      keepOldSnapshots: s.Raft?.KeepOldSnapshots ?? 0,
      logEntriesForSlowFollowers: s.Raft?.LogEntriesForSlowFollowers || DEFAULTS.logEntriesForSlowFollowers,
      electionTick,
      heartbeatTick,
    },
    dispatcherHeartbeatPeriod: s.Dispatcher?.HeartbeatPeriod || DEFAULTS.heartbeatPeriodNs,
    ca: {
      nodeCertExpiry: s.CAConfig?.NodeCertExpiry || DEFAULTS.nodeCertExpiryNs,
      externalCas: (s.CAConfig?.ExternalCAs ?? []).map((e) => ({
        protocol: e.Protocol || 'cfssl',
        url: e.URL ?? '',
        options: e.Options ?? {},
        caCert: pem(e.CACert),
      })),
      forceRotate: s.CAConfig?.ForceRotate ?? 0,
      signingCaCert: pem(s.CAConfig?.SigningCACert),
      signingCaKey: pem(s.CAConfig?.SigningCAKey),
    },
    taskDefaultsLogDriver: driverFrom(s.TaskDefaults?.LogDriver),
    autoLockManagers: s.EncryptionConfig?.AutoLockManagers ?? false,
    volumeHomes: s.VolumeHomes ?? null,
    rebootSchedule: s.RebootSchedule ?? null,
    deniedEgress: s.DenyEgress ? { ranges: [...s.DenyEgress] } : null,
    autoRebalance: s.AutoRebalance ?? null,
    logRetentionSeconds: s.LogRetentionSeconds ?? null,
    logRetentionBytes: (s.LogRetentionBytes ?? null) === null ? null : Number(s.LogRetentionBytes),
  }
}

const caJson = (c: CAConfig | null): object => ({
  NodeCertExpiry: c?.nodeCertExpiry ?? DEFAULTS.nodeCertExpiryNs,
  ...(c && c.externalCas.length > 0
    ? {
        ExternalCAs: c.externalCas.map((e) => ({
          Protocol: e.protocol,
          URL: e.url,
          Options: e.options,
          CACert: Buffer.from(e.caCert).toString('utf8'),
        })),
      }
    : {}),
  ...(c?.forceRotate ? { ForceRotate: c.forceRotate } : {}),
})

export function clusterSpecJson(s: ClusterSpec): ClusterSpecJson {
  return {
    ...annotationsJson(s.annotations),
    Orchestration: { TaskHistoryRetentionLimit: s.taskHistoryRetentionLimit },
    Raft: {
      SnapshotInterval: s.raft?.snapshotInterval ?? 0,
      KeepOldSnapshots: s.raft?.keepOldSnapshots ?? 0,
      LogEntriesForSlowFollowers: s.raft?.logEntriesForSlowFollowers ?? 0,
      ElectionTick: s.raft?.electionTick ?? 0,
      HeartbeatTick: s.raft?.heartbeatTick ?? 0,
    },
    Dispatcher: { HeartbeatPeriod: s.dispatcherHeartbeatPeriod },
    CAConfig: caJson(s.ca),
    TaskDefaults: s.taskDefaultsLogDriver ? { LogDriver: driverJson(s.taskDefaultsLogDriver) } : {},
    EncryptionConfig: { AutoLockManagers: s.autoLockManagers },
    ...(s.volumeHomes ? { VolumeHomes: true } : {}),
    ...(s.rebootSchedule ? { RebootSchedule: s.rebootSchedule } : {}),
    ...(s.deniedEgress?.ranges.length ? { DenyEgress: s.deniedEgress.ranges } : {}),
    ...(s.autoRebalance ? { AutoRebalance: true } : {}),
    ...(s.logRetentionSeconds ? { LogRetentionSeconds: s.logRetentionSeconds } : {}),
    ...(s.logRetentionBytes ? { LogRetentionBytes: s.logRetentionBytes } : {}),
  }
}

/** The part of the cluster that /info shows too. */
export function clusterInfoJson(c: Cluster): Record<string, unknown> {
  return {
    ID: c.id,
    ...metaJson(c.meta),
    Spec: c.spec ? clusterSpecJson(c.spec) : {},
    TLSInfo: tlsInfoJson(c.rootCa?.cert),
    RootRotationInProgress: c.rootCa?.rotation != null,
    DefaultAddrPool: c.defaultAddressPool,
    SubnetSize: c.subnetSize,
    DataPathPort: c.dataPathPort,
    ...dataPathJson(c.dataPath),
  }
}

/** A cluster as docker writes it. */
export const swarmJson = (c: Cluster): object => ({
  ...clusterInfoJson(c),
  JoinTokens: { Worker: c.rootCa?.workerToken ?? '', Manager: c.rootCa?.managerToken ?? '' },
})

/** The Swarm part of /info. If a manager reaches no leader, it says so in Error, and the call does not fail. */
export async function swarmInfo(
  m: ApiModules,
): Promise<{ readonly Warnings?: readonly string[]; readonly [field: string]: unknown }> {
  const s = m.cluster.state()
  const base = {
    NodeID: s.nodeId,
    NodeAddr: s.nodeAddress,
    ...dataPathJson(m.engine.networks.dataPath()),
    ...(s.isBehindNat && { BehindNAT: true }),
    LocalNodeState: s.localNodeState,
    ControlAvailable: s.controlAvailable,
    Error: s.error,
    RemoteManagers:
      s.remoteManagers.length > 0 ? s.remoteManagers.map((r) => ({ NodeID: r.nodeId, Addr: r.address })) : null,
  }
  if (s.localNodeState !== 'active' || !s.controlAvailable) return base
  try {
    const control = m.cluster.control()
    const { objects } = await control.list({ kind: ObjectKind.KIND_NODE, filters: [] })
    const nodes = objects.flatMap((o) => (o.node ? [o.node] : []))
    const clusters = await control.list({ kind: ObjectKind.KIND_CLUSTER, filters: [] })
    const cluster = clusters.objects[0]?.cluster
    const managers = nodes.filter((n) => n.managerStatus !== null).length
    return {
      ...base,
      Nodes: nodes.length,
      Managers: managers,
      ...(cluster ? { Cluster: clusterInfoJson(cluster) } : {}),
      ...(managers === 2
        ? {
            Warnings: [
              'WARNING: Running Swarm in a two-manager configuration. This configuration provides no fault tolerance, and poses a high risk to lose control over the cluster. Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the Swarm for fault-tolerance.',
            ],
          }
        : {}),
    }
  } catch (e) {
    // The rest of /info does not depend on the managers, who refuse a node that is being demoted or removed.
    return { ...base, Error: (e as Error).message }
  }
}

// ------------------------------------------------------------------------------------------------ nodes

/** The types of a node's specification. */
export const NODE_SPEC_BODY: ShapeOf<NodeSpecJson> = {
  Name: 'string',
  Labels: 'map',
  Role: 'string',
  Availability: 'string',
  DrainOrder: 'string',
}

/** Reads a node's specification. */
export function nodeSpecFrom(s: RequestJson<NodeSpecJson>): NodeSpec {
  if (!s.Role) throw invalid('roleMissing', 'invalid Role: "": use worker or manager')
  if (!s.Availability) throw invalid('availabilityMissing', 'invalid Availability: "": use active, pause or drain')
  return {
    annotations: annotationsFrom(s),
    desiredRole: roles.from(s.Role, NodeRole.WORKER),
    availability: availabilities.from(s.Availability, NodeAvailability.ACTIVE),
    drainOrder: s.DrainOrder ? orders.from(s.DrainOrder, UpdateOrder.STOP_FIRST) : null,
  }
}

/** A node as docker writes it. */
export function nodeJson(n: Node): NodeJson {
  const d = n.description
  return {
    ID: n.id,
    ...metaJson(n.meta),
    Spec: {
      ...(n.spec?.annotations?.name ? { Name: n.spec.annotations.name } : {}),
      Labels: n.spec?.annotations?.labels ?? {},
      Role: roles.to(n.spec?.desiredRole ?? NodeRole.WORKER),
      Availability: availabilities.to(n.spec?.availability ?? NodeAvailability.ACTIVE),
      ...(n.spec?.drainOrder != null ? { DrainOrder: orders.to(n.spec.drainOrder) } : {}),
    },
    Description: {
      Hostname: d?.hostname ?? '',
      Platform: { Architecture: d?.platform?.architecture ?? '', OS: d?.platform?.os ?? '' },
      Resources: resourcesJson(d?.resources ?? null) ?? {},
      Engine: {
        EngineVersion: d?.engineVersion ?? '',
        ...(d && Object.keys(d.engineLabels).length > 0 ? { Labels: d.engineLabels } : {}),
        Plugins: (d?.plugins ?? []).map((p) => ({ Type: p.type, Name: p.name })),
      },
      TLSInfo: tlsInfoJson(d?.trustRoot),
      ...nodeDataPathJson(d),
      ...(d?.disk && { Disk: diskJson(d.disk) }),
    },
    Status: {
      State: NODE_STATES[n.status?.state ?? NodeState.NODE_UNKNOWN],
      ...(n.status?.message ? { Message: n.status.message } : {}),
      Addr: n.status?.address ?? '',
    },
    ...(n.managerStatus
      ? {
          ManagerStatus: {
            ...(n.managerStatus.leader ? { Leader: true } : {}),
            Reachability: REACHABILITIES[n.managerStatus.reachability],
            Addr: n.managerStatus.address,
          },
        }
      : {}),
  }
}

const diskJson = (disk: DiskStatus): DiskJson => ({
  Path: disk.path,
  TotalBytes: disk.totalBytes,
  UsedPercent: disk.usedPercent,
  InodesUsedPercent: disk.inodesUsedPercent,
  NearlyFull: disk.isNearlyFull,
  Writable: !disk.isFull,
})

// ------------------------------------------------------------------------------------------------ secrets, configs, networks

interface DataSpecJson {
  Name?: string
  Labels?: Record<string, string> | null
  Data?: string | null
  Templating?: RequestJson<DriverJson> | null
  Driver?: RequestJson<DriverJson> | null
}

/** The types of a secret's or config's specification. */
export const DATA_SPEC_BODY: ShapeOf<DataSpecJson> = {
  Name: 'string',
  Labels: 'map',
  Data: 'string',
  Templating: DRIVER,
  Driver: DRIVER,
}

/** The data of a secret or config, which come in base64. @throws invalid */
export function payload(v: string | null | undefined, what: string): Uint8Array {
  if (v && !/^[A-Za-z0-9+/_-]*={0,2}$/.test(v)) throw invalid('badBase64', `${what}: Data is not base64`)
  return Buffer.from(v ?? '', 'base64')
}

/** Reads a secret's specification. */
export const secretSpecFrom = (s: DataSpecJson): SecretSpec => ({
  annotations: annotationsFrom(s),
  data: payload(s.Data, 'secret'),
  templating: driverFrom(s.Templating),
  driver: driverFrom(s.Driver),
})
/** Reads a config's specification. */
export const configSpecFrom = (s: DataSpecJson): ConfigSpec => ({
  annotations: annotationsFrom(s),
  data: payload(s.Data, 'config'),
  templating: driverFrom(s.Templating),
})

/** A secret as docker writes it, always without its data. */
export const secretJson = (s: Secret): WithOtherFields<SpecObjectFields> => ({
  ID: s.id,
  ...metaJson(s.meta),
  Spec: {
    ...annotationsJson(s.spec?.annotations ?? null),
    ...(s.spec?.driver ? { Driver: driverJson(s.spec.driver) } : {}),
    ...(s.spec?.templating ? { Templating: driverJson(s.spec.templating) } : {}),
  },
})

/** A config as docker writes it. */
export const configJson = (
  c: Config,
): WithOtherFields<SpecObjectFields & { readonly Spec: { readonly Data: string } }> => ({
  ID: c.id,
  ...metaJson(c.meta),
  Spec: {
    ...annotationsJson(c.spec?.annotations ?? null),
    Data: Buffer.from(c.spec?.data ?? []).toString('base64'),
    ...(c.spec?.templating ? { Templating: driverJson(c.spec.templating) } : {}),
  },
})

/** A subnet of a network, as tasks show it. */
export const ipamConfigJson = (c: IPAMConfig): object => ({
  Subnet: c.subnet,
  ...(c.range ? { Range: c.range } : {}),
  ...(c.gateway ? { Gateway: c.gateway } : {}),
})

/** A network's specification as docker writes it. */
export const networkSpecJson = (s: NetworkSpec): object => ({
  ...annotationsJson(s.annotations),
  DriverConfiguration: driverJson(s.driverConfig) ?? {},
  ...(s.ipv6Enabled ? { IPv6Enabled: true } : {}),
  ...(s.internal ? { Internal: true } : {}),
  ...(s.attachable ? { Attachable: true } : {}),
  ...(s.ingress ? { Ingress: true } : {}),
  IPAMOptions: {
    Driver: driverJson(s.ipam?.driver ?? null) ?? {},
    Configs: (s.ipam?.configs ?? []).map(ipamConfigJson),
  },
  Scope: 'swarm',
})
