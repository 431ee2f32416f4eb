import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { TYPES } from '../firewall/data-types.js'
import { TableReader } from '../firewall/table-reader.js'
import { mappedAddress } from '../ingress/host-route.js'
import { type MeshPort, meshPorts, targetPortOf } from '../ingress/mesh-rules.js'
import type { ExpectedNetwork } from './expected-state.js'
import { problem, REPAIR_HINT } from './problem.js'
import { probeTcp } from './tcp-probe.js'

/** What the mesh knows of this node's part. */
export interface MeshView {
  /** The host's end of the link into the mesh. */
  readonly link: string
  readonly table: string
  /** Published ports that this node does not serve, with the reason. */
  readonly refused: ReadonlyMap<string, string>
}

/** How long a task may take to accept or refuse a connection, ms. */
const CONNECT_TIMEOUT_MS = 1500

/** Checks the published ports on this node, and that its own tasks listen on their target ports. */
export async function checkPublishedPorts(
  ctx: Pick<OverlayContext, 'native'>,
  n: ExpectedNetwork,
  mesh: MeshView,
): Promise<NetworkProblem[]> {
  const ports = meshPorts(n.state, n.nodeId)
  if (ports.length === 0) return []
  const link = (await ctx.native.netLinks(null)).find((l) => l.name === mesh.link)
  const published = (cause: string, remedy = REPAIR_HINT): NetworkProblem =>
    problem({ kind: 'publishedPort', network: n.record.name, cause, remedy })
  const hasRoute = (await ctx.native.netRoutes(null)).some((r) => r.dev === mesh.link && r.via !== '')
  if (!link?.up || !hasRoute) {
    const why = link?.up ? 'has no route to its tasks' : link ? 'is down' : 'is gone'
    const cause = `no published port answers: interface ${mesh.link} ${why}`
    return [problem({ kind: 'device', network: n.record.name, cause, remedy: REPAIR_HINT })]
  }
  const forwarded = await portsIn(ctx, mesh.table)
  const faults = ports.flatMap((p) => {
    const name = `${p.publishedPort}/${p.protocol}`
    const why = mesh.refused.get(`${p.protocol}/${p.publishedPort}`)
    if (why)
      return [published(`port ${name} is not served on this node: ${why}`, 'stop what holds it, or publish another')]
    return p.backends.length === 0 || forwarded.has(`${p.protocol}/${p.publishedPort}`)
      ? []
      : [published(`port ${name} is not forwarded on this node: its rule is missing`)]
  })
  return [...faults, ...(await tasksNotListening(n, ports)).map((d) => published(d.cause, d.remedy))]
}

async function portsIn({ native }: Pick<OverlayContext, 'native'>, table: string): Promise<Set<string>> {
  const elements = await new TableReader(native, null).elements('inet', table, 'ports')
  const protocols = new Map<number, string>(Object.entries(TYPES.inet_proto.names).map(([name, n]) => [n, name]))
  // A key is "PROTOCOL . PORT", with four bytes for each.
  return new Set(elements.map(({ key }) => `${protocols.get(key[0]!)}/${key.readUInt16BE(4)}`))
}

/**
 * Finds tasks of this node that refuse the connections of a published port. Their programs listen on another port, or
 * on 127.0.0.1.
 */
async function tasksNotListening(
  n: ExpectedNetwork,
  ports: readonly MeshPort[],
): Promise<{ cause: string; remedy: string }[]> {
  const own = new Set(n.containers.map((c) => c.attachment.record.ipv4Address))
  const asked = ports
    .filter((p) => p.protocol === 'tcp')
    .flatMap((p) => p.backends.filter((b) => own.has(b)).map((address) => ({ p, address })))
  const found = await Promise.all(
    asked.map(async (a) => ({
      ...a,
      answer: await probeTcp(mappedAddress(a.address), targetPortOf(a.p, a.address), CONNECT_TIMEOUT_MS),
    })),
  )
  return found
    .filter((f) => f.answer === 'refusal')
    .map(({ p, address }) => {
      const name = n.containers.find((c) => c.attachment.record.ipv4Address === address)!.attachment.record.name
      return {
        cause: `port ${p.publishedPort}/tcp forwards to port ${targetPortOf(p, address)} of ${name}, where nothing listens`,
        remedy: 'have the program listen there, on 0.0.0.0 and not 127.0.0.1, or publish the port that it listens on',
      }
    })
}
