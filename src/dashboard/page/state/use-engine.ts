import { useEffect, useRef, useState } from 'preact/hooks'
import { ApiError, request } from './api.js'

/** The shortest time between two reads of one path, unless the caller gives another. */
const RELOAD_PAUSE_MS = 1000
/** The wait before a read is repeated that has failed for lack of a server, an engine or a leader. */
const RETRY_MS = 3000

export interface Loaded<T> {
  /** Null until the first answer. It stays when a later read fails. */
  readonly value: T | null
  readonly error: string
  readonly reload: () => void
}

/** Reads a path of the Engine API, and again whenever `version` changes. One request is under way at a time. */
export function useEngine<T>(path: string, version: unknown, pauseMs = RELOAD_PAUSE_MS): Loaded<T> {
  const [result, setResult] = useState<{ path: string; value: T | null; error: string } | null>(null)
  const reload = useRef(() => {})

  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    let [isReading, isStale] = [false, false]
    let retry: number | undefined
    const read = async (): Promise<void> => {
      isReading = true
      while (isStale && !signal.aborted) {
        isStale = false
        clearTimeout(retry)
        try {
          setResult({ path, value: await request<T>(`/engine${path}`, { signal }), error: '' })
        } catch (e) {
          if (signal.aborted) return
          setResult((last) => ({ path, value: last?.path === path ? last.value : null, error: (e as Error).message }))
          if (!(e instanceof ApiError) || e.status > 500) retry = setTimeout(() => reload.current(), RETRY_MS)
        }
        await new Promise((resolve) => setTimeout(resolve, pauseMs))
      }
      isReading = false
    }
    reload.current = () => {
      isStale = true
      if (!isReading) void read()
    }
    return () => {
      clearTimeout(retry)
      controller.abort()
    }
  }, [path])
  useEffect(() => reload.current(), [path, version])

  const { value = null, error = '' } = result?.path === path ? result : {}
  return { value, error, reload: () => reload.current() }
}
