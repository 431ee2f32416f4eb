import { intBetween, unavailable } from '../../../../src/common/index.js'
import type { SendJob, VolumeTransport } from '../../../../src/worker/volumes/transport.js'
import type { Simulation } from '../simulation.js'
import { copyDirectory, removeDirectory } from './disk.js'
import type { Process } from './process.js'

interface End {
  readonly process: Process
  readonly signal: AbortSignal
}

interface Connection {
  readonly job: SendJob
  readonly source: End
  target: End | null
  isDone: boolean
}

/** Copies a volume in one pass while it is written, and in one after the seal. Either end can fail at any step. */
export class Transfers {
  readonly #connections = new Map<string, Connection>()

  constructor(private readonly sim: Simulation) {}

  transportOf(process: Process): VolumeTransport {
    const { directories, network, rng } = this.sim
    const requirePeer = (peer: End | undefined): void => {
      if (!peer || peer.signal.aborted || !network.answers(process, peer.process))
        throw unavailable('connectionLost', 'lost the connection')
    }
    return {
      send: async (job, signal) => {
        const connection: Connection = { job, source: { process, signal }, target: null, isDone: false }
        this.#connections.set(job.volume.move!.copyId, connection)
        job.onListening(1)
        while (!connection.isDone) {
          if (connection.target) requirePeer(connection.target)
          await process.sleep(200, signal)
        }
      },
      receive: async (job, signal) => {
        const connection = this.#connections.get(job.volume.move!.copyId)!
        requirePeer(connection?.source)
        connection.target = { process, signal }
        const during = async (step: Promise<void>): Promise<void> => {
          let isOver = false
          step.then(() => (isOver = true)).catch(() => {})
          do {
            await process.sleep(100, signal)
            requirePeer(connection.source)
          } while (!isOver)
        }
        const path = await job.directory(true)
        const pass = async (maxMs: number): Promise<void> => {
          copyDirectory(directories, connection.job.record.mountpoint, path)
          for (const member of connection.job.excludedMembers) removeDirectory(directories, `${path}/${member}`)
          await during(process.sleep(intBetween(rng, 1, maxMs)))
        }
        await pass(10_000)
        job.onCaughtUp()
        await during(job.switching)
        await during(connection.job.seal())
        await pass(3000)
        connection.isDone = true
        return { labels: connection.job.record.labels, createdMs: 0 }
      },
    }
  }
}
