import { isDeepStrictEqual } from 'node:util'
import type { WebSocket } from 'ws'
import type { ChangesJson } from '../../common/api/changes.js'
import type { Clock, Timer } from '../../common/clock.js'
import { stringifyJson } from '../../common/exact-json.js'
import { USAGE_INTERVAL_MS } from '../../common/rules/usage.js'
import type { ChangeMessage, LabView, UserView } from '../protocol.js'
import { ClusterState } from './cluster-state.js'
import type { DashboardModules } from './contract.js'
import { EngineConnection } from './engine-connection.js'
import { LIMITS } from './options.js'
import { Subscriber } from './subscriber.js'
import { NO_USER } from './user.js'

type List = NonNullable<ChangeMessage['stale']>[number]

/** Keeps the state of cluster and lab, and sends it and its changes to the open pages. */
export class ChangeFeed {
  readonly connection: EngineConnection
  readonly #subscribers = new Set<Subscriber>()
  readonly #stale = new Set<List>()
  readonly #stops: (() => void)[] = []
  #state = new ClusterState()
  #user = NO_USER
  #staleTimer: Timer | null = null
  #lab: LabView | undefined

  constructor(private readonly modules: DashboardModules & { readonly clock: Clock }) {
    this.connection = new EngineConnection(modules, {
      onUser: (user) => this.#setUser(user),
      onLine: (line) => this.#apply(line),
      onStatus: (engine) => {
        if (engine.isRefused) this.#discardState()
        else this.#broadcast({ engine })
        // A daemon that crashes does not change the lab's record.
        this.checkLab()
      },
    })
  }

  get state(): ClusterState {
    return this.#state
  }

  /** As of the latest connection. */
  get user(): UserView {
    return this.#user
  }

  /** @throws if the engine cannot be followed */
  async start(): Promise<void> {
    await this.connection.start()
    const { clock, lab } = this.modules
    const usage = clock.every(USAGE_INTERVAL_MS, () => this.#markStale(['usage']))
    this.#stops.push(() => usage.cancel())
    if (lab) this.#stops.push(lab.control.watch(() => this.checkLab()))
  }

  stop(): void {
    for (const stop of this.#stops.splice(0)) stop()
    this.#staleTimer?.cancel()
    this.connection.stop()
  }

  subscribe(socket: WebSocket): void {
    const subscriber = new Subscriber(socket, () => stringifyJson(this.#snapshot()))
    this.#subscribers.add(subscriber)
    socket.once('close', () => this.#subscribers.delete(subscriber))
  }

  /** Sends the lab's hosts and faults if they have changed. */
  checkLab(): void {
    const lab = this.modules.lab?.control.view()
    if (isDeepStrictEqual(lab, this.#lab)) return
    const isFirst = this.#lab === undefined
    this.#lab = lab
    this.#broadcast({ lab })
    if (!isFirst) this.connection.checkManager()
  }

  #snapshot(): ChangeMessage {
    return { ...this.#state.snapshot(), user: this.#user, engine: this.connection.status, lab: this.#lab }
  }

  #setUser(user: UserView): void {
    if (isDeepStrictEqual(user, this.#user)) return
    this.#user = user
    this.#discardState()
  }

  /** The event buffer has events of stacks that the user may no longer see, and would report their services as removed. */
  #discardState(): void {
    this.#state = new ClusterState()
    this.#broadcast(this.#snapshot())
  }

  #apply(line: ChangesJson): void {
    const message = this.#state.apply(line, this.modules.clock.now())
    if (Object.values(message).some((field) => field !== undefined)) this.#broadcast(message)
    // Domains count ready tasks, and nodes report their gateways and volumes.
    if (line.Services || line.Tasks || line.Nodes) this.#markStale(['domains'])
    if (line.Services || line.Nodes) this.#markStale(['volumes'])
    this.#markStale(line.Reset ? ['backups', 'stacks'] : (line.Stale ?? []))
  }

  #markStale(lists: readonly List[]): void {
    for (const list of lists) this.#stale.add(list)
    if (this.#staleTimer || this.#stale.size === 0) return
    this.#broadcast({ stale: [...this.#stale] })
    this.#stale.clear()
    this.#staleTimer = this.modules.clock.after(LIMITS.staleIntervalMs, () => {
      this.#staleTimer = null
      this.#markStale([])
    })
  }

  #broadcast(message: ChangeMessage): void {
    if (this.#subscribers.size === 0) return
    const text = stringifyJson(message)
    for (const subscriber of this.#subscribers) subscriber.send(text)
  }
}
