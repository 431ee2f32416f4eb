import { type Clock, unavailable } from '../../../src/common/index.js'
import type { SendJob, VolumeTransport } from '../../../src/worker/volumes/transport.js'
import type { SimulatedHost } from './host.js'
import type { World } from './world.js'

interface Connection {
  readonly job: SendJob
  isSourceReachable(): boolean
  isTargetReachable(): boolean
  isDone: boolean
}

/** Copies a volume in one pass while it is written, and in one after the seal. Either end can fail at any step. */
export class SimulatedNetwork {
  readonly #connections = new Map<string, Connection>()

  constructor(private readonly world: World) {}

  transportOf(host: SimulatedHost, clock: Clock): VolumeTransport {
    const { directories } = this.world
    const isReachable = (signal: AbortSignal): boolean =>
      host.daemon?.clock === clock && !host.isCutOff && !signal.aborted
    const lost = (): Error => unavailable('connectionLost', 'lost the connection')
    return {
      send: async (job, signal) => {
        const connection: Connection = {
          job,
          isSourceReachable: () => isReachable(signal),
          isTargetReachable: () => true,
          isDone: false,
        }
        this.#connections.set(job.volume.move!.copyId, connection)
        job.onListening(1)
        while (!connection.isDone) {
          await clock.sleep(200, signal)
          if (!connection.isDone && !connection.isTargetReachable()) throw lost()
        }
      },
      receive: async (job, signal) => {
        const connection = this.#connections.get(job.volume.move!.copyId)
        if (!connection) throw lost()
        connection.isTargetReachable = () => isReachable(signal)
        const during = async (step: Promise<void>): Promise<void> => {
          let isOver = false
          step.then(() => (isOver = true)).catch(() => {})
          do {
            await clock.sleep(100, signal)
            if (!connection.isSourceReachable() || !connection.isTargetReachable()) throw lost()
          } while (!isOver)
        }
        const path = await job.directory(true)
        const pass = async (): Promise<void> => {
          directories.set(path, [...directories.get(connection.job.record.mountpoint)!])
          await during(clock.sleep(this.world.below(1000)))
        }
        await pass()
        job.onCaughtUp()
        await during(job.switching)
        await during(connection.job.seal())
        await pass()
        connection.isDone = true
        return { labels: null, createdMs: 0 }
      },
    }
  }
}
