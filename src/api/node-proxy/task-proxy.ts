import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { conflict, isKind, notFound } from '../../common/index.js'
import type { TaskContainer } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { clientGone } from '../streams.js'
import { forward, versionPrefix } from './forward.js'

const CONTAINER = /^\/containers\/([^/?]+)(?:\/([a-z]+(?:\/ws)?))?(\?.*)?$/
const EXEC = /^\/exec\/([^/?]+)\/([a-z]+)(\?.*)?$/
/** The calls that work with a task's container on any node. */
const PROXIED_VERBS = new Set('json top logs changes export stats archive attach attach/ws exec resize wait'.split(' '))
const STREAMS = new Set(['attach', 'attach/ws'])
/**
 * For how many execs in containers on other nodes their node is remembered. A client starts and inspects one within a
 * moment.
 */
const EXECS_MAX = 10_000

/**
 * Passes requests on to other nodes. On a manager, a container's id or name may be that of a task's container on
 * another node. The request is then sent to that node, and its response returned. "web.1" stands for the container of a
 * service's task, on this node too. Containers of this host take precedence.
 */
export function registerTaskProxy(app: FastifyInstance, m: ApiModules): void {
  /** From an exec to its node. */
  const execs = new Map<string, string>()
  const send = async (
    request: FastifyRequest,
    reply: FastifyReply,
    to: { readonly nodeId: string; readonly path: string; readonly verb: string },
  ): Promise<void> => {
    const connection = await m.cluster.nodeProxy()!.connect(to.nodeId, clientGone(request))
    const isStart = to.path.startsWith('/exec/') && to.verb === 'start'
    const isStream = STREAMS.has(to.verb) || (isStart && (request.body as { Detach?: boolean } | null)?.Detach !== true)
    const onExecCreated = (answer: unknown): void => {
      const { Id } = answer as { Id: string }
      remember(Id, to.nodeId)
      app.execs.add(Id, to.path.split('/')[2]!, request)
    }
    try {
      await forward(m, request, reply, connection, {
        path: `${versionPrefix(request)}${to.path}`,
        isStream,
        ...(to.verb === 'exec' && { onResponse: onExecCreated }),
      })
    } catch (e) {
      connection.destroy()
      throw e
    }
  }
  const remember = (exec: string, nodeId: string): void => {
    execs.set(exec, nodeId)
    for (const old of execs.keys()) {
      if (execs.size <= EXECS_MAX) break
      execs.delete(old)
    }
  }

  app.addHook('preHandler', async (request, reply) => {
    const proxy = m.cluster.nodeProxy()
    if (!proxy) return
    const [, exec, execVerb, rest = ''] = EXEC.exec(request.url) ?? []
    const nodeId = exec && execs.get(exec)
    if (exec && execVerb && nodeId) {
      await send(request, reply, { nodeId, path: `/exec/${exec}/${execVerb}${rest}`, verb: execVerb })
      return reply
    }
    const [, id, verb = '', query = ''] = CONTAINER.exec(request.url) ?? []
    const name = id && decodeURIComponent(id)
    if (!name || isLocal(m, name)) return
    const task = proxy.task(name)
    if (!task) return
    const where = task.nodeId === m.cluster.state().nodeId ? 'here' : 'elsewhere'
    if (task.containerId === '' || (where === 'here' && !isLocal(m, task.containerId)))
      throw conflict('noContainer', `task ${task.name} has no container now: see \`docker service ps --no-trunc\``)
    if (where === 'here') {
      ;(request.params as { id: string }).id = task.containerId
      return
    }
    if (!PROXIED_VERBS.has(verb)) throw remoteTaskError(proxy.nodes(), name, task)
    await send(request, reply, { nodeId: task.nodeId, path: `/containers/${task.containerId}/${verb}${query}`, verb })
    return reply
  })
}

function isLocal(m: Pick<ApiModules, 'engine'>, reference: string): boolean {
  try {
    m.engine.containers.get(reference)
    return true
  } catch (e) {
    // If several containers here have this beginning, the engine refuses it.
    return !isKind(e, 'notFound')
  }
}

const remoteTaskError = (
  nodes: readonly { readonly nodeId: string; readonly hostname: string }[],
  name: string,
  task: TaskContainer,
): Error => {
  const host = nodes.find((n) => n.nodeId === task.nodeId)?.hostname ?? task.nodeId
  return notFound(
    'noSuchContainer',
    `No such container: ${name}: it is a task on node ${host}; \`shoal service restart\`, \`stop\` and \`start\` work on tasks`,
  )
}
