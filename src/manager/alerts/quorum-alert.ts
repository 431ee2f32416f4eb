import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Alert, type AlertReceiver } from '#proto'
import { type Clock, Mutex } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { readIfPresent, writeDurable } from '../../common/state-files.js'
import type { RaftNode } from '../../raft/index.js'
import { timestamp } from '../objects/index.js'
import { type ClusterStatus, QUORUM_LOST } from '../problems/index.js'
import type { Store } from '../store/index.js'
import { type Notification, webhookRequest } from './message.js'
import { FIRING_DELAY_MS, RESOLVE_DELAY_MS } from './options.js'
import type { Sender } from './sender.js'
import { alertOf, alertState } from './state.js'

const FILE = 'quorum-alert.json'

export interface QuorumAlertModules {
  readonly store: Pick<Store, 'view'>
  readonly raft: Pick<RaftNode, 'status'>
  readonly sender: Sender
  readonly origin: () => Pick<Notification, 'clusterId' | 'manager'>
  /** <data-root>/swarm */
  readonly dir: string
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Announces a lost quorum and its end. Nothing can be committed then, so a manager sends on its own, to the receivers
 * in its replica. It keeps the announced alerts in a file, since a recovery restarts the manager.
 */
export class QuorumAlert {
  /** By receiver id: the alert whose end has not been sent to it yet. */
  #announced: Map<string, Alert> | null = null
  /** Since when there is a leader, by both clocks; null while there is none. */
  #recovered: { readonly wallMs: number; readonly monotonicMs: number } | null = null
  readonly #writes = new Mutex()

  constructor(private readonly modules: QuorumAlertModules) {}

  /** Reads the file. Nothing is sent before. */
  async load(): Promise<void> {
    const announced = new Map<string, Alert>()
    try {
      const stored = JSON.parse((await readIfPresent(join(this.modules.dir, FILE))) ?? '{}') as Record<string, Alert>
      for (const [id, alert] of Object.entries(stored)) announced.set(id, Alert.create(alert))
    } catch (e) {
      this.modules.logger.warn('failed to read the quorum alert; its end is not announced', { error: String(e) })
    }
    this.#announced = announced
  }

  /** To be called with each evaluation of the problems. It waits for nothing. */
  observe(status: ClusterStatus): void {
    const { store, sender, clock, origin } = this.modules
    const announced = this.#announced
    if (!announced) return
    const nowMs = clock.monotonic()
    const isHealthy = status.hasLeader && status.isCurrent
    this.#recovered = isHealthy ? (this.#recovered ?? { wallMs: clock.now(), monotonicMs: nowMs }) : null
    const recovered = this.#recovered
    const problem = status.problems.find((p) => p.kind === QUORUM_LOST)
    for (const receiver of alertState(store.view()).receivers.filter((r) => r.webhookUrl !== '')) {
      const known = announced.get(receiver.id)
      if (known && recovered && nowMs - recovered.monotonicMs >= RESOLVE_DELAY_MS)
        sender.attempt(receiver, 'quorum', () => this.#announce(receiver, known, recovered.wallMs))
      else if (!known && problem && nowMs - problem.observedMs >= FIRING_DELAY_MS && this.#isReporter()) {
        // Another manager may have a quorum, so the message says whose view this is.
        const cause = `${origin().manager} has lost the quorum. ${problem.cause}`
        sender.attempt(receiver, 'quorum', () => this.#announce(receiver, alertOf({ ...problem, cause }), null))
      }
    }
  }

  /** Of the managers that reach each other, only the one with the lowest Raft id reports. */
  #isReporter(): boolean {
    const { raftId, members } = this.modules.raft.status()
    return !members.some((m) => m.reachable && !m.learner && m.raftId < raftId)
  }

  async #announce(receiver: AlertReceiver, alert: Alert, resolvedMs: number | null): Promise<void> {
    const { sender, origin } = this.modules
    const events = [{ alert, resolvedAt: resolvedMs === null ? null : timestamp(resolvedMs) }]
    await sender.send(webhookRequest(receiver, { ...origin(), events, dropped: 0 }))
    if (resolvedMs === null) this.#announced!.set(receiver.id, alert)
    else this.#announced!.delete(receiver.id)
    await this.#writes.run(() => this.#save())
  }

  async #save(): Promise<void> {
    const { dir, store, logger } = this.modules
    const { receivers } = alertState(store.view())
    const entries = [...this.#announced!].filter(([id]) => receivers.some((r) => r.id === id))
    try {
      if (entries.length === 0) await rm(join(dir, FILE), { force: true })
      else await writeDurable(join(dir, FILE), JSON.stringify(Object.fromEntries(entries)))
    } catch (e) {
      // The disk may be full. The state in memory serves until the manager stops.
      logger.warn('failed to save the quorum alert', { error: String(e) })
    }
  }
}
