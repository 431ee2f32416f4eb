// The probes of `shoal service trace`. Names and virtual IPs follow the containers that run, and a probe arrives if its
// host is connected to theirs.
import type { ProbeRequestJson, ProbeResponseJson } from '../../../../../src/common/api/service-trace.js'
import { networksOf } from '../../../../../src/manager/index.js'
import type { Host } from '../host.js'
import type { Process } from '../process.js'

export async function probeService(
  host: Host,
  process: Process,
  request: ProbeRequestJson,
): Promise<ProbeResponseJson> {
  await process.sleep(1)
  const { sim } = host
  const endpoints = sim.hosts.flatMap((at) =>
    at.running().flatMap(({ task }) => {
      const address = task.networks.find((a) => a.network?.id === request.NetworkID)?.addresses[0]?.split('/')[0]
      return address ? [{ at, address, serviceId: task.serviceId }] : []
    }),
  )
  const services = sim
    .view()
    .list('service')
    .map(({ id, spec, endpoint }) => ({
      names: [
        spec!.annotations!.name,
        ...(networksOf(spec).find((n) => n.target === request.NetworkID)?.aliases ?? []),
      ],
      virtualIp: endpoint?.virtualIps.find((v) => v.networkId === request.NetworkID)?.address.split('/')[0],
      tasks: endpoints.filter((e) => e.serviceId === id).map((e) => e.address),
    }))
  const resolve = (name: string): string[] =>
    services.flatMap(({ names, virtualIp, tasks }) => {
      if (names.includes(name)) return virtualIp ?? tasks
      return names.some((own) => name === `tasks.${own}`) ? tasks : []
    })
  const reached = endpoints.filter(({ at }) => at === host || sim.network.connects(host.name, at.name))
  const answered = reached.map((e) => e.address)
  const Backends = services.find((s) => s.virtualIp === request.VirtualIP)?.tasks ?? []
  return {
    DNS: request.Names.map((Name) => ({ Name, Addresses: resolve(Name) })),
    Backends,
    Answered: [...answered, ...(Backends.some((address) => answered.includes(address)) ? [request.VirtualIP] : [])],
    VTEPs: Object.fromEntries(endpoints.map(({ at, address }) => [address, at === host ? 'local' : at.address])),
  }
}
