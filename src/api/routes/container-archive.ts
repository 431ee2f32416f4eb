import type { FastifyInstance, FastifyReply } from 'fastify'
import { invalid, notFound, ShoalError } from '../../common/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { bool, type Query, text } from '../query.js'
import { atLeast, bodyOf } from '../streams.js'

type Params = { id: string }

export function setPathStat(reply: FastifyReply, stat: object): void {
  reply.header('X-Docker-Container-Path-Stat', Buffer.from(JSON.stringify(stat)).toString('base64'))
}

export function archivePath(q: Query): string {
  const path = text(q, 'path')
  if (path === '') throw invalid('pathMissing', 'missing path: name the file with ?path=')
  if (path.includes('\0')) throw invalid('badPath', 'path: a path cannot have a NUL byte in it')
  return path
}

/** The calls behind `docker cp`. */
export function registerArchive(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine
  /** Names the container in an error about a missing file as the client did. */
  const inContainer = async <T>(id: string, work: Promise<T>): Promise<T> => {
    try {
      return await work
    } catch (e) {
      if (!(e instanceof ShoalError) || e.code !== 'noSuchPath') throw e
      throw notFound(e.code, `Could not find the file ${e.fields.path} in container ${id}`, e.fields, { cause: e })
    }
  }
  app.head<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const { id } = request.params
    setPathStat(reply, await inContainer(id, containers.statPath(id, archivePath(request.query as Query))))
    return reply.code(200).send()
  })
  app.get<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const { id } = request.params
    const { stat: s, tar } = await inContainer(id, containers.getArchive(id, archivePath(request.query as Query)))
    setPathStat(reply, s)
    reply.type('application/x-tar')
    return reply.send(tar)
  })
  app.put<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const q = request.query as Query
    const { id } = request.params
    const put = containers.putArchive(id, archivePath(q), bodyOf(request), {
      noOverwriteDirNonDir: bool(q, 'noOverwriteDirNonDir'),
      copyUidGid: bool(q, 'copyUIDGID'),
    })
    await inContainer(id, put)
    return reply.code(200).send()
  })
  // The forerunner of the archive calls, up to API 1.23.
  app.post<{ Params: Params }>('/containers/:id/copy', async (request, reply) => {
    const { Resource } = object<{ Resource?: string }>(request.body, { Resource: 'string' }, 'copy')
    if (atLeast(request.apiVersion, '1.24')) return reply.code(404).send()
    if (!Resource) throw invalid('pathMissing', 'Path cannot be empty')
    const { id } = request.params
    const { tar } = await inContainer(id, containers.getArchive(id, Resource))
    reply.type('application/x-tar')
    return reply.send(tar)
  })
}
