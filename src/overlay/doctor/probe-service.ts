// One node's part of `shoal service trace`. Every result comes from a packet or from the kernel's tables.
import type { DnsAnswerJson, ProbeRequestJson, ProbeResponseJson } from '../../common/api/service-trace.js'
import { conflict, invalid } from '../../common/index.js'
import type { Family } from '../balancer/container-table.js'
import type { OverlayContext } from '../context.js'
import { mappedAddress } from '../ingress/host-route.js'
import { isV6 } from '../ip.js'
import { keyOf, type PlanEntry } from '../swarm/forwarding-plan.js'
import { ownAddresses } from '../swarm/network-entry.js'
import { segmentFinder } from '../swarm/segments.js'
import { isQueryable, queryDns } from './dns-query.js'
import type { ExpectedNetwork } from './expected-state.js'
import { ping } from './probe.js'
import { readBackends } from './read-backends.js'

type Context = Pick<OverlayContext, 'native' | 'clock' | 'options'>

const PROBE_BYTES = 64
/** How many probes are sent at once. Each has a socket of its own. */
const PROBES_AT_ONCE = 128

/** @throws conflict `notAttached` if this node lacks the network or the container; invalid `badAddress` */
export async function probeService(
  ctx: Context,
  network: ExpectedNetwork | undefined,
  request: ProbeRequestJson,
): Promise<ProbeResponseJson> {
  if (!network) throw conflict('notAttached', 'the node has not set up the network')
  const { From: from, VirtualIP: virtualIp, Addresses: addresses } = request
  const targets = [virtualIp, ...addresses].filter(Boolean)
  const segmentOf = segmentFinder(network.segments)
  const foreign = targets.find((address) => !segmentOf(address))
  if (foreign) throw invalid('badAddress', `${foreign} is not an address of network ${network.record.name}`)
  const VTEPs = await readVteps(network, addresses)
  if (network.record.ingress) {
    const reaches = (to: string) => ping(ctx, { netns: null, to: mappedAddress(to), bytes: PROBE_BYTES })
    return { DNS: [], Backends: [], Answered: await answering(targets, reaches), VTEPs }
  }
  const netns = network.containers.find((c) => ownAddresses(c.attachment).includes(from))?.netns
  if (!netns) throw conflict('notAttached', `no container of the node has the address ${from}`)
  const family = isV6(from) ? 'ip6' : 'ip'
  const names = request.Names.filter(isQueryable)
  const [DNS, backends, Answered] = await Promise.all([
    Promise.all(names.map((name) => resolve(ctx, netns, name, network.record.name, family))),
    readBackends(ctx, netns, family),
    answering(targets, (to) => ping(ctx, { netns, from, to, bytes: PROBE_BYTES })),
  ])
  return { DNS, Backends: [...(backends.get(virtualIp) ?? [])], Answered, VTEPs }
}

/** Without the network's name, a container on several networks would get the answer of its first one. */
async function resolve(
  ctx: Context,
  netns: string,
  name: string,
  network: string,
  family: Family,
): Promise<DnsAnswerJson> {
  const answer = await queryDns(ctx, netns, isQueryable(network) ? `${name}.${network}` : name, family)
  return { Name: name, Addresses: answer?.addresses ?? null, ...(answer?.isTruncated && { Truncated: true }) }
}

async function answering(targets: readonly string[], reaches: (to: string) => Promise<boolean>): Promise<string[]> {
  const answered: string[] = []
  for (let i = 0; i < targets.length; i += PROBES_AT_ONCE) {
    const batch = targets.slice(i, i + PROBES_AT_ONCE)
    const results = await Promise.all(batch.map(reaches))
    answered.push(...batch.filter((_, at) => results[at]))
  }
  return answered
}

/** Follows the kernel's entries from each address to its VTEP. On the ingress network a route names the next hop. */
async function readVteps(network: ExpectedNetwork, addresses: readonly string[]): Promise<Record<string, string>> {
  const present = await network.present()
  const read = (kind: PlanEntry['kind'], dev: string, key = ''): string | undefined =>
    present.get(keyOf({ kind, dev, key }))?.value
  const local = new Set(network.containers.flatMap((c) => ownAddresses(c.attachment)))
  const segmentOf = segmentFinder(network.segments)
  const vtepOf = (address: string): string | undefined => {
    if (local.has(address)) return 'local'
    if (network.record.ingress) return read('fdb', 'vxlan0', read('neigh', 'br0', read('route', 'br0', address)))
    const vxlan = `vxlan${segmentOf(address)!.index}`
    return read('fdb', vxlan, read('neigh', vxlan, address))
  }
  return Object.fromEntries(addresses.map((address) => [address, vtepOf(address) ?? '']))
}
