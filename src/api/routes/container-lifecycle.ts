import { isDeepStrictEqual } from 'node:util'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { invalid, isKind, ShoalError, unimplemented } from '../../common/index.js'
import { DEVICE_LIMITS, type HostConfig, UPDATABLE_FIELDS } from '../../engine/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { HOST_CONFIG, START_BODY } from '../convert/container-shape.js'
import { int, type Query, terminalSize, text } from '../query.js'
import { atLeast } from '../streams.js'
import { withNetworks } from '../swarm-networks.js'
import { refuseTaskContainer } from '../task-containers.js'
import { isSet } from '../unknown-fields.js'

type Params = { id: string }
type StartBody = HostConfig & { HostConfig?: HostConfig }

/** The calls that change a container's state or settings. */
export function registerContainerLifecycle(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine

  const act = (
    path: string,
    run: (id: string, q: Query, request: FastifyRequest<{ Params: Params }>) => Promise<void>,
  ): void => {
    app.post<{ Params: Params }>(`/containers/:id/${path}`, async (request, reply) => {
      await run(request.params.id, request.query as Query, request)
      return reply.code(204).send()
    })
  }
  act('start', async (id, _q, { headers, body, apiVersion }) => {
    // This is more than "null" or "{}". Clients send types without bodies.
    if (headers['transfer-encoding'] || Number(headers['content-length'] ?? 0) > 7) {
      if (atLeast(apiVersion, '1.24'))
        throw invalid(
          'startBody',
          'starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24: give its settings when it is created',
        )
      const { HostConfig, ...beside } = object<StartBody>(body, START_BODY, 'start')
      await containers.configure(id, HostConfig ?? beside)
    }
    const container = containers.get(id)
    if (container.state.status !== 'running') refuseTaskContainer(container)
    // A swarm network may have been recreated since, or this node may have rejoined.
    await withNetworks(m, [...container.endpoints.keys()], () => containers.start(id))
  })
  act('stop', (id, q) =>
    containers.stop(id, { signal: text(q, 'signal') || undefined, timeoutSeconds: int(q, 't', undefined) }),
  )
  act('restart', async (id, q) => {
    refuseTaskContainer(containers.get(id))
    await containers.restart(id, { signal: text(q, 'signal') || undefined, timeoutSeconds: int(q, 't', undefined) })
  })
  act('kill', async (id, q, { apiVersion }) => {
    try {
      await containers.kill(id, text(q, 'signal') || 'SIGKILL')
    } catch (e) {
      if (isKind(e, 'conflict') && !atLeast(apiVersion, '1.20')) return // no error then
      const { kind, code, message, fields } = ShoalError.from(e)
      throw new ShoalError(kind, code, `cannot kill container: ${id}: ${message}`, fields, { cause: e })
    }
  })
  act('pause', (id) => containers.pause(id))
  act('unpause', (id) => containers.unpause(id))
  act('rename', (id, q) => {
    if (text(q, 'name') === '') throw invalid('nameMissing', 'Neither old nor new names may be empty')
    return containers.rename(id, text(q, 'name'))
  })

  app.post<{ Params: Params }>('/containers/:id/resize', async (request, reply) => {
    const { width, height } = terminalSize(request.query as Query)
    await containers.resize(request.params.id, width, height)
    return reply.code(200).send()
  })

  // Without this route, clients would take the 404 of an unknown path for one about the container.
  app.all('/containers/:id/checkpoints', async () => {
    throw unimplemented(
      'checkpoints',
      'this engine does not keep checkpoints of containers: commit the container, or pause it',
    )
  })

  app.post<{ Params: Params }>('/containers/:id/update', async (request) => {
    const body = object<HostConfig>(request.body, HOST_CONFIG, 'update')
    if (!atLeast(request.apiVersion, '1.40')) delete body.PidsLimit
    // Before 1.55, an empty list of device limits leaves them as they are.
    if (!request.hasVersionInPath || !atLeast(request.apiVersion, '1.55'))
      for (const field of DEVICE_LIMITS) if (body[field]?.length === 0) delete body[field]
    const updated = await containers.update(request.params.id, body)
    // Some clients send the whole configuration back.
    const present = containers.get(request.params.id).hostConfig as Record<string, unknown>
    const ignored = Object.entries(body)
      .filter(
        ([field, value]) =>
          !UPDATABLE_FIELDS.includes(field) && isSet(value) && !isDeepStrictEqual(value, present[field]),
      )
      // Older clients write -1 for a swappiness that is not set.
      .filter(([field, value]) => field !== 'MemorySwappiness' || value !== -1)
      .map(([field]) => `${field} cannot be updated and was ignored: create the container again to change it`)
    const warnings = [...updated.warnings, ...ignored]
    return { Warnings: warnings.length > 0 ? warnings : null }
  })
}
