// Whether a lab's published ports are served. The relay accepts every connection, so the hosts are asked.
import type { ServiceJson } from '../common/api/service.js'
import { connectInNamespace } from '../overlay/connect.js'
import { call } from './api-client.js'
import { netnsPath } from './kernel.js'
import type { Lab } from './lab.js'
import type { LabHost, PublishedPort } from './plan.js'
import { listenText } from './values.js'
import { settleAll, until } from './wait.js'

const responsiveHosts = (lab: Lab): LabHost[] => lab.plan.hosts.filter((h) => lab.isResponsive(h))

/** Whether a host that the relay may choose accepts a connection. */
function isServed(lab: Lab, { host, labPort }: PublishedPort): Promise<boolean> {
  const targets = responsiveHosts(lab).filter((h) => !h.natAddress && (host ?? h.name) === h.name)
  const netns = netnsPath(lab.plan.switchNetns)
  return Promise.any(targets.map(async (h) => (await connectInNamespace(netns, h.address, labPort)).destroy())).then(
    () => true,
    () => false,
  )
}

/** Returns the addresses on the machine of the published ports that are served now. */
export async function servedPorts(lab: Lab): Promise<string[]> {
  const ports = lab.plan.publish ?? []
  const served = await Promise.all(ports.map((port) => isServed(lab, port)))
  return ports.filter((_, i) => served[i]).map(listenText)
}

/** The ports of a host's services and running containers. Nothing else starts again after a reboot. */
async function portsOf({ socket }: LabHost): Promise<(number | undefined)[]> {
  const list = <T>(path: string): Promise<T[]> => call<T[]>(socket, 'GET', path, { timeoutMs: 5000 }).catch(() => [])
  const [services, containers] = await Promise.all([
    list<ServiceJson>('/services'),
    list<{ Ports?: { PublicPort?: number }[] }>('/containers/json'),
  ])
  return [
    ...services.flatMap((s) => s.Endpoint?.Ports ?? []).map((p) => p.PublishedPort),
    ...containers.flatMap((c) => c.Ports ?? []).map((p) => p.PublicPort),
  ]
}

/** Waits until the ports that `servedPorts` has returned before a reboot of the hosts are served again. */
export async function waitForPorts(lab: Lab, served: readonly string[]): Promise<void> {
  const ports = (lab.plan.publish ?? []).filter((p) => served.includes(listenText(p)))
  if (ports.length === 0) return
  const expected = (await Promise.all(responsiveHosts(lab).map(portsOf))).flat()
  await settleAll(
    ports
      .filter((p) => expected.includes(p.labPort))
      .map((p) => until(`${listenText(p)} is served again`, lab.clock, () => isServed(lab, p))),
  )
}
