import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { conflict } from '../common/errors.js'
import { NETNS_DIR, netnsPath } from './kernel.js'
import { native } from './native.js'
import type { LabHost, LabPlan } from './plan.js'

const vethName = (host: LabHost): string => `v-${host.name}`

/** Creates the bridge and connects each host to it with a veth pair. */
export async function createNetworks(plan: LabPlan): Promise<void> {
  await mkdir(NETNS_DIR, { recursive: true })
  const gateway = `${plan.subnet}.254`
  for (const name of [plan.switchNetns, ...plan.hosts.map((h) => h.netns)]) {
    if (existsSync(netnsPath(name)))
      throw conflict(
        'netnsExists',
        `network namespace ${name} exists already; remove it with: umount ${netnsPath(name)}; rm ${netnsPath(name)}`,
      )
    await native().netnsCreate(netnsPath(name), {})
  }
  const sw = netnsPath(plan.switchNetns)
  await native().netLink(sw, [
    { op: 'linkAdd', name: 'br0', kind: 'bridge', up: true },
    { op: 'addrAdd', dev: 'br0', address: gateway, prefix: 24 },
  ])
  for (const h of plan.hosts) {
    const host = netnsPath(h.netns)
    await native().netLink(sw, [
      { op: 'linkAdd', name: vethName(h), kind: 'veth', peerName: 'eth0', peerNetns: host },
      { op: 'linkSet', name: vethName(h), master: 'br0', up: true },
    ])
    await native().netLink(host, [
      { op: 'addrAdd', dev: 'eth0', address: h.address, prefix: 24 },
      { op: 'linkSet', name: 'eth0', up: true },
      { op: 'routeReplace', to: 'default', via: gateway },
    ])
  }
}

/** Connects a host to the switch, or disconnects it. */
export const setLinkUp = (plan: LabPlan, host: LabHost, up: boolean): Promise<void> =>
  native().netLink(netnsPath(plan.switchNetns), [{ op: 'linkSet', name: vethName(host), up }])

/** Drops packets from `from` as they arrive. That is enough to interrupt both UDP and TCP. */
export async function dropPacketsFrom(host: LabHost, from: LabHost): Promise<void> {
  await native().netNft(
    netnsPath(host.netns),
    `add table inet shoal_lab
add set inet shoal_lab cut { type ipv4_addr; }
add chain inet shoal_lab incoming { type filter hook prerouting priority -400; }
flush chain inet shoal_lab incoming
add rule inet shoal_lab incoming ip saddr @cut drop
add element inet shoal_lab cut { ${from.address} }
`,
  )
}

/** Removes the rules of `dropPacketsFrom` on all hosts. */
export const healAll = async (plan: LabPlan): Promise<void> => {
  for (const h of plan.hosts)
    await native().netNft(netnsPath(h.netns), 'add table inet shoal_lab\ndelete table inet shoal_lab\n')
}

/** Removes the network namespaces of a lab, and with them their interfaces. */
export async function removeNetworks(plan: LabPlan): Promise<void> {
  for (const name of [...plan.hosts.map((h) => h.netns), plan.switchNetns]) await native().netnsDelete(netnsPath(name))
}
