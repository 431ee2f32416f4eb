import type { Socket } from 'node:net'
import type { FastifyInstance } from 'fastify'
import { ObjectKind } from '#proto'
import { conflict, invalid, unavailable } from '../../common/index.js'
import { joinStreams } from '../../common/join-streams.js'
import { taskName } from '../../common/rules/task-template.js'
import type { ContainerView } from '../../engine/index.js'
import { authorizeService, checkSlot, forwardTarget } from '../../manager/index.js'
import { connectInNamespace } from '../../overlay/index.js'
import { procDirectory } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { openNodeStream } from '../node-proxy/node-request.js'
import { bool, int, type Query, text } from '../query.js'
import { clientGone, hijack, RAW } from '../streams.js'

type P = { Params: { id: string } }

/** How long a connection waits for a running task, as during a stop-first update. */
const TASK_TIMEOUT_MS = 30_000
/** After this long without data, the kernel checks that the client's host still exists. */
const KEEP_ALIVE_MS = 30_000

/** `service forward`: the route for a client's connection, and the one by which its manager reaches the task. */
export function registerServiceForward(app: FastifyInstance, m: ApiModules): void {
  app.post<P>('/shoal/services/:id/forward', async (request, reply) => {
    const query = request.query as Query
    const port = portOf(query)
    const slot = int(query, 'slot', 0)
    const { object } = await m.cluster.control().get({ kind: ObjectKind.KIND_SERVICE, reference: request.params.id })
    const { access, stackPolicy } = m.cluster.features()
    const view = access.directory.view()
    const service = view.get('service', object!.service!.id) ?? object!.service!
    authorizeService(view, request.caller, service.spec!, 'forward a port of')
    checkSlot(view, service, slot)
    if (bool(query, 'dryRun')) return reply.code(204).send()

    const timeout = AbortSignal.timeout(TASK_TIMEOUT_MS)
    const task = await m.cluster
      .nodeProxy()!
      .until((latest) => forwardTarget(latest, service.id, slot), timeout)
      .catch((error: unknown) => {
        if (!timeout.aborted) throw error
        const name = service.spec?.annotations?.name
        throw unavailable(
          'noRunningTask',
          `service ${name} has no running task${slot ? ` in slot ${slot}` : ''}: see \`shoal service ps ${name}\``,
        )
      })
    await stackPolicy.authorizeEntry(task.id, request.caller)
    const path = `/shoal/node/containers/${taskName(task)}/forward?port=${port}`
    const node = await openNodeStream(m, task.nodeId, path, clientGone(request))
    request.raw.socket.setKeepAlive(true, KEEP_ALIVE_MS)
    joinStreams(hijack(request, reply, RAW), node)
    return reply
  })

  app.post<P>('/shoal/node/containers/:id/forward', async (request, reply) => {
    const { containers } = m.engine
    const container = containers.get(request.params.id)
    const socket = await connectToContainer(container, portOf(request.query as Query))
    joinStreams(hijack(request, reply, RAW), socket)
    return reply
  })
}

function portOf(query: Query): number {
  const port = int(query, 'port', 0)
  if (port < 1 || port > 65_535)
    throw invalid('badPort', `invalid port ${JSON.stringify(text(query, 'port'))}: give a number from 1 to 65535`)
  return port
}

/** Connects from inside the container's network namespace: to loopback, or else to one of the container's own addresses. */
export async function connectToContainer(
  { name, state, endpoints }: ContainerView,
  port: number,
  { skipsLoopback }: { readonly skipsLoopback?: boolean | undefined } = {},
): Promise<Socket> {
  if (state.pid <= 0) throw conflict('notRunning', `task ${name} has stopped: connect again`)
  const own = [...endpoints.values()].flatMap(({ record }) => [record?.ipv4Address, record?.ipv6Address])
  const errors: Error[] = []
  const addresses = own.flatMap((cidr) => cidr?.split('/')[0] || [])
  for (const address of skipsLoopback && addresses.length > 0 ? addresses : ['127.0.0.1', '::1', ...addresses]) {
    try {
      return await connectInNamespace(`${procDirectory(state.pid)}/ns/net`, address, port)
    } catch (error) {
      errors.push(error as Error)
    }
  }
  throw unavailable(
    'connectFailed',
    `failed to connect to port ${port} of task ${name} (${errors[0]?.message}): check that it listens on that port`,
  )
}
