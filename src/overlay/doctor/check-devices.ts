import { isUnspecified } from '../../common/host-port.js'
import { CHANGE_DATA_PATH_ADDRESS } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { overheadOf } from '../mtu.js'
import { hasErrno, type LinkState } from '../native.js'
import type { ExpectedNetwork, LocalContainer } from './expected-state.js'
import { problem, REPAIR_HINT } from './problem.js'

type Native = Pick<OverlayContext, 'native'>

/** Checks the address and interface by which this node's VXLAN packets leave and arrive. */
export async function checkUnderlay(
  { native }: Native,
  networks: readonly ExpectedNetwork[],
): Promise<NetworkProblem[]> {
  const local = networks.find((n) => !isUnspecified(n.wire.local))?.wire.local
  if (!local) return []
  const dev = (await native.netAddresses(null)).find((a) => a.address === local)?.dev
  const link = (await native.netLinks(null)).find((l) => l.name === dev)
  if (!link)
    return [
      problem({
        kind: 'dataPath',
        cause: `no interface of this node has its data path address ${local}`,
        remedy: `give an interface that address, or run there: ${CHANGE_DATA_PATH_ADDRESS}`,
      }),
    ]
  if (!link.up)
    return [
      problem({ kind: 'dataPath', cause: `interface ${link.name} is down`, remedy: `ip link set ${link.name} up` }),
    ]
  return networks
    .filter((n) => n.packetMtu + overheadOf(n) > link.mtu)
    .map((n) =>
      problem({
        kind: 'pathMtu',
        network: n.record.name,
        cause: `its packets have up to ${n.packetMtu + overheadOf(n)} bytes, interface ${link.name} carries ${link.mtu}`,
        remedy: `recreate the network with --opt com.docker.network.driver.mtu=${link.mtu}, or raise the interface's MTU`,
      }),
    )
}

/** The links of a namespace; null if it is gone. */
async function linksOf({ native }: Native, netns: string): Promise<Map<string, LinkState> | null> {
  try {
    return new Map((await native.netLinks(netns)).map((l) => [l.name, l]))
  } catch (e) {
    if (hasErrno(e, 'ENOENT', 'EINVAL')) return null
    throw e
  }
}

/** Checks the network's own devices, and its containers' interfaces. */
export async function checkDevices(ctx: Native, n: ExpectedNetwork): Promise<NetworkProblem[]> {
  const network = n.record.name
  const device = (cause: string, remedy = REPAIR_HINT): NetworkProblem =>
    problem({ kind: 'device', network, cause, remedy })
  const links = await linksOf(ctx, n.netns)
  if (!links) return [device('its namespace on this node is gone')]
  const faults: NetworkProblem[] = []
  for (const { index } of n.segments)
    for (const [name, what] of [
      [`br${index}`, 'bridge'],
      [`vxlan${index}`, 'VXLAN device'],
    ] as const) {
      const link = links.get(name)
      if (!link) faults.push(device(`its ${what} ${name} is gone`))
      else if (!link.up) faults.push(device(`its ${what} ${name} is down`))
      else if (what === 'VXLAN device' && link.master !== `br${index}`)
        faults.push(device(`its ${what} ${name} is not attached to its bridge`))
    }
  for (const c of n.containers) {
    const cause = await checkInterface(ctx, c, links)
    if (cause) faults.push(device(`container ${c.attachment.record.name}: ${cause.text}`, cause.remedy))
  }
  return faults
}

async function checkInterface(
  ctx: Native,
  { attachment, netns }: LocalContainer,
  outer: ReadonlyMap<string, LinkState>,
): Promise<{ readonly text: string; readonly remedy: string } | null> {
  const { interfaceName, name, ipv4Address, ipv6Address } = attachment.record
  const outside = outer.get(attachment.hostLink)
  const restart = `shoal restart ${name}, or for a task: shoal service restart SERVICE.TASK`
  if (!outside) return { text: `its interface ${interfaceName} is gone`, remedy: restart }
  if (!outside.up || outside.master === '')
    return { text: `the outer end of ${interfaceName} is down`, remedy: REPAIR_HINT }
  const inside = (await linksOf(ctx, netns))?.get(interfaceName)
  if (!inside) return { text: `it has renamed or removed ${interfaceName}`, remedy: restart }
  if (!inside.up) return { text: `its interface ${interfaceName} is down`, remedy: restart }
  const has = new Set((await ctx.native.netAddresses(netns)).map((a) => a.address))
  const lost = [ipv4Address, ipv6Address].find((a) => a !== '' && !has.has(a))
  return lost ? { text: `its interface ${interfaceName} has lost ${lost}`, remedy: restart } : null
}
