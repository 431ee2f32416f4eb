import type { Family } from '../balancer/container-table.js'
import type { OverlayContext } from '../context.js'
import { TableReader } from '../firewall/table-reader.js'
import { formatIpBytes } from '../ip.js'
import { hasErrno } from '../native.js'

/** Reads from the kernel to which addresses a container's table forwards each virtual IP. */
export async function readBackends(
  ctx: Pick<OverlayContext, 'native' | 'options'>,
  netns: string,
  family: Family,
): Promise<Map<string, Set<string>>> {
  const out = new Map<string, Set<string>>()
  const elements = (map: string) => new TableReader(ctx.native, netns).elements(family, ctx.options.instance, map)
  try {
    for (const { key } of await elements('vips')) out.set(formatIpBytes(key), new Set())
    // A key is "SLOT . VIRTUAL-ADDRESS", with four bytes for the slot.
    for (const { key, value } of await elements('be'))
      out.get(formatIpBytes(key.subarray(4)))?.add(formatIpBytes(value))
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the container has ended
  }
  return out
}
