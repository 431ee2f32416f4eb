import { randomUUID } from 'node:crypto'
import type { Readable } from 'node:stream'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { BuildKit, ExporterRequest, HttpBuild, SuperviseBuild } from '../../buildkit/index.js'
import { invalid, ShoalError } from '../../common/index.js'
import { auditBuild } from '../audit/builds.js'
import { clientOf } from '../audit/subject.js'
import { deployerOf } from '../build-policy.js'
import type { ApiModules } from '../contract.js'
import type { progress } from '../progress.js'
import { bool, type Query, text } from '../query.js'
import { json, stringList, stringMap, ulimitList } from '../query-json.js'
import type { RunningBuilds } from '../running-builds.js'
import { bodyOf, drained, switchTo } from '../streams.js'

/** The two calls of BuildKit's clients. Both connections continue as HTTP/2, one in each direction. */
export function registerBuildKit(app: FastifyInstance, m: ApiModules, builds: RunningBuilds): void {
  app.post('/grpc', async (request, reply) => {
    const { caller, scope } = request
    const client = { caller, scope, ...clientOf(request, false) }
    const supervise: SuperviseBuild = (summary, build) =>
      auditBuild(m, client, summary, () => builds.run(client.user, summary, build))
    m.buildkit.serve(await switchTo('h2c', request, reply), { deployer: deployerOf(m, scope), supervise })
  })
  app.post('/session', async (request, reply) => {
    m.buildkit.checkSession(request.headers)
    m.buildkit.attach(request.headers, await switchTo('h2c', request, reply), deployerOf(m, request.scope))
  })
}

const UPLOAD = 'upload-request'

/**
 * `POST /build?version=2`, of clients from 18.09 to 22 and of libraries such as dockerode, which send the context as
 * the body. Progress is sent as BuildKit status messages.
 */
export async function buildWithSession(
  request: FastifyRequest,
  reply: FastifyReply,
  buildkit: BuildKit,
  withProgress: typeof progress,
): Promise<FastifyReply> {
  const q = request.query as Query
  const id = text(q, 'buildid')
  return withProgress(request, reply, async (send, signal) => {
    // A context on standard input comes by a second request, whose id is that of the build.
    if (id.startsWith(`${UPLOAD}:`)) return buildkit.upload(id.slice(UPLOAD.length + 1), bodyOf(request), signal)
    const { 'content-length': length = '0', 'transfer-encoding': encoding } = request.headers
    const hasContext = text(q, 'remote') === '' && (length !== '0' || encoding !== undefined)
    const wanted = plainBuild(q, id, hasContext ? bodyOf(request) : null)
    const onStatus = async (status: Uint8Array): Promise<void> => {
      send({ id: 'moby.buildkit.trace', aux: Buffer.from(status).toString('base64') })
      await drained(reply.raw)
    }
    const image = await buildkit.build(wanted, { signal, onStatus }).catch((caught: unknown) => {
      // Only with the classic builder, the client gets the exit status of a failed command.
      const { kind, message } = ShoalError.from(caught)
      throw new ShoalError(kind, 'buildFailed', message, {}, { cause: caught })
    })
    // With `q`, clients print only texts.
    if (image) send(bool(q, 'q') ? { stream: `${image}\n` } : { id: 'moby.image.id', aux: { ID: image } })
  })
}

function plainBuild(q: Query, id: string, body: Readable | null): HttpBuild {
  const session = text(q, 'session')
  const remote = text(q, 'remote')
  if (session === '' && !body && (remote === '' || remote === 'client-session'))
    throw invalid('badParameter', 'version=2 needs a session or a context: name one with ?session=, or send a tar')
  const isUploaded = remote === UPLOAD
  const named = (prefix: string, map: Readonly<Record<string, string | null>>): [string, string][] =>
    Object.entries(map).flatMap(([key, value]) => (value === null ? [] : [[`${prefix}:${key}`, value]]))
  const given = (name: string, key: string): [string, string][] => (text(q, key) === '' ? [] : [[name, text(q, key)]])
  const hosts = [q.extrahosts ?? []].flat().map((h) => h.replace(':', '='))
  const ulimits = ulimitList(q).map((u) => `${u.Name}=${u.Soft}:${u.Hard}`)
  const buildArgs = stringMap(q, 'buildargs', 'build args')
  const attributes = Object.fromEntries([
    ...given('filename', 'dockerfile'),
    ...given('target', 'target'),
    ...given('platform', 'platform'),
    ...given('force-network-mode', 'networkmode'),
    ...given('shm-size', 'shmsize'),
    ...given('cgroup-parent', 'cgroupparent'),
    ...named('build-arg', buildArgs),
    ...named('label', stringMap(q, 'labels', 'labels')),
    ...(bool(q, 'nocache') ? [['no-cache', '']] : []),
    ...(bool(q, 'pull') ? [['image-resolve-mode', 'pull']] : []),
    ...(hosts.length > 0 ? [['add-hosts', hosts.join(',')]] : []),
    ...(ulimits.length > 0 ? [['ulimit', ulimits.join(',')]] : []),
    // Builds that run at the same time share the steps that have the same URL.
    ...(isUploaded || body
      ? [['context', `http://buildkit-session/${body ? randomUUID() : id}`]]
      : remote === '' || remote === 'client-session'
        ? []
        : [['context', remote]]),
  ]) as Record<string, string>
  return {
    id,
    session,
    attributes,
    isUploaded,
    ...(body && { body }),
    exporters: exportersOf(q),
    cacheFrom: stringList(q, 'cachefrom'),
    hasInlineCache: buildArgs.BUILDKIT_INLINE_CACHE === '1',
  }
}

function exportersOf(q: Query): ExporterRequest[] {
  const name = [q.t ?? []].flat().join(',')
  const outputs = (json(q, 'outputs', 'outputs') ?? []) as { Type?: string; Attrs?: Record<string, string> }[]
  if (!Array.isArray(outputs)) throw invalid('badParameter', 'parameter outputs: must be a list of {"Type","Attrs"}')
  if (outputs.length === 0) return [{ type: 'moby', attributes: { name } }]
  return outputs
    .filter((o) => o.Type !== 'cacheonly')
    .map(({ Type = '', Attrs }) => ({ type: Type === 'image' ? 'moby' : Type, attributes: { name, ...Attrs } }))
}
