// btrfs as standbys use it, and their connections.
import { isDeepStrictEqual } from 'node:util'
import {
  conflict,
  intBetween,
  isKind,
  labelledSizeBytes,
  ShoalError,
  unavailable,
} from '../../../../src/common/index.js'
import type {
  PointState,
  SizeStatus,
  StandbySnapshot,
  VolumeSizes,
  VolumeSnapshots,
} from '../../../../src/runtime/index.js'
import type { SnapshotSink, SnapshotTransport } from '../../../../src/worker/volumes/standby/transport.js'
import type { Simulation } from '../simulation.js'
import { readTree, type Tree, writeTree } from './disk.js'
import type { Host } from './host.js'
import type { Process } from './process.js'

/** What a copy has beside its contents. */
interface FileSystem {
  readonly snapshots: Map<string, Tree>
  points?: PointState
  /** Its `requestedMs` is in the simulation's time. */
  mark?: StandbySnapshot & { readonly boots: number }
}

/** The changed blocks that heavy writes add to a stream. */
const HEAVY_WRITES = Buffer.alloc(4e6)

export class Snapshots {
  /** By the volume's name, in percent. */
  readonly usage = new Map<string, number>()
  fullCopies = 0
  /** The time that an incremental transfer takes for each ms of writes that it has. */
  transferShare = 0
  readonly servers = new Map<string, { process: Process; handler: Parameters<SnapshotTransport['serve']>[0] }>()
  readonly #fileSystems = new Map<string, FileSystem>()

  at(path: string): FileSystem {
    if (!this.#fileSystems.has(path)) this.#fileSystems.set(path, { snapshots: new Map() })
    return this.#fileSystems.get(path)!
  }
}

export function sizesOf({ sim, disk }: Host): VolumeSizes {
  const statuses = (): Map<string, SizeStatus> =>
    new Map(
      [...disk.active.values()].flatMap(({ name, labels }) => {
        const sizeBytes = labelledSizeBytes(labels) ?? 0
        const usedBytes = Math.ceil((sizeBytes * (sim.state(Snapshots).usage.get(name) ?? 0)) / 100)
        return sizeBytes
          ? [[name, { sizeBytes, usedBytes, availableBytes: sizeBytes - usedBytes, mountError: '' }]]
          : []
      }),
    )
  return {
    statuses,
    obstacle: () => '',
    hostFreeBytes: () => disk.freeBytes,
    refresh: async () => statuses(),
    grow: async () => {},
    withSnapshot: (name, read) => read(disk.active.get(name)!.mountpoint),
  }
}

/** Returns how many numbers a snapshot shares with its parent, and the others. A restore from a point removes some. */
function difference(ids: readonly number[], parent: readonly number[]): [number, number[]] {
  const first = parent.findIndex((id, i) => id !== ids[i])
  const common = first < 0 ? parent.length : first
  return [common, ids.slice(common)]
}

/** An incremental stream has only the numbers after those of its parent, so a wrong parent shows in the data. */
export function snapshotsOf(host: Host, process: Process): VolumeSnapshots {
  const { sim, disk, boots } = host
  const state = sim.state(Snapshots)
  const io = (): Promise<void> => process.sleep(intBetween(sim.rng, 1, 100))
  const startedMs = sim.time.now - process.monotonic()
  const of = (name: string): FileSystem => state.at(disk.active.get(name)?.mountpoint ?? '')
  return {
    list: async (name) => [...of(name).snapshots.keys()],
    async take(name, id) {
      await io()
      const { mountpoint, sealedBy = '' } = disk.active.get(name)!
      of(name).snapshots.set(id, readTree(sim.directories, mountpoint))
      if (sealedBy) of(name).mark = { id, sealedBy, boots, requestedMs: sim.time.now, requestedWallMs: process.now() }
      return sealedBy
    },
    send(name, { id, parentId }) {
      const { snapshots } = of(name)
      const parent = parentId ? snapshots.get(parentId)! : {}
      const added = Object.entries(snapshots.get(id)!).map(([path, ids]) => [
        path,
        ...difference(ids, parent[path] ?? []),
      ])
      return (async function* () {
        yield Buffer.from(JSON.stringify(added))
        if (state.transferShare > 0) yield HEAVY_WRITES
      })()
    },
    async prune(name, keptId) {
      await io()
      for (const id of of(name).snapshots.keys()) if (id !== keptId) of(name).snapshots.delete(id)
    },
    reserveError: () => '',
    newest(copyId) {
      const copy = disk.inactive.get(copyId)
      const mark = copy?.state === 'standby' && state.at(copy.record.mountpoint).mark
      return mark ? { ...mark, requestedMs: mark.boots === boots ? mark.requestedMs! - startedMs : null } : null
    },
    async receive(id, { snapshot, isIncremental, stream, ...incoming }) {
      const record = disk.inactive.get(id)?.record ?? { ...disk.create(incoming.record.name), ...incoming.record }
      const parent = isIncremental ? readTree(sim.directories, record.mountpoint) : {}
      const tree: Record<string, number[]> = {}
      for await (const chunk of stream)
        for (const [path, common, added] of chunk === HEAVY_WRITES ? [] : JSON.parse(Buffer.from(chunk).toString()))
          tree[path] = [...(parent[path] ?? []).slice(0, common), ...added]
      await io()
      const fs = state.at(record.mountpoint)
      if (isIncremental && fs.mark && state.transferShare > 0)
        await process.sleep(state.transferShare * (snapshot.requestedMs! + startedMs - fs.mark.requestedMs!))
      fs.snapshots.clear()
      fs.points = undefined
      fs.snapshots.set(snapshot.id, tree)
      fs.mark = { ...snapshot, boots, requestedMs: snapshot.requestedMs! + startedMs }
      writeTree(sim.directories, record.mountpoint, tree)
      const { members } = incoming.record
      if (isIncremental && isDeepStrictEqual(Object.keys(members ?? {}), Object.keys(record.members ?? {}))) return
      if (!isIncremental) state.fullCopies++
      disk.inactive.set(id, { id, state: 'standby', record: { ...record, ...(members && { members }) } })
      disk.changed.emit()
    },
    async demote(name, id) {
      await io()
      disk.inactive.set(id, { id, state: 'standby', record: disk.active.get(name)! })
      disk.active.delete(name)
      disk.changed.emit()
    },
  }
}

/** Each side polls on its own clock, so that either can die or freeze at any step. */
export function snapshotTransportOf(sim: Simulation, nodeId: string, process: Process): SnapshotTransport {
  const { servers } = sim.state(Snapshots)
  const lost = (): ShoalError => unavailable('connectionLost', 'lost the connection')
  return {
    serve: (handler) => void servers.set(nodeId, { process, handler }),
    listen() {},
    async request({ home }, request, store, signal) {
      const server = servers.get(home)
      const closed = new AbortController()
      const sent: { snapshot?: Parameters<SnapshotSink>; error?: ShoalError; isAcknowledged?: boolean } = {}
      const wait = async (maxMs: number): Promise<void> => {
        await process.sleep(intBetween(sim.rng, 20, maxMs), signal)
        if (!server || !sim.network.answers(process, server.process)) throw lost()
        if (sent.error)
          throw isKind(sent.error, 'unavailable') ? sent.error : conflict('homeFailed', sent.error.message)
      }
      const send: SnapshotSink = async (...snapshot) => {
        sent.snapshot = snapshot
        while (!sent.isAcknowledged) {
          if (closed.signal.aborted || !sim.network.answers(server!.process, process)) throw lost()
          await server!.process.sleep(200)
        }
      }
      try {
        await wait(40)
        server!.handler({ ...request, callerId: nodeId, send }, closed.signal).catch((e: unknown) => {
          sent.error = ShoalError.from(e)
        })
        while (!sent.snapshot) await wait(200)
        await wait(sent.snapshot[0].isIncremental ? 500 : 10_000)
        await store(...sent.snapshot)
        sent.isAcknowledged = sim.network.answers(process, server!.process)
      } finally {
        server?.process.after(0, () => closed.abort(lost()))
      }
    },
  }
}
