import { type AnyObject, WatchEvent, type WatchRequest } from '#proto'
import { BoundedQueue, unavailable } from '../../common/index.js'
import type { Kind, Store } from '../store/index.js'
import { kindOf, SERVED_KINDS, wrap } from './objects.js'

/** How many events a slow reader may fall behind. */
const BACKLOG = 10_000

/**
 * Reports changes from now on, as this member's copy of the store sees them. @throws `watchLost` when the reader has
 * fallen too far behind
 */
export async function* watchStore(
  store: Store,
  request: WatchRequest,
  signal: AbortSignal,
): AsyncGenerator<WatchEvent> {
  const kinds = new Set<Kind>(request.kinds.length > 0 ? request.kinds.map(kindOf) : SERVED_KINDS)
  const queue = new BoundedQueue<WatchEvent>(BACKLOG)
  const stop = store.onCommit((commit) => {
    if (commit.reset) {
      queue.fail(unavailable('watchLost', 'the state was replaced by a snapshot: list again, then watch'))
      return
    }
    for (const e of commit.events) {
      if (!kinds.has(e.kind)) continue
      const object: AnyObject = wrap(e.kind, e.object)
      const old = e.old && e.action === 'update' ? wrap(e.kind, e.old) : null
      queue.push(WatchEvent.create({ action: e.action, object, old }))
    }
  })
  const close = (): void => queue.close()
  signal.addEventListener('abort', close, { once: true })
  try {
    if (!signal.aborted) yield* queue
  } finally {
    signal.removeEventListener('abort', close)
    stop()
  }
}
