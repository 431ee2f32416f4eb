// The expected kernel state, from the records of a host. It uses the pure functions of the product where they exist.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { KeyedMutex, nullLogger, systemClock, systemRng } from '../../../src/common/index.js'
import { type BalancedService, containerTable } from '../../../src/overlay/balancer/container-table.js'
import { dnsRedirectTable } from '../../../src/overlay/balancer/dns-redirect-table.js'
import { bridgeName, bridgeState } from '../../../src/overlay/bridge-options.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import { DNS_ADDRESS, DNS_PORT } from '../../../src/overlay/dns/resolver-supervisor.js'
import { addressesOf } from '../../../src/overlay/drivers/interface-setup.js'
import { HostFirewall } from '../../../src/overlay/firewall/host-firewall.js'
import { mappedSubnet } from '../../../src/overlay/ingress/host-route.js'
import {
  clusterTable,
  gateways,
  INGRESS_GATEWAYS,
  ingressPlan,
  type MeshPort,
  meshPorts,
  RETURN_TABLE,
} from '../../../src/overlay/ingress/mesh-rules.js'
import { meshLink } from '../../../src/overlay/interface-name.js'
import { addressAt, formatCidr, isIpv4, isV6, parseCidr } from '../../../src/overlay/ip.js'
import { MESH_LINK } from '../../../src/overlay/ipam/subnet-allocator.js'
import { loadNetNative } from '../../../src/overlay/native.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { chooseGateway, chooseIpv6Gateway } from '../../../src/overlay/sandbox/default-gateway.js'
import { PublishedPorts } from '../../../src/overlay/sandbox/published-ports.js'
import type { SandboxRecord, SandboxState } from '../../../src/overlay/sandbox/sandbox-state.js'
import { type ForwardingPlan, forwardingPlan } from '../../../src/overlay/swarm/forwarding-plan.js'
import { balancedServices, type NetworkState, recordOf } from '../../../src/overlay/swarm/network-state.js'
import { OverlaySandbox } from '../../../src/overlay/swarm/overlay-sandbox.js'
import { segmentOf, segmentsOf } from '../../../src/overlay/swarm/segments.js'
import type { Records } from './audit-records.js'
import { renderTable } from './render-table.js'

export interface Wants {
  /** The links, addresses and routes. */
  readonly lines: readonly string[]
  /** Texts that load a table; "": it is missing. Of several any will do. */
  readonly tables: readonly { readonly table: string; readonly texts: readonly string[] }[]
}

const defaults = overlayOptions({ root: '', runDir: '' })
const { instance } = defaults
const mesh = meshLink(instance)
const cluster = `${instance}-cluster`

const withAddress = (dev: string, address: string, prefix: number): string[] => [
  `address ${dev} ${address}/${prefix}`,
  `route ${formatCidr(parseCidr(`${address}/${prefix}`)!)} - ${dev}`,
]

/** Returns what one container's namespace should contain. */
export function containerWants(r: Records, s: SandboxRecord): Wants {
  const networks = s.attachments.filter((a) => !a.hidden).map((a) => r.networkOf(a.record.networkId)!)
  const choice = chooseGateway(s.attachments, r.networkOf)
  const way = choice.by === 'attachment' ? choice.attachment : s.attachments.find((a) => a.hidden)
  const way6 = chooseIpv6Gateway(s.attachments, r.networkOf)
  const answers = s.attachments.flatMap(({ record: e }) => {
    const n = r.networkOf(e.networkId)!
    const dev = `${e.interfaceName} table ${RETURN_TABLE}`
    return n.ingress ? [`route ${n.ipam.pools[0]!.subnet} - ${dev}`, `route default ${e.gateway} ${dev}`] : []
  })
  const states = r.cluster.filter((c) => networks.some((n) => n.id === c.network.id && !n.ingress))
  const services = states.flatMap((s) => balancedServices(s))
  const dns = { address: DNS_ADDRESS, port: DNS_PORT }
  const text = (family: 'ip' | 'ip6', withNames: boolean): string =>
    renderTable(
      family === 'ip6' || networks.some((n) => n.driver === 'overlay')
        ? containerTable(instance, withNames && family === 'ip' ? dns : null, services, family)
        : dnsRedirectTable(instance, withNames ? dns : null),
    )
  const isNamed = s.attachments.some((a) => a.record.dnsNames.length > 0)
  const has6 = services.some((v: BalancedService) => isV6(v.virtualIp))
  return {
    lines: [
      ...s.attachments.flatMap((a) => [
        `link ${a.record.interfaceName} -`,
        ...addressesOf(a).flatMap((x) => withAddress(a.record.interfaceName, x.address, x.prefix)),
      ]),
      ...(way ? [`route default ${way.record.gateway} ${way.record.interfaceName}`] : []),
      ...(way6 ? [`route ::/0 ${way6.record.ipv6Gateway} ${way6.record.interfaceName}`] : []),
      ...answers,
    ],
    tables: [
      // Without names of its own it has a name server where the host's are out of its reach.
      { table: `ip ${instance}`, texts: isNamed ? [text('ip', true)] : ['', text('ip', true), text('ip', false)] },
      { table: `ip6 ${instance}`, texts: has6 ? [text('ip6', false)] : ['', text('ip6', false)] },
    ],
  }
}

/** The host's own namespace, but for what it had before. */
export async function hostWants(r: Records): Promise<Wants> {
  const bridges = r.local.filter((n) => n.driver === 'bridge' && !n.configOnly)
  const ingress = r.cluster.find((c) => recordOf(c).ingress)
  const [near, far] = [1, 2].map((i) => addressAt(parseCidr(MESH_LINK)!, i))
  return {
    lines: [
      ...bridges.flatMap((n) => [
        `link ${bridgeName(n)} -`,
        ...n.ipam.pools.flatMap((p) => withAddress(bridgeName(n), p.gateway!, parseCidr(p.subnet)!.prefix)),
      ]),
      ...r.sandboxes
        .flatMap((s) => s.attachments.filter((a) => a.driver === 'bridge'))
        .map((a) => `link ${a.hostLink} ${bridgeName(r.networkOf(a.record.networkId)!)}`),
      ...(ingress
        ? [
            `link ${mesh} -`,
            ...withAddress(mesh, near!, 30),
            ...segmentsOf(ingress.network).map((s) => `route ${mappedSubnet(s.subnet)} ${far} ${mesh}`),
          ]
        : []),
    ],
    tables: [
      { table: `inet ${instance}`, texts: [await hostText(r)] },
      { table: `inet ${cluster}`, texts: [r.nodeId === '' ? '' : clusterText(r, ingress)] },
    ],
  }
}

function clusterText(r: Records, ingress: NetworkState | undefined): string {
  const { members, dataPathPort } = r.members
  const addresses = [...new Set(members.map((m) => m.dataPathAddress).filter(isIpv4))]
  const isRelayed = (p: MeshPort): boolean => existsSync('/proc/sys/net/ipv6') && p.protocol !== 'sctp'
  const ports = (ingress ? meshPorts(ingress, r.nodeId) : []).map((p) => ({ ...p, isRelayed: isRelayed(p) }))
  const subnets = ingress ? segmentsOf(ingress.network).map((s) => s.subnet) : []
  return renderTable(clusterTable(cluster, mesh, addresses, dataPathPort || 4789, ports, undefined, false, subnets))
}

/**
 * Returns the host's nftables rules as the product builds them from the same records, with a kernel that only listens.
 */
async function hostText(r: Records): Promise<string> {
  let text = ''
  const native = {
    netNft: async (_netns: string | null, t: string) => {
      text = t
      return ''
    },
  }
  const ctx = {
    options: { ...defaults, relay: 'none' },
    native,
    clock: systemClock,
    rng: systemRng,
    log: nullLogger,
    locks: new KeyedMutex(),
    kernelIpv6: existsSync('/proc/sys/net/ipv6'),
  } as unknown as OverlayContext
  const firewall = new HostFirewall(ctx)
  firewall.close(r.closed)
  for (const n of r.local) if (n.driver === 'bridge' && !n.configOnly) firewall.setBridge(bridgeState(n))
  const reservations = { descriptor: () => null } as never
  const ports = new PublishedPorts(ctx, { firewall, reservations, networkOf: r.networkOf })
  for (const s of r.sandboxes) ports.stageRules(s as SandboxState)
  await firewall.apply()
  return text
}

export interface OverlayWants {
  readonly links: readonly string[]
  readonly entries: readonly string[]
  /** Entries that the kernel has. */
  readonly present: readonly string[]
}

const entriesOf = (plan: ForwardingPlan): string[] => [...plan.values()].map((e) => Object.values(e).join(' '))

/** The namespace of one of the cluster's networks. */
export async function overlayWants(r: Records, state: NetworkState): Promise<OverlayWants> {
  const { id, ingress } = recordOf(state)
  const segments = segmentsOf(state.network)
  const here = r.sandboxes.flatMap((s) => s.attachments).filter((a) => a.record.networkId === id)
  const locals = new Set(here.flatMap((a) => addressesOf(a).map((x) => x.address)))
  const { members } = r.members
  const plan = ingress
    ? ingressPlan(state, members, r.nodeId, locals, gateways(INGRESS_GATEWAYS))
    : forwardingPlan(state, segments, members, r.nodeId, locals)
  const netns = join(r.place.runDir, 'netns', `ov-${id}`)
  const sandbox = new OverlaySandbox({ native: loadNetNative() } as OverlayContext, netns, '')
  return {
    links: [
      ...segments.flatMap((s) => [`link br${s.index} -`, `link vxlan${s.index} br${s.index}`]),
      ...(ingress ? ['link up0 -'] : []),
      ...here.map((a) => `link ${a.hostLink} br${segmentOf(segments, addressesOf(a)[0]!.address)!.index}`),
    ],
    entries: entriesOf(plan),
    present: entriesOf(await sandbox.read()),
  }
}
