import { closeSync } from 'node:fs'
import type { OverlayContext } from '../context.js'

/** A published port that the relay serves, and its target. */
export interface RelayTarget {
  readonly protocol: 'tcp' | 'udp'
  /** The socket that holds the port. For TCP it listens. */
  readonly fd: number
  readonly targetIp: string
  readonly targetPort: number
}

/** How long to wait before a relay that exited unexpectedly is restarted, in milliseconds. */
const RESTART_DELAY_MS = 500
/** How long to wait for a relay to exit, in milliseconds. It normally takes about one. */
const EXIT_TIMEOUT_MS = 2000

interface Relay {
  readonly targets: readonly RelayTarget[]
  /** The relay ends when this file descriptor is closed. Null while the relay is not running yet. */
  stdinFd: number | null
  /** Resolves when its last process has exited. */
  exited: Promise<void>
}

/**
 * Runs the relay (native/relay), a program that carries the connections which rules cannot redirect: those over IPv6 to
 * a container that only has IPv4, and those to ::1. Each sandbox has its own. It gets the sockets of the ports and ends
 * with this process. Nobody has to wait for its start, since clients wait in the queues of the sockets.
 */
export class RelaySupervisor {
  readonly #running = new Map<string, Relay>()
  readonly #exiting = new Set<Promise<void>>()

  constructor(private readonly ctx: OverlayContext) {}

  /** Replaces the ports that are relayed for this owner. An empty list ends its relay. */
  set(owner: string, targets: readonly RelayTarget[]): void {
    if (JSON.stringify(this.#running.get(owner)?.targets ?? []) === JSON.stringify(targets)) return
    this.#stopRelay(owner)
    if (targets.length === 0) return
    const relay: Relay = { targets, stdinFd: null, exited: Promise.resolve() }
    this.#running.set(owner, relay)
    relay.exited = this.#supervise(owner, relay).catch((error: unknown) =>
      this.ctx.log.error('failed to start port relay', { sandbox: owner, error: String(error) }),
    )
  }

  /**
   * Resolves when the relays that were replaced or removed have exited. Until then they have their sockets open, and
   * nobody can bind those ports.
   */
  async exited(): Promise<void> {
    if (this.#exiting.size === 0) return
    await new Promise<void>((resolve) => {
      const timer = this.ctx.clock.after(EXIT_TIMEOUT_MS, resolve)
      void Promise.all(this.#exiting).then(() => {
        timer.cancel()
        resolve()
      })
    })
  }

  stop(): void {
    for (const owner of [...this.#running.keys()]) this.#stopRelay(owner)
  }

  #stopRelay(owner: string): void {
    const relay = this.#running.get(owner)
    this.#running.delete(owner)
    if (!relay) return
    closeStdin(relay)
    const exiting: Promise<void> = relay.exited.finally(() => this.#exiting.delete(exiting))
    this.#exiting.add(exiting)
  }

  /** Runs the relay, and starts it again if it ends, until it was replaced or removed. */
  async #supervise(owner: string, relay: Relay): Promise<void> {
    const { native, options, log, clock } = this.ctx
    const args = relay.targets.flatMap((l, i) => [l.protocol, String(3 + i), l.targetIp, String(l.targetPort)])
    const fds = relay.targets.map((l) => l.fd)
    const isWanted = (): boolean => this.#running.get(owner) === relay
    while (isWanted()) {
      const { pid, stdinFd } = await native.netRelay(options.relay!, args, fds)
      relay.stdinFd = stdinFd
      if (!isWanted()) closeStdin(relay)
      await native.pidfdWait(pid, 0)
      closeStdin(relay)
      if (!isWanted()) return
      log.warn('port relay exited, restarting it', { sandbox: owner })
      await clock.sleep(RESTART_DELAY_MS)
    }
  }
}

function closeStdin(relay: Relay): void {
  if (relay.stdinFd !== null) closeSync(relay.stdinFd)
  relay.stdinFd = null
}
