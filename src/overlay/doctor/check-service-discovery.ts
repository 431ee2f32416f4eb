import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { type NameTable, NameTableBuilder } from '../dns/name-table.js'
import { DNS_ADDRESS } from '../dns/resolver-supervisor.js'
import { addNames, balancedServices } from '../swarm/network-state.js'
import { isQueryable, queryDns } from './dns-query.js'
import type { ExpectedNetwork, LocalContainer } from './expected-state.js'
import { problem, REPAIR_HINT, summarizeNames } from './problem.js'
import { readBackends } from './read-backends.js'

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
  // A project's only task resolves its service's names to its own address.
  const { name: container, ipv4Address: own } = c.attachment.record
  const wanted = [...names.addresses]
    .filter(([name, a]) => isQueryable(name) && a.some((x) => !x.includes(':')))
    .slice(0, NAMES_TO_CHECK)
  for (const [name, addresses] of wanted) {
    const answer = (await queryDns(ctx, c.netns, `${name}.${n.record.name}`, 'ip'))?.addresses ?? null
    const cause =
      answer === null
        ? `container ${container} gets no answer from its name server ${DNS_ADDRESS}`
        : answer.some((a) => a === own || addresses.includes(a))
          ? null
          : `${name} resolves to ${answer.length === 0 ? 'nothing' : summarizeNames(answer)} for container ${container}, expected ${summarizeNames(addresses)}`
    if (cause) return [problem({ kind: 'name', network: n.record.name, cause, remedy: REPAIR_HINT })]
  }
  return []
}

/** Checks that the container's table maps each virtual IP to the service's ready tasks. */
async function checkVirtualIps(ctx: Context, n: ExpectedNetwork, c: LocalContainer): Promise<NetworkProblem[]> {
  const services = balancedServices(n.state).filter((s) => s.backends.length > 0 && !s.virtualIp.includes(':'))
  if (services.length === 0) return []
  const actual = await readBackends(ctx, c.netns, 'ip')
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
