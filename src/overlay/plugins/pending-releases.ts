import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { OverlayContext } from '../context.js'
import { RecordStore } from '../record-store.js'
import { isRefusal, type PluginCall, type PluginCalls } from './plugin-client.js'

/** The backoff before a release is retried with an unreachable plugin, in ms. */
const RETRY_MIN_MS = 1000
const RETRY_MAX_MS = 60_000

interface PendingRecord {
  readonly calls: readonly PluginCall[]
}

/**
 * A persistent log of the calls that release plugin allocations, by owner (a network or endpoint id). A release call is
 * written before the allocating call if it is known by then, otherwise right after the response. Calls run in reverse
 * order and are deleted when done. If a plugin is unreachable they are retried in the background, also after a crash,
 * so nothing blocks and nothing leaks.
 */
export class PendingReleases {
  readonly #pending = new Map<string, readonly PluginCall[]>()
  readonly #store: RecordStore<PendingRecord>
  readonly #stop = new AbortController()
  readonly #retrying = new Map<string, Promise<void>>()
  /** Release calls that are in flight or answered. */
  readonly #sent = new WeakMap<PluginCall, Promise<void>>()
  #isOpen = false

  constructor(
    private readonly ctx: OverlayContext,
    private readonly calls: PluginCalls,
  ) {
    this.#store = new RecordStore(join(ctx.options.root, 'plugins'), 'power', ctx.log)
  }

  async load(): Promise<void> {
    for (const [owner, { calls }] of await this.#store.load()) this.#pending.set(owner, calls)
  }

  /** To be called once plugins are available. Releases the allocations of deleted owners in the background. */
  open(owners: ReadonlySet<string>): void {
    this.#isOpen = true
    for (const owner of this.#pending.keys()) if (!owners.has(owner)) this.#releaseInBackground(owner)
  }

  /** Releases that are still pending stay on disk. */
  async stop(): Promise<void> {
    this.#stop.abort()
    await Promise.all(this.#retrying.values())
  }

  async add(owner: string, call: PluginCall): Promise<void> {
    await this.#set(owner, [...(this.#pending.get(owner) ?? []), call])
  }

  /** Deletes a release call that is done, or whose allocation the plugin rejected. */
  async discard(owner: string, call: PluginCall): Promise<void> {
    await this.#set(
      owner,
      (this.#pending.get(owner) ?? []).filter((c) => c !== call),
    )
  }

  /** Records `releaseCall`, then calls the plugin. If the plugin rejects the call, the record is deleted. */
  async allocate(owner: string, call: PluginCall, releaseCall: PluginCall): Promise<Record<string, unknown>> {
    // A deleted owner's release of the same thing, such as a static address, would undo this allocation if it came later.
    for (const deleted of [...this.#retrying.keys()]) {
      const earlier = this.#pending.get(deleted)?.find((c) => isDeepStrictEqual(c, releaseCall))
      if (earlier) await this.#send(deleted, earlier, 'request')
    }
    await this.add(owner, releaseCall)
    try {
      return await this.calls.request(call)
    } catch (caught) {
      // Without an answer, the plugin may have done it.
      if (isRefusal(caught) || (caught as { code?: unknown }).code === 'noSuchPlugin')
        await this.discard(owner, releaseCall)
      throw caught
    }
  }

  /**
   * Makes the owner's last recorded call of that method. If the plugin refuses, it stays recorded. @throws the plugin's
   * error
   */
  async releaseOne(owner: string, method: string): Promise<void> {
    const call = this.#pending.get(owner)?.findLast((c) => c.method === method)
    if (!call) return
    await this.calls.requestOnce(call)
    await this.discard(owner, call)
  }

  /** Releases all allocations of the owner. Never fails: unreachable plugins are retried later. */
  async release(owner: string): Promise<void> {
    if (!this.#isOpen || !this.#pending.has(owner)) return
    if (!(await this.#releaseAll(owner))) this.#releaseInBackground(owner)
  }

  #releaseInBackground(owner: string): void {
    if (this.#retrying.has(owner) || this.#stop.signal.aborted) return
    const run = async (): Promise<void> => {
      for (let wait = RETRY_MIN_MS; !(await this.#releaseAll(owner)); wait = Math.min(RETRY_MAX_MS, wait * 2))
        await this.ctx.clock.sleep(wait, this.#stop.signal)
    }
    const retrying = run()
      .catch((error: unknown) => {
        if (!this.#stop.signal.aborted)
          this.ctx.log.error('failed to release plugin allocations', { owner, error: String(error) })
      })
      .finally(() => this.#retrying.delete(owner))
    this.#retrying.set(owner, retrying)
  }

  /** False if a plugin did not answer. */
  async #releaseAll(owner: string): Promise<boolean> {
    const unreachable = new Set<string>()
    for (const call of [...(this.#pending.get(owner) ?? [])].reverse()) {
      // Calls are made in reverse order. If one has to wait, the others of that plugin wait too, but not those of other
      // plugins.
      if (unreachable.has(call.plugin)) continue
      try {
        await this.#send(owner, call, 'requestOnce')
      } catch (caught) {
        if (this.#sent.has(call)) throw caught // the plugin has answered, but the record could not be written
        unreachable.add(call.plugin)
        this.ctx.log.debug('plugin unreachable, release will be retried', { ...call, error: String(caught) })
      }
    }
    return unreachable.size === 0
  }

  /** Makes a release call unless it has been made, and deletes it. @throws if the plugin does not answer */
  #send(owner: string, call: PluginCall, method: 'request' | 'requestOnce'): Promise<void> {
    const run = async (): Promise<void> => {
      await this.calls[method](call).catch((caught: unknown) => {
        if (isRefusal(caught))
          return this.ctx.log.warn('plugin rejected a release call', { ...call, error: String(caught) })
        this.#sent.delete(call)
        throw caught
      })
      await this.discard(owner, call)
    }
    return this.#sent.getOrInsertComputed(call, () => run())
  }

  async #set(owner: string, calls: readonly PluginCall[]): Promise<void> {
    if (calls.length === 0) this.#pending.delete(owner)
    else this.#pending.set(owner, calls)
    await this.ctx.locks.run(`plugin-releases ${owner}`, () =>
      calls.length === 0 ? this.#store.delete(owner) : this.#store.put(owner, { calls }),
    )
  }
}
