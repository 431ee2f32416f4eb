import { mkdir } from 'node:fs/promises'
import type { Clock } from '../common/clock.js'
import { conflict } from '../common/errors.js'
import { hasNetns, mountNetnsDir, NETNS_DIR, netnsPath } from './kernel.js'
import { native } from './native.js'
import { type LabHost, type LabPlan, lastByte, prefixLength, switchAddress } from './plan.js'
import { withFileLock } from './record.js'
import { configureRouter, insideAddress, OUTSIDE, type Router, routerOf, routersOf } from './router.js'

/** The name of a host's port on the switch. */
export const portName = (host: string): string => `v-${host}`

/** The address of the machine in a lab with internet access. */
export const uplinkAddress = (plan: LabPlan): string => `${plan.subnet}.253`

/** @throws conflict if one of these network namespaces exists */
export function checkNetnsFree(names: readonly string[]): void {
  const name = names.find(hasNetns)
  if (name !== undefined)
    throw conflict(
      'netnsExists',
      `network namespace ${name} exists already; remove it with: umount ${netnsPath(name)}; rm ${netnsPath(name)}`,
    )
}

/** Duplicate address detection would delay a host's first packets by a second or two. */
const IPV6_SYSCTLS = {
  'net.ipv6.conf.all.disable_ipv6': '0',
  'net.ipv6.conf.default.accept_dad': '0',
}

async function replaceNetns(plan: LabPlan, name: string): Promise<string> {
  await native().netnsDelete(netnsPath(name))
  await native().netnsCreate(netnsPath(name), plan.ipv6Only ? IPV6_SYSCTLS : {})
  return netnsPath(name)
}

/** Creates the bridge in a namespace of its own, which is the lab's first. */
export async function createSwitch(plan: LabPlan, clock: Clock): Promise<void> {
  await mkdir(NETNS_DIR, { recursive: true })
  // iproute2 takes the same lock.
  await withFileLock(NETNS_DIR, clock, mountNetnsDir)
  const netns = await replaceNetns(plan, plan.switchNetns)
  await native().netLink(netns, [
    // Without an address of its own, a bridge changes to that of its lowest port whenever ports come and go.
    { op: 'linkAdd', name: 'br0', kind: 'bridge', mac: '02:53:00:00:00:fe', up: true },
    { op: 'addrAdd', dev: 'br0', address: switchAddress(plan), prefix: prefixLength(plan) },
  ])
  // Without internet access, every DNS query is to fail at once.
  await native().netSysctl(netns, { [plan.ipv6Only ? 'net.ipv6.icmp.ratemask' : 'net.ipv4.icmp_ratemask']: '0' })
}

/** The MAC address follows from the IP address, so that ARP caches stay right when a host replaces another. */
const macFor = (address: string): string => `02:53:00:00:00:${lastByte(address).toString(16).padStart(2, '0')}`

/** The namespace with the bridge that a host is connected to: its router's, or the switch's. */
const bridgeNetns = (plan: LabPlan, host: LabHost): string => netnsPath(routerOf(plan, host)?.netns ?? plan.switchNetns)

/** Creates a router, and connects it to the switch. */
export async function connectRouter(plan: LabPlan, router: Router): Promise<void> {
  const peerNetns = await replaceNetns(plan, router.netns)
  const name = portName(router.name)
  // A NAT's address changes, and another may get it.
  const mac = router.mapsTo ? { peerMac: macFor(router.outsideAddress) } : {}
  await native().netLink(netnsPath(plan.switchNetns), [
    { op: 'linkDel', name, tolerate: ['ENODEV'] },
    { op: 'linkAdd', name, kind: 'veth', peerName: OUTSIDE, peerNetns, ...mac },
    { op: 'linkSet', name, master: 'br0', up: true },
  ])
  await configureRouter(plan, router)
}

/** Creates the network namespace of a host, and connects it with a veth pair. The port stays down. */
export async function connectHost(plan: LabPlan, host: LabHost): Promise<void> {
  const router = routerOf(plan, host)
  if (router && !hasNetns(router.netns)) await connectRouter(plan, router)
  const netns = await replaceNetns(plan, host.netns)
  const name = portName(host.name)
  await native().netLink(bridgeNetns(plan, host), [
    { op: 'linkDel', name, tolerate: ['ENODEV'] },
    { op: 'linkAdd', name, kind: 'veth', peerName: 'eth0', peerMac: macFor(host.address), peerNetns: netns },
    { op: 'linkSet', name, master: 'br0' },
  ])
  await native().netLink(netns, [
    { op: 'addrAdd', dev: 'eth0', address: host.privateAddress ?? host.address, prefix: prefixLength(plan) },
    { op: 'linkSet', name: 'eth0', up: true },
  ])
  await setDefaultRoute(plan, host)
}

/** Routes a host's other traffic to the machine if the lab has internet access, else to the switch. */
export async function setDefaultRoute(plan: LabPlan, host: LabHost): Promise<void> {
  const route = (netns: string, via: string): Promise<void> =>
    native().netLink(netnsPath(netns), [{ op: 'routeReplace', to: 'default', via }])
  const router = routerOf(plan, host)
  if (router) await route(host.netns, insideAddress(plan))
  await route((router ?? host).netns, plan.internet ? uplinkAddress(plan) : switchAddress(plan))
}

/** Removes the network namespace of a host, and its port. */
export async function disconnectHost(plan: LabPlan, host: LabHost): Promise<void> {
  await native().netLink(bridgeNetns(plan, host), [{ op: 'linkDel', name: portName(host.name), tolerate: ['ENODEV'] }])
  await native().netnsDelete(netnsPath(host.netns))
}

/** Removes a router, and its port on the switch. */
export async function disconnectRouter(plan: LabPlan, router: Router): Promise<void> {
  await native().netLink(netnsPath(plan.switchNetns), [
    { op: 'linkDel', name: portName(router.name), tolerate: ['ENODEV'] },
  ])
  await native().netnsDelete(netnsPath(router.netns))
}

/** Sets a host's port up or down. */
export const setLinkUp = (plan: LabPlan, host: LabHost, up: boolean): Promise<void> =>
  native().netLink(bridgeNetns(plan, host), [{ op: 'linkSet', name: portName(host.name), up }])

/** The names of a lab's network namespaces. */
export const netnsNames = (plan: LabPlan): string[] => [
  plan.switchNetns,
  ...[...routersOf(plan), ...plan.hosts].map(({ netns }) => netns),
]

/** Removes the network namespaces of a lab, and with them their interfaces. */
export async function removeNetworks(plan: LabPlan): Promise<void> {
  for (const name of netnsNames(plan)) await native().netnsDelete(netnsPath(name))
}
