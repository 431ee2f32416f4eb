// When a request to a node ends without its answer (docs/internals/manager.md, "Deadlines").
import { type Node, NodeState } from '#proto'
import { type Clock, type ShoalError, type Timer, unavailable } from '../../common/index.js'
import { hostnameOf } from '../objects/index.js'
import type { Commit, Store } from '../store/index.js'

type Listener = (error: ShoalError) => void

interface Watched {
  readonly listeners: Set<Listener>
  /** Set while the node is down: the end of its grace period, and the boot in which it went down. */
  down: { readonly timer: Timer; readonly bootId: string } | null
}

/**
 * Ends the requests to a node when it is marked down or removed. A host that hangs or has lost power closes no
 * connection, and a stream such as that of `exec` may rightly be silent for hours.
 */
export class NodeDeadlines {
  readonly #nodes = new Map<string, Watched>()
  #unsubscribe = (): void => {}

  /** With `grace`, requests continue if the node returns within that time, and has not rebooted. */
  constructor(
    private readonly store: Pick<Store, 'view' | 'onCommit'>,
    private readonly grace?: { readonly clock: Clock; readonly periodMs: number },
  ) {}

  /** Calls the listener when that happens. Returns the function that ends this, which has to be called in any case. */
  watch(nodeId: string, listener: Listener): () => void {
    if (this.#nodes.size === 0) this.#unsubscribe = this.store.onCommit((commit) => this.#onCommit(commit))
    const watched = this.#nodes.getOrInsertComputed(nodeId, () => ({ listeners: new Set(), down: null }))
    watched.listeners.add(listener)
    return () => {
      if (!watched.listeners.delete(listener) || watched.listeners.size > 0) return
      watched.down?.timer.cancel()
      this.#nodes.delete(nodeId)
      if (this.#nodes.size === 0) this.#unsubscribe()
    }
  }

  #onCommit({ reset, events }: Commit): void {
    const changed = reset ? [...this.#nodes.keys()] : events.flatMap((e) => (e.kind === 'node' ? e.object.id : []))
    for (const nodeId of changed) {
      const watched = this.#nodes.get(nodeId)
      if (watched) this.#check(nodeId, watched)
    }
  }

  #check(nodeId: string, watched: Watched): void {
    const end = (message: string): void => {
      for (const listener of [...watched.listeners]) listener(unavailable('nodeDown', message))
    }
    const node = this.store.view().get('node', nodeId)
    const { grace } = this
    const { down } = watched
    if (!node) end(`node ${nodeId} was removed`)
    else if (node.status?.state === NodeState.NODE_DOWN) {
      const expire = (): void => end(`node ${hostnameOf(node)} is down`)
      if (grace) watched.down ??= { timer: grace.clock.after(grace.periodMs, expire), bootId: bootIdOf(node) }
      else expire()
    } else if (down && node.status?.state === NodeState.NODE_READY) {
      down.timer.cancel()
      watched.down = null
      if (bootIdOf(node) !== down.bootId) end(`node ${hostnameOf(node)} has rebooted`)
    }
  }
}

const bootIdOf = (node: Node): string => node.description?.maintenance?.bootId ?? ''
