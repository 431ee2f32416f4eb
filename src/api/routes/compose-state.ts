import { hash } from 'node:crypto'
import type { FastifyInstance } from 'fastify'
import { isKind, stringifyJson } from '../../common/index.js'
import type { ApiModules } from '../contract.js'
import { list, type Query } from '../query.js'

const PROJECT = 'com.docker.compose.project'

/**
 * Answers with one value for everything that an `up` of a Compose project looks at. As long as that stays the same,
 * nothing has changed. Clients ask with If-None-Match.
 */
export function registerComposeState(app: FastifyInstance, { engine }: ApiModules): void {
  const { containers, networks, volumes, images } = engine
  /** "-" if there is no such object. */
  const idOf = <T>(found: Promise<T>, id: (of: T) => string | number): Promise<string | number> =>
    found.then(id, (e: unknown) => {
      if (isKind(e, 'notFound')) return '-'
      throw e
    })
  app.get<{ Params: { project: string } }>('/shoal/compose/:project/state', async (request, reply) => {
    const q = request.query as Query
    const names = list(q, 'network')
    const found = await Promise.all([
      ...list(q, 'volume').map(async (name) => ['volume', name, await idOf(volumes.get(name), (v) => v.createdMs)]),
      ...list(q, 'image').map(async (name) => ['image', name, await idOf(images.get(name), (i) => i.id)]),
    ])
    // The containers come last and are read at once, since they change most often.
    const own = containers.list().filter((c) => c.config.Labels?.[PROJECT] === request.params.project)
    const all = [
      ...found,
      ...own.map((c) => ['container', c.id, c.name, c.state.status]).sort(),
      ...networks.networks().flatMap((n) => (names.includes(n.name) ? [['network', n.id, n.name]] : [])),
    ]
    const State = hash('sha256', stringifyJson(all))
    reply.header('ETag', `"${State}"`)
    if (request.headers['if-none-match'] === `"${State}"`) return reply.code(304).send()
    return { State }
  })
}
