import type { FastifyInstance } from 'fastify'
import { AnySpec, ObjectKind, UpdateRequest } from '#proto'
import { invalid } from '../../common/index.js'
import { requireAdmin } from '../../manager/index.js'
import type { NetworkRecord } from '../../overlay/index.js'
import type { ApiModules } from '../contract.js'
import { localUsage } from '../convert/network-usage.js'
import { type Query, text } from '../query.js'

type P = { Params: { id: string } }

/** Shoal's own calls that show how many addresses a network has left, and give it more (docs/api.md). */
export function registerNetworkSize(
  app: FastifyInstance,
  m: ApiModules,
  find: (reference: string) => Promise<NetworkRecord>,
): void {
  const { networks } = m.engine

  app.get<P>('/shoal/networks/:id/usage', async (request) => {
    const n = await find(request.params.id)
    const isTheirs = n.scope === 'swarm' && n.driver === 'overlay'
    const subnets = isTheirs ? await m.cluster.control().networkUsage(n.id) : localUsage(n, networks.endpoints(n.id))
    return subnets.map((s) => ({ Subnet: s.subnet, Total: s.total, Used: s.used, Free: s.total - s.used }))
  })

  app.post<P>('/shoal/networks/:id/resize', async (request, reply) => {
    const subnet = text(request.query as Query, 'subnet')
    if (subnet === '') throw invalid('subnetMissing', 'give the wider subnet: subnet=10.0.0.0/20')
    const n = await find(request.params.id)
    if (n.scope === 'local') {
      requireAdmin(request.caller, 'resize a network of one host')
      await networks.resizeNetwork(n.id, subnet)
    } else {
      const control = m.cluster.control()
      const { object } = await control.get({ kind: ObjectKind.KIND_NETWORK, reference: n.id })
      const { spec, meta } = object!.network!
      const configs = [{ subnet, range: '', gateway: '', reserved: {} }]
      const wanted = AnySpec.create({ network: { ...spec!, ipam: { driver: null, configs } } })
      await control.update(
        UpdateRequest.create({ kind: ObjectKind.KIND_NETWORK, id: n.id, version: meta?.version ?? null, spec: wanted }),
        request.caller,
      )
    }
    return reply.code(204).send()
  })
}
