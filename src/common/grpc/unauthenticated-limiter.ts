import type { TLSSocket } from 'node:tls'

/** Limits for callers without a certificate. They suffice to fetch a root and a certificate, on many hosts at once. */
export interface UnauthenticatedLimits {
  /** The most connections at once. */
  readonly connectionsMax: number
  readonly lifeMs: number
  /** The most bytes from one connection. A request for a certificate has a few hundred. */
  readonly bytesMax: number
}

const DEFAULTS: UnauthenticatedLimits = { connectionsMax: 256, lifeMs: 20_000, bytesMax: 64 * 1024 }
const POLL_INTERVAL_MS = 50

/**
 * Closes connections without a certificate if there are too many, or if one lasts too long or sends too much. Anybody
 * who reaches the port can open them.
 */
export class UnauthenticatedConnectionLimiter {
  readonly #open = new Map<TLSSocket, number>()
  #timer: NodeJS.Timeout | null = null
  readonly #limits: UnauthenticatedLimits

  constructor(limits: Partial<UnauthenticatedLimits> = {}) {
    this.#limits = { ...DEFAULTS, ...limits }
  }

  /** Admits a connection. If there are too many it is closed, and the result is false. */
  admit(socket: TLSSocket): boolean {
    if (this.#open.size >= this.#limits.connectionsMax) {
      socket.destroy()
      return false
    }
    this.#open.set(socket, performance.now() + this.#limits.lifeMs)
    socket.once('close', () => this.#remove(socket))
    this.#timer ??= setInterval(() => this.#poll(), POLL_INTERVAL_MS).unref()
    return true
  }

  #remove(socket: TLSSocket): void {
    this.#open.delete(socket)
    if (this.#open.size > 0 || !this.#timer) return
    clearInterval(this.#timer)
    this.#timer = null
  }

  #poll(): void {
    const now = performance.now()
    for (const [socket, until] of this.#open)
      if (now > until || socket.bytesRead > this.#limits.bytesMax) socket.destroy()
  }
}
