import type { AuditEvent } from '#proto'
import { printable } from '../../common/printable.js'
import type { AuditedObject } from '../../manager/index.js'

const NAME_LENGTH_MAX = 255
/** How many entries one request may have, so that it cannot displace the log. */
export const REQUEST_ENTRIES_MAX = 100

type EntryObject = Pick<AuditEvent, 'object' | 'stack'>

/**
 * Divides the objects of a request into audit entries: one for each stack, and more if the names do not fit into one.
 * Returns at least one.
 */
export function entryObjects(objects: readonly AuditedObject[]): EntryObject[] {
  const entries: { names: string[]; stack: string }[] = []
  const seen = new Set<string>()
  let omitted = 0
  for (const { name, stack } of objects) {
    if (seen.has(name)) continue
    seen.add(name)
    const last = entries.findLast((entry) => entry.stack === stack)
    if (last && [...last.names, name].join(',').length <= NAME_LENGTH_MAX) last.names.push(name)
    else if (entries.length < REQUEST_ENTRIES_MAX - 1) entries.push({ names: [name], stack })
    else omitted++
  }
  if (omitted > 0) entries.push({ names: [`and ${omitted} more`], stack: '' })
  if (entries.length === 0) return [{ object: '', stack: '' }]
  return entries.map(({ names, stack }) => ({
    object: printable(names.join(','), NAME_LENGTH_MAX),
    stack: printable(stack, NAME_LENGTH_MAX),
  }))
}
