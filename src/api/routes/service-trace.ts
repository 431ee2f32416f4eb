import type { FastifyInstance } from 'fastify'
import {
  NODE_PROBE_PATH,
  type ProbeRequestJson,
  type ProbeResponseJson,
  type ServiceTraceJson,
  TRACED_TASKS_MAX,
} from '../../common/api/service-trace.js'
import { invalid } from '../../common/index.js'
import { strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'
import { clientGone } from '../streams.js'
import { traceService } from '../trace/trace-service.js'

const PROBE_BODY = {
  NetworkID: 'string',
  From: 'string',
  Names: 'string[]',
  VirtualIP: 'string',
  Addresses: 'string[]',
} as const
const NAMES_MAX = 100

/** `service trace`: the route for clients, and the one by which its manager has a node send the probes. */
export function registerServiceTrace(app: FastifyInstance, m: ApiModules): void {
  app.get<{ Params: { id: string } }>('/shoal/services/:id/trace', (request): Promise<ServiceTraceJson> => {
    const { params, scope } = request
    return traceService(m, params.id, {
      node: text(request.query as Query, 'node'),
      network: text(request.query as Query, 'network'),
      mayUse: (task) => !scope || scope.sees(scope.stackOfTask(task)),
      signal: clientGone(request),
    })
  })

  app.post(NODE_PROBE_PATH, async ({ body }): Promise<ProbeResponseJson> => {
    const given = strictObject<Partial<ProbeRequestJson>>(body, PROBE_BODY, 'probe')
    const [Names, Addresses] = [given.Names ?? [], given.Addresses ?? []]
    if (Names.length > NAMES_MAX || Addresses.length > TRACED_TASKS_MAX)
      throw invalid('tooManyProbes', `a probe takes at most ${NAMES_MAX} names and ${TRACED_TASKS_MAX} addresses`)
    return m.engine.networks.probeService({
      NetworkID: given.NetworkID ?? '',
      From: given.From ?? '',
      VirtualIP: given.VirtualIP ?? '',
      Names,
      Addresses,
    })
  })
}
