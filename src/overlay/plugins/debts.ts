import { join } from 'node:path'
import type { OverlayContext } from '../context.js'
import { RecordStore } from '../record-store.js'
import { isRefusal, type PluginCall, type PluginCalls } from './calls.js'

/** The backoff before a release is retried with an unreachable plugin, in ms. */
const AGAIN_MIN_MS = 1000
const AGAIN_MAX_MS = 60_000

interface Owed {
  readonly calls: readonly PluginCall[]
}

/**
 * A persistent log of the calls that release plugin allocations, by owner (a network or endpoint id). A release call is
 * written before the allocating call if it is known by then, otherwise right after the response. Calls run in reverse
 * order and are deleted when done. If a plugin is unreachable they are retried in the background, also after a crash,
 * so nothing blocks and nothing leaks.
 */
export class PluginDebts {
  readonly #owed = new Map<string, readonly PluginCall[]>()
  readonly #store: RecordStore<Owed>
  readonly #stop = new AbortController()
  readonly #paying = new Map<string, Promise<void>>()
  #isOpen = false

  constructor(
    private readonly ctx: OverlayContext,
    private readonly calls: PluginCalls,
  ) {
    this.#store = new RecordStore(join(ctx.options.root, 'plugins'), 'power', ctx.log)
  }

  async load(): Promise<void> {
    for (const [owner, { calls }] of await this.#store.load()) this.#owed.set(owner, calls)
  }

  /** To be called once plugins are available. Releases the allocations of deleted owners in the background. */
  open(owners: ReadonlySet<string>): void {
    this.#isOpen = true
    for (const owner of this.#owed.keys()) if (!owners.has(owner)) this.#payLater(owner)
  }

  /** Releases that are still pending stay on disk. */
  async stop(): Promise<void> {
    this.#stop.abort()
    await Promise.all(this.#paying.values())
  }

  async add(owner: string, call: PluginCall): Promise<void> {
    await this.#set(owner, [...(this.#owed.get(owner) ?? []), call])
  }

  /** Deletes a release call that is done, or whose allocation the plugin rejected. */
  async strike(owner: string, call: PluginCall): Promise<void> {
    await this.#set(
      owner,
      (this.#owed.get(owner) ?? []).filter((c) => c !== call),
    )
  }

  /** Records `releaseCall`, then calls the plugin. If the plugin rejects the call, the record is deleted. */
  async askOwing(owner: string, call: PluginCall, debt: PluginCall): Promise<Record<string, unknown>> {
    await this.add(owner, debt)
    try {
      return await this.calls.ask(call)
    } catch (caught) {
      // Without an answer, the plugin may have done it.
      if (isRefusal(caught) || (caught as { code?: unknown }).code === 'noSuchPlugin') await this.strike(owner, debt)
      throw caught
    }
  }

  /**
   * Makes the owner's last recorded call of that method. If the plugin refuses, it stays recorded. @throws the plugin's
   * error
   */
  async pay(owner: string, method: string): Promise<void> {
    const call = this.#owed.get(owner)?.findLast((c) => c.method === method)
    if (!call) return
    await this.calls.tell(call)
    await this.strike(owner, call)
  }

  /** Releases all allocations of the owner. Never fails: unreachable plugins are retried later. */
  async release(owner: string): Promise<void> {
    if (!this.#isOpen || !this.#owed.has(owner)) return
    if (!(await this.#payAll(owner))) this.#payLater(owner)
  }

  #payLater(owner: string): void {
    if (this.#paying.has(owner) || this.#stop.signal.aborted) return
    const run = async (): Promise<void> => {
      for (let wait = AGAIN_MIN_MS; !(await this.#payAll(owner)); wait = Math.min(AGAIN_MAX_MS, wait * 2))
        await this.ctx.clock.sleep(wait, this.#stop.signal)
    }
    const paying = run()
      .catch((error: unknown) => {
        if (!this.#stop.signal.aborted)
          this.ctx.log.error('failed to release plugin allocations', { owner, error: String(error) })
      })
      .finally(() => this.#paying.delete(owner))
    this.#paying.set(owner, paying)
  }

  /** False if a plugin did not answer. */
  async #payAll(owner: string): Promise<boolean> {
    const silent = new Set<string>()
    for (const call of [...(this.#owed.get(owner) ?? [])].reverse()) {
      // Calls are made in reverse order. If one has to wait, the others of that plugin wait too, but not those of other
      // plugins.
      if (silent.has(call.plugin)) continue
      try {
        await this.calls.tell(call)
      } catch (caught) {
        if (!isRefusal(caught)) {
          silent.add(call.plugin)
          this.ctx.log.debug('plugin unreachable, release will be retried', { ...call, error: String(caught) })
          continue
        }
        this.ctx.log.warn('plugin rejected a release call', { ...call, error: String(caught) })
      }
      await this.strike(owner, call)
    }
    return silent.size === 0
  }

  async #set(owner: string, calls: readonly PluginCall[]): Promise<void> {
    if (calls.length === 0) {
      this.#owed.delete(owner)
      await this.#store.delete(owner)
      return
    }
    this.#owed.set(owner, calls)
    await this.#store.put(owner, { calls })
  }
}
