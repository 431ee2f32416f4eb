import type { OverlayContext } from '../context.js'
import type { Attachment } from '../drivers/driver.js'
import { hasErrno } from '../native.js'
import { RETURN_PRIORITY, RETURN_TABLE, udpReplyTable } from './mesh-rules.js'

type Context = Pick<OverlayContext, 'native' | 'options'>

/** Routes replies from the ingress address back into the mesh, regardless of the container's default route. */
export async function addReturnPath(
  { native, options }: Context,
  a: Attachment,
  segment: { readonly subnet: string; readonly gateway: string },
  netns: string,
): Promise<void> {
  const { interfaceName: dev, ipv4Address: from } = a.record
  // Reverse path filtering must be loose, since clients' packets arrive on another interface than the route to them.
  await native.netSysctl(netns, { [`net.ipv4.conf.${dev.replaceAll('.', '/')}.rp_filter`]: '2' })
  await native.netLink(netns, [
    { op: 'ruleAdd', priority: RETURN_PRIORITY, from, table: RETURN_TABLE, tolerate: ['EEXIST'] },
    { op: 'routeReplace', to: segment.subnet, dev, table: RETURN_TABLE },
    { op: 'routeReplace', to: 'default', via: segment.gateway, dev, table: RETURN_TABLE },
  ])
  await native.netNft(netns, udpReplyTable(options.instance, dev, from))
}

/** Undoes `addReturnPath`. */
export async function removeReturnPath({ native }: Context, a: Attachment, netns: string): Promise<void> {
  const from = a.record.ipv4Address
  try {
    await native.netLink(netns, [
      { op: 'ruleDel', priority: RETURN_PRIORITY, from, table: RETURN_TABLE, tolerate: ['ENOENT'] },
    ])
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the container's namespace is gone
  }
}
