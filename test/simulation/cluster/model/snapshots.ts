// The connections between homes and standbys, and what tests set and count of snapshots.
import { Readable } from 'node:stream'
import { conflict, intBetween, isKind, ShoalError, unavailable } from '../../../../src/common/index.js'
import type { CheckResult, SnapshotSink, SnapshotTransport } from '../../../../src/worker/volumes/standby/transport.js'
import type { Simulation } from '../simulation.js'
import type { Process } from './process.js'

export class Snapshots {
  /** By the name of a volume with a size: the percentage that is used by other files than those of the simulation. */
  readonly usage = new Map<string, number>()
  fullCopies = 0
  /** How many snapshots the homes have sent. */
  sent = 0
  /** The time that an incremental transfer takes for each ms of writes that it has. */
  transferShare = 0
  readonly servers = new Map<string, { process: Process; handler: Parameters<SnapshotTransport['serve']>[0] }>()
}

/** Each side polls on its own clock, so that either can die or freeze at any step. */
export function snapshotTransportOf(sim: Simulation, nodeId: string, process: Process): SnapshotTransport {
  const state = sim.state(Snapshots)
  const { servers } = state
  const lost = (): ShoalError => unavailable('connectionLost', 'lost the connection')
  return {
    serve: (handler) => void servers.set(nodeId, { process, handler }),
    listen() {},
    async request({ home }, request, store, signal) {
      const server = servers.get(home)
      const closed = new AbortController()
      const sent: {
        snapshot?: Parameters<SnapshotSink>
        result?: CheckResult
        error?: ShoalError
        isAcknowledged?: boolean
      } = {}
      const wait = async (maxMs: number): Promise<void> => {
        await process.sleep(intBetween(sim.rng, 20, maxMs), signal)
        if (!server || !sim.network.answers(process, server.process)) throw lost()
        if (sent.error)
          throw isKind(sent.error, 'unavailable') ? sent.error : conflict('homeFailed', sent.error.message)
      }
      const send: SnapshotSink = async (header, stream) => {
        const chunks: Uint8Array[] = []
        for await (const chunk of stream) chunks.push(chunk)
        sent.snapshot = [header, Readable.from(chunks)]
        state.sent++
        while (!sent.isAcknowledged) {
          if (closed.signal.aborted || !sim.network.answers(server!.process, process)) throw lost()
          await server!.process.sleep(200)
        }
      }
      const reply = (result: CheckResult): void => void Object.assign(sent, { result })
      try {
        await wait(40)
        server!.handler({ ...request, callerId: nodeId, send, reply }, closed.signal).catch((e: unknown) => {
          sent.error = ShoalError.from(e)
        })
        await wait(20)
        while (!sent.snapshot && !sent.result) await wait(200)
        if (!sent.snapshot) return sent.result!
        await wait(sent.snapshot[0].isIncremental ? 500 : 10_000)
        await store(...sent.snapshot)
        sent.isAcknowledged = sim.network.answers(process, server!.process)
        return null
      } finally {
        server?.process.after(0, () => closed.abort(lost()))
      }
    },
  }
}
