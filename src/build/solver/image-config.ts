import { rfc3339 } from '../../common/index.js'
import type { Digest, ImageConfig } from '../../runtime/index.js'
import type { HistoryEntry, Plan } from '../graph.js'

/** A time as BuildKit writes it, without zeros at the end of the fraction. */
const formatTime = (ms: number): string => rfc3339(ms).replace(/\.?0+Z$/, 'Z')

/**
 * The configuration of the image for a plan. Each new layer gives its time to its history entry. Entries without a
 * layer get the time of the layer before them, or of the first new one. So the same layers always give the same image,
 * whenever it is built.
 */
export function buildImageConfig(
  plan: Pick<Plan, 'config'>,
  o: {
    readonly diffIds: readonly Digest[]
    readonly createdMs: readonly (number | null)[]
    readonly epoch: number | null
    readonly nowMs: number
  },
): ImageConfig {
  const epoch = o.epoch === null ? null : formatTime(o.epoch * 1000)
  let layer = 0
  const given = (plan.config.history ?? []).map((h): HistoryEntry => {
    if (h.empty_layer) return h
    // An image with more such entries than layers could not be read by anybody.
    if (layer >= o.diffIds.length) return { ...h, empty_layer: true }
    const ms = o.createdMs[layer++]
    if (h.created) return h
    return ms == null ? h : { ...h, created: epoch ?? formatTime(ms) }
  })
  while (layer < o.diffIds.length) {
    const ms = o.createdMs[layer++]
    given.push({ created: epoch ?? formatTime(ms ?? o.nowMs), comment: 'buildkit.exporter.image.v0' })
  }
  const history = withTimes(given, epoch ?? formatTime(o.nowMs))
  return {
    ...plan.config,
    created: epoch ?? history.at(-1)?.created ?? formatTime(o.nowMs),
    rootfs: { type: 'layers', diff_ids: o.diffIds },
    history,
  }
}

/** Adds times to entries that have none: that of the first new layer, or of the entry before them. */
function withTimes(given: readonly HistoryEntry[], now: string): HistoryEntry[] {
  const firstNew = given.findIndex((h) => !h.created)
  let created = given.find((h, i) => h.created && i > firstNew && firstNew >= 0)?.created
  created ??= given.findLast((h) => h.created)?.created ?? now
  let isNew = false
  return given.map((h): HistoryEntry => {
    if (h.created) {
      if (isNew) created = h.created
      return h
    }
    isNew = true
    return { ...h, created: created! }
  })
}
