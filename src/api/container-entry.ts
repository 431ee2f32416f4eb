// Which containers a deployer may enter: by exec, attach, or a file copy (docs/reference/deployers.md).

import type { FastifyInstance, FastifyRequest } from 'fastify'
import { conflict, forbidden, notFound, ShoalError, STACK_LABEL } from '../common/index.js'
import { isRestricted, requireAdmin } from '../manager/index.js'
import { object } from './body.js'
import type { ApiModules } from './contract.js'
import { EXEC_BODY } from './convert/container-shape.js'
import { onInterruption } from './interruption.js'

declare module 'fastify' {
  interface FastifyInstance {
    execs: Execs
  }
}

const CONTAINER_ROUTE = /^\/containers\/:id\/(exec|attach|attach\/ws|resize|archive|copy|export)$/
const EXEC_ROUTE = /^\/exec\/:id\/(start|resize|json)$/
/** A client starts an exec within a moment. */
const EXECS_MAX = 10_000

/** Who has created an exec, and in which container. `user` is null for a request without a user. */
interface Exec {
  readonly user: string | null
  readonly containerId: string
  /** Why the daemon has closed its stream before the end. */
  interruption?: string
}

/** The latest execs that were created through this daemon, also those on other nodes. */
export class Execs {
  readonly #byId = new Map<string, Exec>()

  add(id: string, containerId: string, { caller }: FastifyRequest): void {
    this.#byId.set(id, { user: caller?.user ?? null, containerId })
    if (this.#byId.size > EXECS_MAX) this.#byId.delete(this.#byId.keys().next().value!)
  }

  get(id: string): Exec | null {
    return this.#byId.get(id) ?? null
  }
}

/** Guards all routes that are registered after this. It must come before the proxy to other nodes. */
export function guardContainerEntry(app: FastifyInstance, m: ApiModules): void {
  app.decorate('execs', new Execs())
  app.addHook('preHandler', async (request) => {
    const { caller } = request
    if (!isRestricted(caller)) return
    const route = request.routeOptions.url ?? ''
    let { id } = request.params as { id: string }
    if (EXEC_ROUTE.test(route)) {
      // The ids of an admin's execs are in the container's details.
      const exec = app.execs.get(id)
      if (exec?.user !== caller.user) throw forbidden('otherExec', `user ${caller.user} has not created this exec`)
      if (!route.endsWith('/start')) return
      id = exec.containerId
    } else if (!CONTAINER_ROUTE.test(route)) return
    if (route.endsWith('/exec') && object<{ Privileged?: boolean }>(request.body, EXEC_BODY, 'exec').Privileged)
      requireAdmin(caller, 'run an exec with Privileged (--privileged)')
    const container = findContainer(m, id)
    if (!container) throw notFound('noSuchContainer', `No such container: ${id}`)
    await m.cluster.features().stackPolicy.authorizeEntry(container.taskId, caller)
  })
  app.addHook('preHandler', async (request) => checkInterruption(app.execs, request))
}

/** docker inspects an exec when its stream ends, and takes the missing exit code of a running one for 0. */
function checkInterruption(execs: Execs, request: FastifyRequest): void {
  const verb = EXEC_ROUTE.exec(request.routeOptions.url ?? '')?.[1]
  const exec = verb && execs.get((request.params as { id: string }).id)
  if (!exec) return
  if (verb === 'start' && (request.body as { Detach?: boolean } | null)?.Detach !== true)
    onInterruption(request.raw.socket, (reason) => {
      exec.interruption = reason
    })
  if (verb === 'json' && exec.interruption && exec.user === (request.caller?.user ?? null))
    throw conflict(
      'execInterrupted',
      `the exec was interrupted (${exec.interruption}): its command may still be running, so check its result before you repeat it`,
    )
}

/**
 * The container that a request means, as the proxy to other nodes finds it; null if there is none. `taskId` is empty
 * if it has no task, and `stack` is known only on its own host.
 */
export function findContainer(
  m: Pick<ApiModules, 'engine' | 'cluster'>,
  reference: string,
): { readonly name: string; readonly taskId: string; readonly stack: string } | null {
  try {
    const { name, config } = m.engine.containers.get(reference)
    return {
      name,
      taskId: config.Labels?.['com.docker.swarm.task.id'] ?? '',
      stack: config.Labels?.[STACK_LABEL] ?? '',
    }
  } catch (e) {
    // The route reports any other error, such as an ambiguous reference.
    if (ShoalError.from(e).kind !== 'notFound') return null
  }
  const task = m.cluster.nodeProxy()?.task(reference)
  return task ? { name: task.name, taskId: task.taskId, stack: '' } : null
}
