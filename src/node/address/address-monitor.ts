import { isDeepStrictEqual } from 'node:util'
import { AddressUse, type MissingAddress } from '#proto'
import type { SwarmMoveRequest } from '../../api/index.js'
import { type Clock, Emitter, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { HostAddress, NetworkService } from '../../overlay/index.js'
import type { SwarmMembership } from '../membership.js'
import { type LostAddress, lostAddresses, moveRequestFor, originsOf } from './lost-addresses.js'

const POLL_INTERVAL_MS = 2000
/** How long the host's addresses must stay the same before a lost one is replaced or reported, in ms. */
const SETTLE_MS = 8000
/** How long to wait after a failed change, in ms. Each attempt restarts agent and manager. */
const RETRY_MS = 60_000
/** A second address that has been on the interface for this long, in ms, has a purpose of its own. */
const ESTABLISHED_MS = 10 * 60_000

export interface AddressMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly networks: Pick<NetworkService, 'hostAddresses'>
  readonly node: Pick<SwarmMembership, 'state' | 'identity' | 'status' | 'isStopping' | 'exclusive' | 'saveState'>
  readonly managerCount: () => number
  /** Changes the node's addresses. Runs exclusively. */
  readonly move: (request: SwarmMoveRequest) => Promise<void>
  /** Starts the node again if it has failed to start. Runs exclusively. */
  readonly resume: () => Promise<void>
}

/** A lost address that the node has not replaced. */
export interface MissingReport {
  readonly report: MissingAddress
  /** In ms since the epoch. */
  readonly sinceMs: number
}

/**
 * Follows a change of the host's address, on a worker and on the only manager. One of several managers only reports it:
 * the others may have moved too, and then no quorum could record the new address.
 */
export class AddressMonitor {
  /** When each of the host's addresses appeared, in ms of the monotonic clock. */
  #seenMs = new Map<string, number>()
  /** The addresses that are lost, and since when they and their interfaces are as they are now. */
  #lost: { readonly addresses: readonly LostAddress[]; readonly sinceMs: number } | null = null
  #missing: MissingReport | null = null
  #retryMs = Number.NEGATIVE_INFINITY
  #error = ''
  #timer: Timer | null = null
  #isPolling = false
  readonly #changed = new Emitter<void>()

  constructor(private readonly modules: AddressMonitorModules) {}

  start(): void {
    this.#timer = this.modules.clock.every(POLL_INTERVAL_MS, () => void this.#poll())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get missing(): MissingReport | null {
    return this.#missing
  }

  onChange(listener: () => void): () => void {
    return this.#changed.on(listener)
  }

  /** Compares the node's addresses with the host's. The caller must not hold the membership mutex. Never rejects. */
  async check(): Promise<void> {
    const { node, logger } = this.modules
    try {
      await node.exclusive(() => this.#check())
      this.#error = ''
    } catch (error) {
      if (String(error) !== this.#error) logger.warn("failed to follow the host's addresses", { error: String(error) })
      this.#error = String(error)
    }
  }

  async #poll(): Promise<void> {
    if (this.#isPolling) return
    this.#isPolling = true
    await this.check()
    this.#isPolling = false
  }

  async #check(): Promise<void> {
    const { node, networks, clock } = this.modules
    if (node.isStopping) return
    if (!node.state) {
      this.#lost = null
      return this.#report(null)
    }
    const present = await networks.hostAddresses()
    const addresses = lostAddresses(node.state, present)
    if (addresses.length === 0) await this.#onPresent()
    else if (!isDeepStrictEqual(addresses, this.#lost?.addresses))
      this.#lost = { addresses, sinceMs: clock.monotonic() }
    else if (clock.monotonic() - this.#lost!.sinceMs >= SETTLE_MS) await this.#onLost(addresses)
    await this.#saveOrigins(present)
  }

  async #onPresent(): Promise<void> {
    const wasLost = this.#lost?.addresses.some(isListenAddress)
    this.#lost = null
    this.#report(null)
    // A manager cannot start before the address that it listens on exists.
    if (wasLost) await this.modules.resume()
  }

  async #onLost(lost: readonly LostAddress[]): Promise<void> {
    const { node, clock, logger, managerCount } = this.modules
    // A locked manager waits, unless it needs the address to be unlocked.
    if (node.status === 'locked' && !lost.some(isListenAddress)) return
    const { replacement, ...missing } = lost[0]!
    const isManager = node.identity?.role === 'manager'
    const request = isManager && managerCount() > 1 ? null : moveRequestFor(node.state!, lost)
    if (!request || clock.monotonic() < this.#retryMs) return this.#report(missing)
    logger.warn("the host's address has changed: this node uses the new one", {
      from: missing.address,
      to: replacement,
    })
    try {
      await this.modules.move(request)
    } catch (error) {
      this.#retryMs = clock.monotonic() + RETRY_MS
      this.#report(missing)
      throw error
    }
    this.#lost = null
    this.#report(null)
    if (isManager && request.advertiseAddress !== '')
      logger.warn('workers do not know the new address of their only manager: run the command on each', {
        command: `shoal node update --manager ${request.advertiseAddress} self`,
      })
  }

  async #saveOrigins(present: readonly HostAddress[]): Promise<void> {
    const { node, clock } = this.modules
    const nowMs = clock.monotonic()
    this.#seenMs = new Map(present.map(({ address }) => [address, this.#seenMs.get(address) ?? nowMs]))
    const interfaces = originsOf(node.state!, present, (a) => nowMs - this.#seenMs.get(a)! >= ESTABLISHED_MS)
    if (!isDeepStrictEqual(interfaces, node.state!.interfaces ?? {}))
      await node.saveState({ ...node.state!, interfaces })
  }

  #report(report: MissingAddress | null): void {
    if (isDeepStrictEqual(report, this.#missing?.report ?? null)) return
    const { clock, logger } = this.modules
    if (report) logger.warn('an address of this node is on no interface: see shoal status', { ...report })
    this.#missing = report && { report, sinceMs: this.#missing?.sinceMs ?? clock.now() }
    this.#changed.emit()
  }
}

const isListenAddress = ({ use }: LostAddress): boolean => use === AddressUse.ADDRESS_LISTEN
