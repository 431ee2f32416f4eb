import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { type NameTable, NameTableBuilder } from '../dns/name-table.js'
import { DNS_ADDRESS } from '../dns/resolver-supervisor.js'
import { TableReader } from '../firewall/table-reader.js'
import { hasErrno } from '../native.js'
import { addNames, balancedServices } from '../swarm/network-state.js'
import type { ExpectedNetwork, LocalContainer } from './expected-state.js'
import { sendProbe } from './probe.js'
import { problem, REPAIR_HINT, summarizeNames } from './problem.js'

type Context = Pick<OverlayContext, 'native' | 'clock' | 'options'>

/** How many names are queried in each container. One shows that DNS responds, three that it is up to date. */
const NAMES_TO_CHECK = 3
/** How many containers of a network are checked. */
const CONTAINERS_TO_CHECK = 64

/** Checks names and virtual addresses as each container on the network finds them. */
export async function checkServiceDiscovery(ctx: Context, n: ExpectedNetwork): Promise<NetworkProblem[]> {
  const builder = new NameTableBuilder(n.record.name)
  addNames(n.state, builder)
  const names = builder.build()
  const found = await Promise.all(
    n.containers
      .slice(0, CONTAINERS_TO_CHECK)
      .map(async (c) => [...(await checkNames(ctx, n, c, names)), ...(await checkVirtualIps(ctx, n, c))]),
  )
  return found.flat()
}

async function checkNames(
  ctx: Context,
  n: ExpectedNetwork,
  c: LocalContainer,
  names: NameTable,
): Promise<NetworkProblem[]> {
  const { name: container } = c.attachment.record
  const wanted = [...names.addresses]
    .filter(([name, a]) => isQueryable(name) && a.some((x) => !x.includes(':')))
    .slice(0, NAMES_TO_CHECK)
  for (const [name, addresses] of wanted) {
    const answer = await addressesFor(ctx, c.netns, `${name}.${n.record.name}`)
    const cause =
      answer === null
        ? `container ${container} gets no answer from its name server ${DNS_ADDRESS}`
        : answer.some((a) => addresses.includes(a))
          ? null
          : `${name} resolves to ${answer.length === 0 ? 'nothing' : summarizeNames(answer)} for container ${container}, expected ${summarizeNames(addresses)}`
    if (cause) return [problem({ kind: 'name', network: n.record.name, cause, remedy: REPAIR_HINT })]
  }
  return []
}

/** A DNS label has 1 to 63 bytes. The name that managers give to a standalone container's endpoint is no such name. */
const isQueryable = (name: string): boolean => name.split('.').every((l) => l !== '' && Buffer.byteLength(l) <= 63)

/** The IPv4 addresses that a container gets for a name; null if there is no answer. */
async function addressesFor(ctx: Context, netns: string, name: string): Promise<string[] | null> {
  const labels = name.split('.').flatMap((l) => [Buffer.byteLength(l), ...Buffer.from(l)])
  const question = [...labels, 0, 0, 1, 0, 1] // type A, class IN
  const message = Uint8Array.from([0x5a, 0x0a, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...question])
  const m = await sendProbe(ctx, {
    netns,
    protocol: 'udp',
    to: DNS_ADDRESS,
    port: 53,
    message,
    isResponse: (a) => a[0] === 0x5a && a[1] === 0x0a,
  })
  if (!m || (m[3]! & 0xf) !== 0) return m && []
  // Our records follow the question section, each with a compressed name: 12 bytes, then the address.
  const out: string[] = []
  for (let at = 12 + question.length, left = (m[6]! << 8) | m[7]!; left > 0 && at + 16 <= m.length; left--, at += 16)
    out.push(m.subarray(at + 12, at + 16).join('.'))
  return out
}

/** Checks that the container's table maps each virtual IP to the service's ready tasks. */
async function checkVirtualIps(ctx: Context, n: ExpectedNetwork, c: LocalContainer): Promise<NetworkProblem[]> {
  const services = balancedServices(n.state).filter((s) => s.backends.length > 0 && !s.virtualIp.includes(':'))
  if (services.length === 0) return []
  const actual = await backendsIn(ctx, c.netns)
  const broken = services.filter((s) => {
    const to = actual.get(s.virtualIp)
    return !to || s.backends.some((b) => !to.has(b)) || to.size !== s.backends.length
  })
  if (broken.length === 0) return []
  const nameOf = (ip: string): string => Object.values(n.state.services).find((s) => s.virtualIp === ip)?.name ?? ip
  const serviceNames = summarizeNames(broken.map((s) => `${nameOf(s.virtualIp)} (${s.virtualIp})`))
  const cause = `in container ${c.attachment.record.name} the virtual address of ${serviceNames} does not forward to its tasks`
  return [problem({ kind: 'virtualAddress', network: n.record.name, cause, remedy: REPAIR_HINT })]
}

async function backendsIn(ctx: Context, netns: string): Promise<Map<string, Set<string>>> {
  const out = new Map<string, Set<string>>()
  const elements = (map: string) => new TableReader(ctx.native, netns).elements('ip', ctx.options.instance, map)
  try {
    for (const { key } of await elements('vips')) out.set(key.join('.'), new Set())
    // A key is "SLOT . VIRTUAL-ADDRESS", with four bytes for each.
    for (const { key, value } of await elements('be')) out.get(key.subarray(4).join('.'))?.add(value.join('.'))
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the container has ended
  }
  return out
}
