import { useLayoutEffect, useState } from 'preact/hooks'
import { routeStore } from './route.js'
import { useStore } from './store.js'

/** A state that the browser keeps with the present entry of its history, so that it survives Back and a reload. */
export function useHistoryState<T>(key: string, initial: T): [T, (value: T) => void] {
  const [value, setValue] = useState<T>(() => history.state?.[key] ?? initial)
  // Each tab of a view has its own entry.
  const route = useStore(routeStore)
  useLayoutEffect(() => {
    try {
      history.replaceState({ ...history.state, [key]: value }, '')
    } catch {
      // Safari limits the rate of these calls. The view still has the value.
    }
  }, [key, value, route])
  return [value, setValue]
}
