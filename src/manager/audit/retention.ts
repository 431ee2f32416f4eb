import type { AuditEvent } from '#proto'

/** The actions that come in large numbers: one for each object, build and read of variables of a deploy, or for each forwarded connection. */
const BULK_ACTION =
  /^((service|network|secret|config) (create|update|remove|compare|forward)|image build|stack env read)$/
/** The part of a full log up to which those entries of one stack displace other entries. */
const STACK_SHARE = 1 / 4

type Entry = Pick<AuditEvent, 'id' | 'action' | 'stack'>

/**
 * Returns the ids of the entries to delete, so that `limit` remain. A stack whose bulk actions exceed its share of the log
 * loses their oldest entries first. Otherwise the oldest of all are deleted. `entries` has the oldest first.
 */
export function expiredEntries(entries: readonly Entry[], limit: number): Set<string> {
  const excess = entries.length - limit
  const expired = new Set<string>()
  if (excess <= 0) return expired
  const bulk = entries.filter(({ action }) => BULK_ACTION.test(action))
  const counts = new Map<string, number>()
  for (const { stack } of bulk) counts.set(stack, (counts.get(stack) ?? 0) + 1)
  for (const { id, stack } of bulk) {
    if (expired.size === excess) break
    const count = counts.get(stack)!
    if (count <= limit * STACK_SHARE) continue
    counts.set(stack, count - 1)
    expired.add(id)
  }
  for (const { id } of entries) {
    if (expired.size === excess) break
    expired.add(id)
  }
  return expired
}
