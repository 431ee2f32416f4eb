// Which segments a node removes to stay within its budget. Pure.
import { SEGMENTS_MAX } from './options.js'
import type { Segment } from './segment-file.js'

const DISK_BLOCK_BYTES = 4096

/** What a segment counts against the budget. The minimum also limits the number of files. */
export const chargedBytes = ({ bytes }: Pick<Segment, 'bytes'>, budgetBytes: number): number =>
  Math.max(Math.ceil(bytes / DISK_BLOCK_BYTES) * DISK_BLOCK_BYTES, Math.ceil(budgetBytes / SEGMENTS_MAX))

interface Usage {
  bytes: number
}
type ServiceUsage = Usage & { readonly newestFirst: Segment[] }
type StackUsage = Usage & { readonly services: Map<string, ServiceUsage> }

/**
 * Chooses segments that free `excessBytes`: always the oldest one of the largest service of the largest stack. So a stack or
 * service that uses less than an equal share loses nothing. A service outside a stack counts as a stack.
 */
export function planEviction(
  segments: Iterable<Segment>,
  { excessBytes, budgetBytes }: { readonly excessBytes: number; readonly budgetBytes: number },
): Segment[] {
  const stacks = new Map<string, StackUsage>()
  for (const segment of [...segments].sort((a, b) => b.lastMs - a.lastMs || b.header.sequence - a.header.sequence)) {
    const { name, stack: stackName } = segment.header.origin!.service!
    const key = stackName ? `stack ${stackName}` : `service ${name}`
    const stack: StackUsage = stacks.get(key) ?? { bytes: 0, services: new Map() }
    const service: ServiceUsage = stack.services.get(name) ?? { bytes: 0, newestFirst: [] }
    stacks.set(key, stack)
    stack.services.set(name, service)
    service.newestFirst.push(segment)
    for (const usage of [stack, service]) usage.bytes += chargedBytes(segment, budgetBytes)
  }
  const evicted: Segment[] = []
  for (let left = excessBytes; left > 0 && stacks.size > 0;) {
    const stack = largest(stacks)
    const service = largest(stack.services)
    const segment = service.newestFirst.pop()
    if (!segment) break
    const bytes = chargedBytes(segment, budgetBytes)
    for (const usage of [stack, service]) usage.bytes -= bytes
    left -= bytes
    evicted.push(segment)
  }
  return evicted
}

const largest = <T extends Usage>(usages: ReadonlyMap<string, T>): T =>
  [...usages.values()].reduce((a, b) => (b.bytes > a.bytes ? b : a))
