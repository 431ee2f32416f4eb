// What the audit log and `TLSInfo` say about the swarm.
import test from 'ava'
import { Cluster, Node, NodeDescription, RootCA } from '#proto'
import { swarmChangeFlags } from '../../src/api/audit/swarm-changes.js'
import { type ClusterSpecJson, clusterInfoJson, clusterSpecFrom, nodeJson } from '../../src/api/convert/swarm.js'
import { createRoot } from '../../src/manager/ca/certificates.js'

const OWN: ClusterSpecJson = { VolumeHomes: true, DenyEgress: ['metadata'], LogRetentionSeconds: 3600 }
const flags = (after: ClusterSpecJson, before: ClusterSpecJson = OWN): string =>
  swarmChangeFlags(clusterSpecFrom(before), clusterSpecFrom(after)).join(' ')

test('an update is recorded with the settings that it changes, and no others', (t) => {
  t.is(flags(OWN), '')
  t.is(flags({}), '', "a stock client leaves out Shoal's settings")
  t.is(flags({}, { EncryptionConfig: { AutoLockManagers: true } }), '--autolock=false')
  for (const [after, expected] of [
    [{ EncryptionConfig: { AutoLockManagers: true } }, '--autolock=true'],
    [{ CAConfig: { ForceRotate: 1, NodeCertExpiry: 7200e9 } }, '--rotate-ca --cert-expiry 2h0m0s'],
    [{ Dispatcher: { HeartbeatPeriod: 2e9 } }, '--dispatcher-heartbeat 2s'],
    [{ Raft: { KeepOldSnapshots: 2, SnapshotInterval: 50 } }, '--max-snapshots 2 --snapshot-interval 50'],
    [{ Orchestration: { TaskHistoryRetentionLimit: 0 } }, '--task-history-limit 0'],
    [{ AutoRebalance: true, VolumeHomes: false }, '--auto-rebalance=true --volume-homes=false'],
    [{ DenyEgress: [], LogRetentionSeconds: 0 }, '--deny-egress off --log-retention off'],
    [
      { LogRetentionBytes: 2 ** 31, RebootSchedule: '0 4 * * 0' },
      '--log-retention-size 2GiB --reboot-schedule "0 4 * * 0"',
    ],
    [{ Labels: { 'cluster-name': 'prod', 'shoal.clear-text': 'true' } }, '--cluster-name prod --data-path vxlan'],
  ] as const)
    t.is(flags(after), expected)
})

test('the entry of an update has no key, password or value of a label', (t) => {
  const CAConfig = {
    SigningCACert: 'hunter2',
    SigningCAKey: 'hunter2',
    ExternalCAs: [{ URL: 'https://a:hunter2@ca.test/' }],
  }
  const TaskDefaults = { LogDriver: { Name: 'gelf', Options: { token: 'hunter2' } } }
  t.is(
    flags({ CAConfig, TaskDefaults, Labels: { team: 'hunter2' } }),
    '--rotate-ca --ca-cert --ca-key --external-ca ca.test --log-driver gelf --label-add team',
  )
})

test('the issuer is a DER name, and the same for the swarm and for a node that has reported it as text', async (t) => {
  const cert = Buffer.from((await createRoot(Date.now())).cert)
  const infoOf = (trustRoot: Buffer) => {
    const description = NodeDescription.create({ trustRoot })
    return nodeJson(Node.create({ description })).Description.TLSInfo
  }
  // What dockerd shows for its own root.
  t.is(infoOf(cert)?.CertIssuerSubject, 'MBMxETAPBgNVBAMTCHN3YXJtLWNh')
  t.deepEqual(clusterInfoJson(Cluster.create({ rootCa: RootCA.create({ cert }) })).TLSInfo, infoOf(cert))
  t.like(infoOf(Buffer.from('damaged')), { CertIssuerSubject: '', CertIssuerPublicKey: '' })
})
