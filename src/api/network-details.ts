/** The parts of an inspected network that need more than its record. */
import { ObjectKind, TaskState } from '#proto'
import { isKind } from '../common/index.js'
import { taskName } from '../common/rules/task-template.js'
import type { NetworkRecord } from '../overlay/index.js'
import type { ApiModules } from './contract.js'
import { localUsage, subnetStatus } from './convert/network-usage.js'
import { portJson } from './convert/task-spec.js'

/** `Status` of API 1.52. It is left out if this node does not know the addresses: a plugin or the managers have them. */
export async function networkStatus(m: ApiModules, n: NetworkRecord): Promise<object> {
  if (n.configOnly || n.ipam.driver !== 'default') return {}
  try {
    const usage =
      n.driver === 'overlay'
        ? await m.cluster.control().networkUsage(n.id)
        : localUsage(n, m.engine.networks.endpoints(n.id))
    const subnets = usage.map((u) => [
      u.subnet,
      subnetStatus(
        u,
        n.ipam.pools.find((p) => p.subnet === u.subnet),
      ),
    ])
    return { Status: { IPAM: subnets.length > 0 ? { Subnets: Object.fromEntries(subnets) } : {} } }
  } catch (caught) {
    if (isKind(caught, 'unavailable') || isKind(caught, 'notFound')) return {}
    throw caught
  }
}

/** `Services` of `network inspect --verbose`: the services on a swarm network with their running tasks, by name. */
export async function networkServices(m: ApiModules, networkId: string): Promise<object> {
  const all = async (kind: ObjectKind) => (await m.cluster.control().list({ kind, filters: [] })).objects
  const [services, tasks, nodes] = await Promise.all([
    all(ObjectKind.KIND_SERVICE),
    all(ObjectKind.KIND_TASK),
    all(ObjectKind.KIND_NODE),
  ])
  const hostIps = new Map(nodes.map(({ node }) => [node?.id, node?.status?.address ?? '']))
  const withoutPrefix = (address = ''): string => address.split('/')[0]!
  const tasksOf = new Map<string, object[]>()
  for (const { task } of tasks) {
    const attachment = task?.networks.find((a) => a.network?.id === networkId)
    if (!task || !attachment || task.status?.state !== TaskState.TASK_RUNNING) continue
    tasksOf.getOrInsert(task.serviceId, []).push({
      Name: taskName(task),
      EndpointIP: withoutPrefix(attachment.addresses[0]),
      Info: { 'Host IP': hostIps.get(task.nodeId) ?? '' },
    })
  }
  return Object.fromEntries(
    services.flatMap(({ service }) => {
      const vip = service?.endpoint?.virtualIps.find((v) => v.networkId === networkId)
      if (!service || (!vip && !tasksOf.has(service.id))) return []
      const Ports = (service.endpoint?.ports ?? [])
        .map(portJson)
        .map((p) => `Target: ${p.TargetPort}, Publish: ${p.PublishedPort ?? 0}`)
      return [
        [
          service.spec?.annotations?.name ?? service.id,
          { VIP: withoutPrefix(vip?.address), Ports, Tasks: tasksOf.get(service.id) ?? [] },
        ],
      ]
    }),
  )
}
