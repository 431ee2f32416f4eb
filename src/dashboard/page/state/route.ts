// The view is named by the fragment of the address: #/services/ID/logs.
import { hasTokenInLink } from './api.js'
import { Store } from './store.js'

/** The segments of the path. */
export const routeStore = new Store<readonly string[]>([])

export const href = (...segments: readonly string[]): string => `#/${segments.map(encodeURIComponent).join('/')}`

export function followAddress(): void {
  const read = (): void => {
    // A new link was pasted into this tab.
    if (hasTokenInLink()) location.reload()
    else routeStore.set(location.hash.split('/').slice(1).filter(Boolean).map(decoded))
  }
  addEventListener('hashchange', read)
  read()
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    // A mistyped address names nothing, and gets the page for that.
    return segment
  }
}
