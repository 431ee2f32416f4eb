import {
  type Cluster,
  type DataPath,
  Meta,
  NodeAvailability,
  NodeRole,
  StoreSnapshot,
  Version,
  type Volume,
} from '#proto'
import { type Clock, invalid, newObjectId, type Rng } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { seedRaftState } from '../../raft/index.js'
import { withUsersDisabled } from '../access/index.js'
import { newNode, newSigningRequest, readIdentity, signer, signLeaf } from '../ca/index.js'
import type { NodeIdentity } from '../contract.js'
import { withMaintenanceCancelled } from '../maintenance/index.js'
import { timestamp, withDeploymentsCancelled } from '../objects/index.js'
import { formerManagersOf } from './former-managers.js'
import { withoutStaleRun } from './jobs.js'
import type { Backup } from './swarm-backup-file.js'
import { withoutPendingVerification } from './verifications.js'

/**
 * The restored log begins this far after the backup's. So whatever the old cluster wrote after the backup has other
 * versions than anything that the new one writes, and nodes that have seen both can tell them apart.
 */
const INDEX_GAP = 2 ** 20
const CHUNK_BYTES = 1024 * 1024
const NANOS_PER_MS = 1e6

/** Where and as whom the manager is restored. */
export interface RestoreOptions {
  /** The manager's directory; `raft` is made below it. */
  readonly dir: string
  readonly advertiseAddress: string
}

/** The manager that can be started from the disk now. */
export interface RestoredManager {
  readonly identity: NodeIdentity
  /** Encrypts the new data key; null if the cluster's managers are not locked. */
  readonly unlockKey: Uint8Array | null
  readonly dataPath: DataPath | null
}

/**
 * Prepares the disk of the only manager of the backup's cluster: a new node, with a certificate from the cluster's root
 * and a Raft log that holds the backup's state. All earlier members are marked as removed, as after
 * --force-new-cluster: those that still run are notified, and rejoin.
 */
export async function restoreManager(
  backup: Backup,
  options: RestoreOptions,
  modules: { readonly clock: Clock; readonly rng: Rng; readonly logger: Logger },
): Promise<RestoredManager> {
  const { clock, rng, logger } = modules
  const { manifest } = backup
  const index = manifest.index + INDEX_GAP
  const state = restoredState(StoreSnapshot.decode(backup.state))
  const cluster = state.clusters[0]
  if (!cluster)
    throw invalid('backupEmpty', 'the backup holds no cluster: it was made before its first manager was ready')
  const identity = await issue(cluster, newObjectId(), clock.now())
  const used = new Set(state.nodes.map((n) => n.ingressIndex))
  let ingressIndex = 1
  while (used.has(ingressIndex)) ingressIndex++
  const now = timestamp(clock.now(), state.chain?.clusterMs || clock.now())
  const node = {
    ...newNode(identity.nodeId, NodeRole.MANAGER, NodeAvailability.ACTIVE, identity.cert, ingressIndex),
    meta: Meta.create({ version: Version.create({ index }), createdAt: now, updatedAt: now }),
  }
  const encoded = StoreSnapshot.encode({ ...state, nodes: [...state.nodes, node] })
  const unlockKey = cluster.unlockKey.length > 0 ? cluster.unlockKey : null
  await seedRaftState(
    { dir: `${options.dir}/raft`, nodeId: identity.nodeId, address: options.advertiseAddress, kek: unlockKey },
    { ...manifest, index, term: manifest.term + 1, pieces: chunks(encoded) },
    { rng, logger },
  )
  return { identity, unlockKey, dataPath: cluster.dataPath }
}

/** A saved state as the restored cluster begins with it: without the operations that were in progress, and with its users disabled. */
export function restoredState(saved: StoreSnapshot): StoreSnapshot {
  const state = withMaintenanceCancelled(withDeploymentsCancelled(saved))
  return {
    ...state,
    clusters: state.clusters.map((cluster) => ({
      ...withUsersDisabled(cluster),
      formerManagers: formerManagersOf(saved),
    })),
    backupJobs: state.backupJobs.map(withoutStaleRun).map(withoutPendingVerification),
    volumes: state.volumes.map((volume) => ({
      ...withoutPointOperations(volume),
      queuedMove: null,
      isFromBackup: true,
    })),
    incidents: [],
  }
}

/** Drops a volume's requests for restore points, and its restore from one. That would now discard all writes since. */
function withoutPointOperations(volume: Volume): Volume {
  const { move } = volume
  return { ...volume, pointRequests: [], move: move?.point || move?.isFromPoint ? null : move }
}

async function issue(cluster: Cluster, nodeId: string, nowMs: number): Promise<NodeIdentity> {
  const { root, intermediate, trust } = signer(cluster)
  const { csr, key } = await newSigningRequest()
  const cert = await signLeaf(root, csr, {
    nodeId,
    clusterId: cluster.id,
    role: 'manager',
    nowMs,
    expiryMs: Number(cluster.spec?.ca?.nodeCertExpiry ?? 0) / NANOS_PER_MS,
    intermediate,
  })
  return readIdentity({ key, cert, ca: trust })
}

function* chunks(bytes: Uint8Array): Iterable<Uint8Array> {
  for (let i = 0; i < bytes.length; i += CHUNK_BYTES) yield bytes.subarray(i, i + CHUNK_BYTES)
}
