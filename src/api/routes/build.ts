import { Readable } from 'node:stream'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { BuildMessage, BuildRequest } from '../../build/index.js'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { invalid, parseNonNegativeDuration } from '../../common/index.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import type { HostConfig } from '../../engine/index.js'
import { parsePlatform, type RegistryAuth } from '../../runtime/index.js'
import { builtObjects } from '../audit/builds.js'
import { reportObjects } from '../audit/report.js'
import { clientOf } from '../audit/subject.js'
import { parseClientJson } from '../client-json.js'
import type { ApiModules } from '../contract.js'
import { progress } from '../progress.js'
import { pruneEvent } from '../prune.js'
import { bool, Filters, int, int64, list, type Query, text } from '../query.js'
import { stringList, stringMap, ulimitList } from '../query-json.js'
import { clientAgent } from '../registry-auth.js'
import type { RunningBuilds } from '../running-builds.js'
import { atLeast, bodyOf } from '../streams.js'
import { buildWithSession } from './buildkit.js'

/** Filters for BuildKit's cache, and those that `system prune` passes on for images. */
const PRUNE_FILTERS = [
  ...['until', 'id', 'parent', 'type', 'description', 'inuse', 'shared', 'private', 'unused-for'],
  ...['label', 'label!'],
]

/** Builds by the classic builder, and BuildKit's cache. */
export function registerBuild(app: FastifyInstance, m: ApiModules, builds: RunningBuilds): void {
  /** Sends a build's progress, and lists the build while it runs. */
  const withProgress: typeof progress = (request, reply, run) => {
    const q = request.query as Query
    const images = list(q, 't').filter(Boolean)
    const stack =
      images.map(stackOfImage).find(Boolean) ?? stringMap(q, 'labels', 'labels')[COMPOSE_PROJECT_LABEL] ?? ''
    reportObjects(request, builtObjects({ images, stack }))
    return progress(request, reply, (send, gone) =>
      builds.run(
        clientOf(request, false).user,
        () => ({ stack, images, steps: [] }),
        (cancelled) => run(send, AbortSignal.any([gone, cancelled])),
      ),
    )
  }

  app.post('/build', async (request, reply) => {
    const q = request.query as Query
    if (text(q, 'version') === '2') return buildWithSession(request, reply, m.buildkit, withProgress)
    const wanted = buildRequest(request, m.facts.experimental)
    const isQuiet = bool(q, 'q')
    const hasAux = atLeast(request.apiVersion, '1.30')
    return withProgress(request, reply, async (send, signal) => {
      // With `q`, the output is shown only if the build fails.
      const kept: BuildMessage[] = []
      const onMessage = (message: BuildMessage): void => {
        if (message.aux && !hasAux) return
        if (isQuiet) kept.push(message)
        else send(message)
      }
      try {
        const id = await m.builder.build(wanted, { onMessage, signal })
        if (isQuiet) send({ stream: `${id}\n` })
      } catch (caught) {
        kept.forEach(send)
        throw caught
      }
    })
  })

  app.post('/build/cancel', async (request) => {
    const id = text(request.query as Query, 'id')
    if (id === '') throw invalid('noBuild', 'build ID not provided: name it with ?id=')
    m.builder.cancel(id)
    m.buildkit.cancel(id)
    return ''
  })

  // The cache of the classic builder consists of images, which `image prune` removes.
  app.post('/build/prune', async (request) => {
    const q = request.query as Query
    const filters = Object.fromEntries(Filters.parse(q, PRUNE_FILTERS).entries())
    const age = [...(filters.until ?? []), ...(filters['unused-for'] ?? [])].at(-1)
    const removed = await m.buildkit.prune({
      filters: Object.fromEntries(Object.entries(filters).filter(([key]) => key !== 'until' && key !== 'unused-for')),
      all: bool(q, 'all'),
      keepMs: age === undefined ? 0 : ageOf(age),
      keepBytes: bytesOf(q, 'reserved-space') || bytesOf(q, 'keep-storage'),
      maxUsedBytes: bytesOf(q, 'max-used-space'),
      minFreeBytes: bytesOf(q, 'min-free-space'),
    })
    const reclaimed = removed.reduce((sum, r) => sum + (r.isShared ? 0 : r.sizeBytes), 0)
    m.engine.events.publish(pruneEvent('builder', reclaimed))
    return { CachesDeleted: removed.length > 0 ? removed.map((r) => r.id) : null, SpaceReclaimed: reclaimed }
  })
}

function bytesOf(q: Query, name: string): number {
  const bytes = int(q, name, 0)
  if (bytes < 0) throw invalid('badParameter', `parameter ${name}: ${bytes} is negative; give a number of bytes`)
  return bytes
}

function ageOf(text: string): number {
  const ns = parseNonNegativeDuration(text)
  if (ns === null) throw invalid('badFilter', `invalid filter 'until=${text}': use a duration such as 24h`)
  return ns / 1e6
}

function buildRequest(request: FastifyRequest, isExperimental: boolean): BuildRequest {
  const q = request.query as Query
  const version = text(q, 'version')
  if (version !== '' && version !== '1')
    throw invalid('badParameter', `invalid version ${JSON.stringify(version)}; use 1 or 2`)
  if (list(q, 'securityopt').length > 0)
    throw invalid('securityOpt', 'The daemon on this platform does not support setting security options on build')
  if (!['', '[]', 'null'].includes(text(q, 'outputs')))
    throw invalid(
      'badParameter',
      'parameter outputs needs BuildKit (version=2): the classic builder only creates an image',
    )
  const isolation = text(q, 'isolation')
  if (!['', 'default'].includes(isolation.toLowerCase()))
    throw invalid('badParameter', `Unsupported isolation: ${JSON.stringify(isolation)}`)
  const squash = bool(q, 'squash')
  if (squash && !isExperimental) throw invalid('experimental', 'squash is only supported with experimental mode')
  const forceRemove = bool(q, 'forcerm')
  const userAgent = clientAgent(request).userAgent ?? null
  const platform = atLeast(request.apiVersion, '1.32') ? (parsePlatform(text(q, 'platform')) ?? null) : null
  return {
    remote: text(q, 'remote'),
    body: request.raw.readableEnded ? Readable.from([]) : bodyOf(request),
    dockerfile: text(q, 'dockerfile'),
    target: text(q, 'target'),
    tags: list(q, 't'),
    labels: stringMap(q, 'labels', 'labels') as Record<string, string>,
    buildArgs: stringMap(q, 'buildargs', 'build args'),
    cacheFrom: stringList(q, 'cachefrom'),
    noCache: bool(q, 'nocache'),
    pull: bool(q, 'pull'),
    remove: forceRemove || text(q, 'rm') === '' || bool(q, 'rm'),
    forceRemove,
    squash,
    platform,
    host: hostConfig(q),
    auths: registryAuths(request),
    userAgent,
    buildId: text(q, 'buildid'),
  }
}

/** The settings for the containers of a build. Sizes are in bytes. */
function hostConfig(q: Query): HostConfig {
  return {
    Memory: int64(q, 'memory'),
    MemorySwap: int64(q, 'memswap'),
    CpuShares: int64(q, 'cpushares'),
    CpuPeriod: int64(q, 'cpuperiod'),
    CpuQuota: int64(q, 'cpuquota'),
    CpusetCpus: text(q, 'cpusetcpus'),
    CpusetMems: text(q, 'cpusetmems'),
    CgroupParent: text(q, 'cgroupparent'),
    NetworkMode: text(q, 'networkmode'),
    ExtraHosts: list(q, 'extrahosts'),
    ShmSize: int64(q, 'shmsize'),
    Ulimits: ulimitList(q),
  }
}

/** Reads X-Registry-Config, the credentials by registry. If they cannot be read, there are none, as with dockerd. */
function registryAuths(request: FastifyRequest): Record<string, RegistryAuth> {
  const header = request.headers['x-registry-config']
  if (typeof header !== 'string') return {}
  try {
    const auths: unknown = parseClientJson(Buffer.from(header, 'base64url').toString('utf8'))
    return auths !== null && typeof auths === 'object' ? (auths as Record<string, RegistryAuth>) : {}
  } catch {
    return {}
  }
}
