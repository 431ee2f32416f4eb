// The manager of a simulated cluster loses its state, while all hosts keep their disks.
import { BackupTarget, type NodeDescription, StoreSnapshot } from '#proto'
import { newObjectId } from '../../../../src/common/index.js'
import { restoredState } from '../../../../src/manager/backups/swarm-restore.js'
import { prepareRebuild, readBackup } from '../../../../src/manager/index.js'
import type { Host } from '../model/host.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'

const RESTART_MS = 1000
/** As in a real restore, the versions of the new log are above all of the old one. */
const INDEX_GAP = 2 ** 20

/** All hosts leave, and form a swarm as new nodes. The first host has to be the only manager. */
export async function formNewSwarm(sim: Simulation): Promise<void> {
  const [manager, ...workers] = sim.hosts
  for (const host of sim.hosts) await leave(host)
  await initEmptySwarm(manager!)
  for (const host of workers) {
    await sim.admit(host)
    await host.killDaemon(RESTART_MS)
  }
}

/** `swarm restore --force` on the only manager, which becomes a new node. The workers return by themselves. */
export async function restoreSwarm(manager: Host, file: AsyncIterable<Uint8Array>): Promise<void> {
  const { sim } = manager
  const state = restoredState(StoreSnapshot.decode((await readBackup(file, null)).state))
  const index = sim.raft.log.length + INDEX_GAP
  await leave(manager)
  // The simulated log has no files to prepare. So a swarm that no worker sees provides the node and its keys.
  manager.disconnect()
  await initEmptySwarm(manager)
  const ingressIndex = Math.max(...state.nodes.map((other) => other.ingressIndex)) + 1
  const node = { ...sim.view().get('node', manager.nodeId)!, ingressIndex, description: null, status: null }
  const restarted = manager.killDaemon(RESTART_MS)
  manager.raftDisk.saved = { index, pieces: [StoreSnapshot.encode({ ...state, nodes: [...state.nodes, node] })] }
  await sim.raft.replaceLog(manager.raftDisk.saved)
  await restarted
  manager.reconnect()
}

/**
 * Makes a backup to the target "main", which it adds if necessary, and rebuilds the swarm from it on the only manager. That host then reports `description`.
 * Returns the volumes without a backup.
 */
export async function rebuildSwarm(
  manager: Host,
  description: Partial<NodeDescription> = {},
  backup = 'backup run',
): Promise<readonly string[]> {
  const { sim } = manager
  const url = '/backups'
  const stored = sim.view().get('backupTarget', 'main')
  const { key } =
    stored ?? (await sim.call(({ features }) => features.backups.addTarget(BackupTarget.create({ id: 'main', url }))))
  await new Checkout(sim, 'rebuild').succeed(backup)
  const { file, withoutBackup } = await prepareRebuild(sim.repositories.get(`${url}/swarm`)!.at(-1)!.state!, {
    ...{ access: { url, key, credentials: {} }, atMs: 0, restoresVolumes: true, isReadOnly: false },
    ...{ nowMs: sim.clock.now(), newId: newObjectId },
  })
  manager.description = description
  await restoreSwarm(manager, file)
  return withoutBackup
}

/** The host leaves, and joins as a new node. */
export async function rejoin(host: Host): Promise<void> {
  await leave(host)
  await host.sim.admit(host)
  await host.killDaemon(RESTART_MS)
}

async function leave(host: Host): Promise<void> {
  await host.command((node) => node.leave(true))
  host.nodeId = `${host.name}x${newObjectId()}`.slice(0, 25)
  await host.killDaemon(RESTART_MS)
}

async function initEmptySwarm(manager: Host): Promise<void> {
  const { sim } = manager
  for (const { raftId } of sim.raft.members) sim.raft.remove(raftId)
  await sim.raft.replaceLog(null)
  manager.files.clear()
  await sim.initSwarm(manager)
}
