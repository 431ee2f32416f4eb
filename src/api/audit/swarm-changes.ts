// What an update changes of the swarm's specification, as flags. Clients send all of it, so the request alone does not tell.
import { isDeepStrictEqual } from 'node:util'
import type { ClusterSpec } from '#proto'
import { goDuration } from '../../common/duration.js'
import { CLUSTER_NAME_LABEL } from '../../common/rules/cluster-name.js'
import { CLEAR_TEXT_LABEL } from '../../common/rules/data-path.js'
import { LOG_BUDGET_BYTES } from '../../common/rules/log-retention.js'
import { binarySize } from '../../common/size.js'

const NANOS_PER_SECOND = 1e9

/** Returns the flags for the settings that differ. They have no certificate, key, password or option of a log driver. */
export function swarmChangeFlags(before: ClusterSpec, after: ClusterSpec): string[] {
  // Stock clients leave out Shoal's own settings, which then stay.
  const next: ClusterSpec = {
    ...after,
    volumeHomes: after.volumeHomes ?? before.volumeHomes,
    rebootSchedule: after.rebootSchedule ?? before.rebootSchedule,
    deniedEgress: after.deniedEgress ?? before.deniedEgress,
    autoRebalance: after.autoRebalance ?? before.autoRebalance,
    logRetentionSeconds: after.logRetentionSeconds ?? before.logRetentionSeconds,
    logRetentionBytes: after.logRetentionBytes ?? before.logRetentionBytes,
  }
  const unchanged = new Set(settingFlags(before))
  return [
    ...rotationFlags(before, after),
    ...settingFlags(next).filter((flag) => !unchanged.has(flag)),
    ...(isDeepStrictEqual(externalCas(before), externalCas(after)) ? [] : externalCaFlags(after)),
    ...(isDeepStrictEqual(logDriver(before), logDriver(after))
      ? []
      : [`--log-driver ${logDriver(after)[0] ?? 'none'}`]),
    ...labelFlags(before.annotations?.labels ?? {}, after.annotations?.labels ?? {}),
  ]
}

function rotationFlags(before: ClusterSpec, { ca }: ClusterSpec): string[] {
  if (ca?.signingCaCert.length) return ['--rotate-ca', '--ca-cert', ...(ca.signingCaKey.length > 0 ? ['--ca-key'] : [])]
  return String(ca?.forceRotate ?? 0) === String(before.ca?.forceRotate ?? 0) ? [] : ['--rotate-ca']
}

const settingFlags = (spec: ClusterSpec): string[] => [
  `--autolock=${spec.autoLockManagers}`,
  `--auto-rebalance=${spec.autoRebalance ?? false}`,
  `--volume-homes=${spec.volumeHomes ?? false}`,
  `--cert-expiry ${goDuration(spec.ca?.nodeCertExpiry ?? 0)}`,
  `--deny-egress ${spec.deniedEgress?.ranges.join(',') || 'off'}`,
  `--dispatcher-heartbeat ${goDuration(spec.dispatcherHeartbeatPeriod)}`,
  `--log-retention ${spec.logRetentionSeconds ? goDuration(spec.logRetentionSeconds * NANOS_PER_SECOND) : 'off'}`,
  `--log-retention-size ${binarySize(spec.logRetentionBytes || LOG_BUDGET_BYTES)}`,
  `--max-snapshots ${spec.raft?.keepOldSnapshots}`,
  `--reboot-schedule ${spec.rebootSchedule ? JSON.stringify(spec.rebootSchedule) : 'off'}`,
  `--snapshot-interval ${spec.raft?.snapshotInterval}`,
  `--task-history-limit ${spec.taskHistoryRetentionLimit}`,
  // Only the API changes these.
  `--election-tick ${spec.raft?.electionTick}`,
  `--heartbeat-tick ${spec.raft?.heartbeatTick}`,
  `--log-entries-for-slow-followers ${spec.raft?.logEntriesForSlowFollowers}`,
]

const externalCas = ({ ca }: ClusterSpec): unknown[] =>
  (ca?.externalCas ?? []).map(({ url, options, caCert }) => [url, { ...options }, Buffer.from(caCert).toString()])

function externalCaFlags({ ca }: ClusterSpec): string[] {
  const hosts = (ca?.externalCas ?? []).map(({ url }) => URL.parse(url)?.host ?? 'invalid')
  return (hosts.length > 0 ? hosts : ['none']).map((host) => `--external-ca ${host}`)
}

const logDriver = ({ taskDefaultsLogDriver: driver }: ClusterSpec): unknown[] =>
  driver ? [driver.name, { ...driver.options }] : []

const labelFlags = (before: Readonly<Record<string, string>>, after: Readonly<Record<string, string>>): string[] =>
  Object.keys({ ...before, ...after })
    .filter((key) => before[key] !== after[key])
    .map((key) => {
      if (key === CLUSTER_NAME_LABEL) return `--cluster-name ${after[key] || '""'}`
      if (key === CLEAR_TEXT_LABEL && after[key] === 'true') return '--data-path vxlan'
      return `--label-${after[key] === undefined ? 'rm' : 'add'} ${key}`
    })
