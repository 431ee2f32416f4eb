// When a request to a node ends without its answer (docs/internals/manager.md, "Deadlines").
import { NodeState } from '#proto'
import { type ShoalError, unavailable } from '../../common/index.js'
import { hostnameOf } from '../objects/index.js'
import type { Commit, Store } from '../store/index.js'

type Listener = (error: ShoalError) => void

/**
 * Ends the requests to a node when it is marked down or removed. A host that hangs or has lost power closes no
 * connection, and a stream such as that of `exec` may rightly be silent for hours.
 */
export class NodeDeadlines {
  readonly #listeners = new Map<string, Set<Listener>>()
  #unsubscribe = (): void => {}

  constructor(private readonly store: Pick<Store, 'view' | 'onCommit'>) {}

  /** Calls the listener when that happens. Returns the function that ends this, which has to be called in any case. */
  watch(nodeId: string, listener: Listener): () => void {
    if (this.#listeners.size === 0) this.#unsubscribe = this.store.onCommit((commit) => this.#onCommit(commit))
    const listeners = this.#listeners.get(nodeId) ?? new Set()
    this.#listeners.set(nodeId, listeners.add(listener))
    return () => {
      if (!listeners.delete(listener) || listeners.size > 0) return
      this.#listeners.delete(nodeId)
      if (this.#listeners.size === 0) this.#unsubscribe()
    }
  }

  #onCommit({ reset, events }: Commit): void {
    const changed = reset ? [...this.#listeners.keys()] : events.flatMap((e) => (e.kind === 'node' ? e.object.id : []))
    for (const nodeId of changed) {
      const listeners = this.#listeners.get(nodeId)
      const node = this.store.view().get('node', nodeId)
      if (!listeners || (node && node.status?.state !== NodeState.NODE_DOWN)) continue
      const message = node ? `node ${hostnameOf(node)} is down` : `node ${nodeId} was removed`
      for (const listener of [...listeners]) listener(unavailable('nodeDown', message))
    }
  }
}
