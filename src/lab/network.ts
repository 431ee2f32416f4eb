import { mkdir } from 'node:fs/promises'
import { conflict } from '../common/errors.js'
import { hasNetns, NETNS_DIR, netnsPath } from './kernel.js'
import { native } from './native.js'
import { type LabHost, type LabPlan, switchAddress } from './plan.js'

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

async function replaceNetns(name: string): Promise<string> {
  await mkdir(NETNS_DIR, { recursive: true })
  await native().netnsDelete(netnsPath(name))
  await native().netnsCreate(netnsPath(name), {})
  return netnsPath(name)
}

/** Creates the bridge in a namespace of its own. */
export async function createSwitch(plan: LabPlan): Promise<void> {
  const netns = await replaceNetns(plan.switchNetns)
  await native().netLink(netns, [
    // Without an address of its own, a bridge changes to that of its lowest port whenever ports come and go.
    { op: 'linkAdd', name: 'br0', kind: 'bridge', mac: '02:53:00:00:00:fe', up: true },
    { op: 'addrAdd', dev: 'br0', address: switchAddress(plan), prefix: 24 },
  ])
  // Without internet access, every DNS query is to fail at once.
  await native().netSysctl(netns, { 'net.ipv4.icmp_ratemask': '0' })
}

/** Creates the network namespace of a host, and connects it to the switch with a veth pair. The port stays down. */
export async function connectHost(plan: LabPlan, host: LabHost): Promise<void> {
  const netns = await replaceNetns(host.netns)
  const name = portName(host.name)
  // The MAC address follows from the IP address, so that ARP caches stay right when a host replaces another.
  const peerMac = `02:53:00:00:00:${Number(host.address.split('.')[3]).toString(16).padStart(2, '0')}`
  await native().netLink(netnsPath(plan.switchNetns), [
    { op: 'linkDel', name, tolerate: ['ENODEV'] },
    { op: 'linkAdd', name, kind: 'veth', peerName: 'eth0', peerMac, peerNetns: netns },
    { op: 'linkSet', name, master: 'br0' },
  ])
  await native().netLink(netns, [
    { op: 'addrAdd', dev: 'eth0', address: host.address, prefix: 24 },
    { op: 'linkSet', name: 'eth0', up: true },
  ])
  await setDefaultRoute(plan, host)
}

/** Routes a host's other traffic to the machine if the lab has internet access, else to the switch. */
export const setDefaultRoute = (plan: LabPlan, host: LabHost): Promise<void> =>
  native().netLink(netnsPath(host.netns), [
    { op: 'routeReplace', to: 'default', via: plan.internet ? uplinkAddress(plan) : switchAddress(plan) },
  ])

/** Removes the network namespace of a host, and its port. */
export async function disconnectHost(plan: LabPlan, host: LabHost): Promise<void> {
  await native().netLink(netnsPath(plan.switchNetns), [
    { op: 'linkDel', name: portName(host.name), tolerate: ['ENODEV'] },
  ])
  await native().netnsDelete(netnsPath(host.netns))
}

/** Sets a host's port on the switch up or down. */
export const setLinkUp = (plan: LabPlan, host: LabHost, up: boolean): Promise<void> =>
  native().netLink(netnsPath(plan.switchNetns), [{ op: 'linkSet', name: portName(host.name), up }])

/** Removes the network namespaces of a lab, and with them their interfaces. */
export async function removeNetworks(plan: LabPlan): Promise<void> {
  for (const name of [plan.switchNetns, ...plan.hosts.map((h) => h.netns)]) await native().netnsDelete(netnsPath(name))
}
