// The connections for write barriers, and HAProxy's filter. test/worker/gateway/barrier.test.ts tests the real one.
import type { BarrierTarget } from '#proto'
import { unavailable } from '../../../../src/common/index.js'
import { type AnnouncedTarget, type BarrierTransport, GatewayBarriers } from '../../../../src/worker/barriers/index.js'
import { GIVE_UP_MS, SILENCE_MS, UNATTENDED_WAIT_MAX_MS, WAIT_MAX_MS } from '../../../../src/worker/barriers/options.js'
import type { Host } from './host.js'
import { Pipe } from './network.js'
import { Process } from './process.js'

/** After this long without an answer, a connection counts as broken, in ms. */
const CONNECTION_TIMEOUT_MS = 6000
const POLL_MS = 100

/** The daemons that answer calls, by node id. */
class Servers {
  readonly byNodeId = new Map<string, { process: Process; handler: Parameters<BarrierTransport['serve']>[0] }>()
}

export function barrierTransportOf({ sim, nodeId, proxy }: Host, process: Process): BarrierTransport {
  const { byNodeId } = sim.state(Servers)
  return {
    serve: (handler) => void byNodeId.set(nodeId, { process, handler }),
    call: (peer, call) =>
      new Promise((resolve, reject) => {
        const server = byNodeId.get(peer.nodeId)
        const lose = (): void => reject(unavailable('connectionLost', 'lost the connection'))
        if (!server?.process.isAlive || proxy.unreachableIds.has(peer.nodeId)) return void process.after(5, lose)
        const check = process.every(CONNECTION_TIMEOUT_MS, () => {
          if (sim.network.answers(process, server.process)) return
          check.cancel()
          lose()
        })
        new Pipe(sim.network, process, server.process).send(async () => {
          const reply = await server.handler(call, nodeId)
          new Pipe(sim.network, server.process, process).send(() => {
            check.cancel()
            resolve(reply)
          })
        })
      }),
  }
}

/** A host's HAProxy, as far as barriers concern it. It outlives the daemon. */
export class BarrierProxy {
  /** Null unless it runs. */
  process: Process | null = null
  targets: readonly BarrierTarget[] = []
  /** The nodes that its daemon's calls do not reach, although other connections do. */
  readonly unreachableIds = new Set<string>()
  #daemon: { readonly process: Process; readonly barriers: GatewayBarriers } | null = null
  #announcement: { readonly targets: readonly AnnouncedTarget[]; readonly atMs: number } = { targets: [], atMs: 0 }

  constructor(private readonly host: Host) {}

  kill(): void {
    this.process?.kill()
    this.process = this.#daemon = null
    this.targets = []
    this.#announcement = { targets: [], atMs: 0 }
  }

  /** Returns the function by which a new daemon applies its assignments. Null removes the gateway. */
  attach(process: Process, transport: BarrierTransport): (targets: readonly BarrierTarget[] | null) => void {
    const { time } = this.host.sim
    const announce = (targets: readonly AnnouncedTarget[]): boolean => {
      this.#announcement = { targets, atMs: time.now }
      return true
    }
    const barriers = new GatewayBarriers({ clock: process, transport, announce })
    const apply = (targets: readonly BarrierTarget[] | null): void => {
      if (targets) {
        this.process ??= new Process(time, this.host)
        this.#daemon = { process, barriers }
        this.targets = targets
      } else this.kill()
      barriers.setApplied(this.targets)
      barriers.update(this.targets)
    }
    if (this.process) apply(this.targets)
    return apply
  }

  /**
   * Resolves with whether the client gets the whole of a response whose headers have arrived now. It never resolves if the
   * proxy ends. `end`: resolves when the task has ended its stream.
   */
  async respond(tickets: readonly BarrierTarget[], arrivedMs: number, end?: Promise<unknown>): Promise<boolean> {
    const process = this.process!
    if (!(await this.#mayPass(process, tickets, arrivedMs))) return false
    if (end === undefined) return true
    await end
    return this.#mayPass(process, tickets, arrivedMs)
  }

  async #mayPass(process: Process, tickets: readonly BarrierTarget[], arrivedMs: number): Promise<boolean> {
    if (!process.isAlive) await new Promise(() => {})
    const { time } = this.host.sim
    const beganMs = time.now
    let asked: unknown = null
    let answer = null as boolean | null
    let wake = (): void => {}
    while (time.now - beganMs < WAIT_MAX_MS) {
      const daemon = this.#daemon
      if (!daemon?.process.isAlive || daemon.process.isFrozen) {
        asked = null
        if (time.now - beganMs < UNATTENDED_WAIT_MAX_MS && this.#isUnattended(tickets, arrivedMs, beganMs)) return true
      } else if (asked !== daemon) {
        asked = daemon
        const ageMs = time.now - arrivedMs
        void daemon.barriers.wait(tickets, time.now - beganMs).then((ageMaxMs) => {
          answer = ageMs <= ageMaxMs
          process.after(0, wake)
        })
      }
      await new Promise<void>((resolve) => {
        wake = resolve
        process.after(POLL_MS, resolve)
      })
      if (answer !== null) return answer
    }
    return false
  }

  #isUnattended(tickets: readonly BarrierTarget[], arrivedMs: number, beganMs: number): boolean {
    const { targets, atMs } = this.#announcement
    const { sim, leases } = this.host
    return tickets.every(({ volumeId, generation }) => {
      const target = targets.find((other) => other.volumeId === volumeId)
      if (target && generation <= target.failedGeneration) return false
      if (!target?.isArmed) return true
      if (!target.isHome) return sim.time.now - atMs > SILENCE_MS && (target.isWaivable || arrivedMs >= atMs)
      const renewedMs = leases.renewedMs(target.leaseId)
      return renewedMs > Math.max(beganMs, atMs + SILENCE_MS) || arrivedMs >= Math.max(atMs, renewedMs) + GIVE_UP_MS
    })
  }
}
