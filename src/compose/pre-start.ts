import type { Service } from './model.js'
import { naturalOrder } from './schema.js'

/** One run of a `pre_start` hook. */
export interface PreStartRun {
  /** The hook's position in the service's list. */
  readonly index: number
  /** The name of the container whose volumes it mounts. */
  readonly container: string
}

/**
 * The runs that come before the start of a service's stopped replicas, in order. A hook without `per_replica` runs only if
 * no replica is up, with the volumes of the first one.
 */
export function preStartRuns(
  s: Service,
  replicas: readonly { readonly name: string; readonly state: string }[],
): PreStartRun[] {
  if (!s.pre_start) return []
  const stopped = replicas
    .filter(({ state }) => !['running', 'paused', 'restarting'].includes(state))
    .map(({ name }) => name)
    .sort(naturalOrder)
  const first = stopped.length === replicas.length ? stopped.slice(0, 1) : []
  return s.pre_start.flatMap((hook, index) =>
    (hook.per_replica ? stopped : first).map((container) => ({ index, container })),
  )
}

/** The images that a service's hooks name, apart from its own. */
export const hookImages = (s: Service): string[] =>
  (s.pre_start ?? []).flatMap(({ image }) => (image && image !== s.image ? image : []))
