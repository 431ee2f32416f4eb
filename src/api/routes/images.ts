import type { FastifyInstance, FastifyRequest } from 'fastify'
import { invalid, ShoalError, unimplemented } from '../../common/index.js'
import {
  type Digest,
  download,
  type Image,
  nameWithTag,
  type ProgressMessage,
  parsePlatform,
} from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { imageHistory, imageInspect, imageSummary } from '../convert/image.js'
import { loadStackImages } from '../load-stack-images.js'
import { progress } from '../progress.js'
import { pruneEvent, pruneUntil, Removals } from '../prune.js'
import { bool, Filters, int, list, type Query, text } from '../query.js'
import { registryAuth } from '../registry-auth.js'
import { atLeast, bodyOf, clientGone } from '../streams.js'

/** How many results a search has: docker's default, and the most that it permits. */
const SEARCH_LIMIT = 25
const SEARCH_LIMIT_MAX = 100

/** The calls about images. */
export function registerImages(app: FastifyInstance, m: ApiModules): void {
  const inUse = (id: Digest): { container: string; running: boolean } | null => containers.userOfImage(id)
  const { images, containers } = m.engine

  app.get('/images/json', async (request) => {
    const q = request.query as Query
    const f = Filters.parse(q, ['before', 'dangling', 'label', 'reference', 'since', 'until'])
    if (request.hasVersionInPath && atLeast(request.apiVersion, '1.54') && bool(q, 'identity') && !bool(q, 'manifests'))
      throw invalid('badParameter', 'conflicting options: identity requires manifests=1')
    const all = await images.list()
    const before = f.has('before') ? (await images.get(f.values('before')[0]!)).createdMs : Number.POSITIVE_INFINITY
    const since = f.has('since') ? (await images.get(f.values('since')[0]!)).createdMs : Number.NEGATIVE_INFINITY
    const until = pruneUntil(f, m.clock.now())
    const shared = bool(q, 'shared-size') ? await images.usage() : null
    const used = containers.list()
    const shown = bool(q, 'all') && !f.bool('dangling', false) ? all : withoutIntermediate(all)
    return shown
      .filter(
        (i) =>
          i.createdMs < before &&
          i.createdMs > since &&
          i.createdMs <= until &&
          f.labels('label', i.config.config?.Labels),
      )
      .filter((i) => !f.has('dangling') || f.bool('dangling', false) === (i.repoTags.length === 0))
      .map((i) => narrowed(i, f))
      .filter((i): i is Image => i !== null)
      .sort((a, b) => b.createdMs - a.createdMs)
      .map((i) => ({
        ...imageSummary(i, request.apiVersion),
        ...(shared ? { SharedSize: shared.sharedBytes.get(i.id) ?? 0 } : {}),
        ...(shared || atLeast(request.apiVersion, '1.51')
          ? { Containers: used.filter((c) => c.image === i.id).length }
          : {}),
      }))
  })

  app.post('/images/create', async (request, reply) => {
    const q = request.query as Query
    const from = text(q, 'fromImage')
    const src = text(q, 'fromSrc')
    const tag = text(q, 'tag')
    const platform = parsePlatform(text(q, 'platform')) ?? undefined
    if (from !== '') {
      const reference = nameWithTag(from, tag)
      return progress(request, reply, (onProgress, signal) =>
        images.pull(reference, {
          platform,
          auth: registryAuth(request),
          allTags: tag === '' && !/[:@][^/]*$/.test(from),
          onProgress,
          signal,
        }),
      )
    }
    if (src === '') throw invalid('noSource', 'name an image with fromImage, or a source with fromSrc')
    const tar = src === '-' ? bodyOf(request) : await download(src, clientGone(request))
    const repo = text(q, 'repo')
    const reference = repo ? nameWithTag(repo, tag) : undefined
    return progress(request, reply, async (onProgress) => {
      const image = await images.import(tar, {
        reference,
        message: text(q, 'message') || undefined,
        changes: list(q, 'changes')
          .flatMap((c) => c.split('\n'))
          .filter((c) => c.trim() !== ''),
        platform,
      })
      onProgress({ status: image.id })
    })
  })

  app.post('/images/load', async (request, reply) => {
    const platform = platformOf(request)
    return progress(
      request,
      reply,
      async (send, signal) => {
        const { scope } = request
        const onProgress = bool(request.query as Query, 'quiet') ? keepStreams(send) : send
        if (scope) await loadStackImages(m, request, { scope, onProgress, signal })
        else await images.load(bodyOf(request), { onProgress, platform })
      },
      { hasStatus: request.scope !== null },
    )
  })

  app.get('/images/get', async (request, reply) => {
    const names = list(request.query as Query, 'names').flatMap((n) => n.split(','))
    if (names.length === 0) throw invalid('noNames', 'name the images to save with ?names=')
    reply.type('application/x-tar')
    return reply.send(await images.save(names, platformOf(request)))
  })

  app.get('/images/search', async (request) => {
    const q = request.query as Query
    const limit = int(q, 'limit', SEARCH_LIMIT) || SEARCH_LIMIT
    if (limit < 0 || limit > SEARCH_LIMIT_MAX)
      throw invalid('badParameter', `Limit ${limit} is outside the range of [1, ${SEARCH_LIMIT_MAX}]`)
    const filters = Filters.parse(q, ['is-automated', 'is-official', 'stars'])
    const stars = filters.values('stars').map(Number)
    if (stars.some((n) => !Number.isInteger(n)))
      throw invalid('badFilter', `invalid filter 'stars=${filters.values('stars')[0]}'`)
    const official = filters.has('is-official') ? filters.bool('is-official', false) : null
    const automated = filters.bool('is-automated', false)
    const found = await images.search(text(q, 'term'), { limit, auth: registryAuth(request) })
    return found
      .filter((r) => stars.every((n) => r.stars >= n))
      .filter((r) => official === null || r.isOfficial === official)
      .filter(() => !automated)
      .map((r) => ({
        name: r.name,
        description: r.description,
        star_count: r.stars,
        is_official: r.isOfficial,
        is_automated: false,
      }))
  })

  app.post('/images/prune', async (request) => {
    const f = Filters.parse(request.query as Query, ['dangling', 'until', 'label', 'label!'])
    const onlyDangling = f.bool('dangling', true)
    const until = pruneUntil(f, m.clock.now())
    const kept = await m.serviceImages?.()
    const userOf: typeof inUse = (id) =>
      inUse(id) ?? (kept?.has(id) ? { container: 'a service', running: false } : null)
    const deleted: object[] = []
    const removals = new Removals()
    const before = (await images.usage()).layersBytes
    for (const i of withoutIntermediate(await images.list())) {
      if (userOf(i.id) !== null || (onlyDangling && i.repoTags.length > 0) || i.createdMs > until) continue
      if (!f.labels('label', i.config.config?.Labels) || !f.notLabels('label!', i.config.config?.Labels)) continue
      const refs = i.repoTags.length > 0 ? i.repoTags : [i.id]
      for (const r of refs)
        deleted.push(
          ...((await removals.attempt(r, () => images.remove(r, { force: false, prune: true, inUse: userOf }))) ?? []),
        )
    }
    // Layers that other images use stay, and free no space.
    const reclaimed = deleted.length > 0 ? Math.max(0, before - (await images.usage()).layersBytes) : 0
    m.engine.events.publish(pruneEvent('image', reclaimed))
    removals.throwIfFailed()
    return { ImagesDeleted: deleted.length > 0 ? deleted : null, SpaceReclaimed: reclaimed }
  })

  // Names contain slashes, so there is one wildcard route for each method. The last word of the path distinguishes the
  // calls.
  app.get<{ Params: { '*': string } }>('/images/*', async (request, reply) => {
    const { name, verb } = split(request.params['*'], ['json', 'history', 'get', 'attestations'])
    const image = await images.get(name, verb === 'get' ? undefined : platformOf(request))
    if (verb === 'json') return imageInspect(image, request.apiVersion)
    if (verb === 'history') {
      const lineage = images.lineageOf(image.id).map((id) => images.get(id))
      return imageHistory(image, await Promise.all(lineage))
    }
    if (verb === 'get') {
      reply.type('application/x-tar')
      return reply.send(await images.save([name], platformOf(request)))
    }
    throw unimplemented(
      'attestations',
      'this engine does not list attestations: push the image, and read them with `docker buildx imagetools inspect`',
    )
  })

  app.post<{ Params: { '*': string } }>('/images/*', async (request, reply) => {
    const q = request.query as Query
    const { name, verb } = split(request.params['*'], ['push', 'tag'])
    if (verb === 'tag') {
      if (text(q, 'repo') === '') throw invalid('noRepo', 'name the new repository with ?repo=')
      await images.tag(name, nameWithTag(text(q, 'repo'), text(q, 'tag')))
      return reply.code(201).send()
    }
    const reference = nameWithTag(name, text(q, 'tag'))
    const platform = platformOf(request)
    return progress(request, reply, (onProgress, signal) =>
      images.push(reference, { auth: registryAuth(request), onProgress, signal, platform }),
    )
  })

  app.delete<{ Params: { '*': string } }>('/images/*', async (request) => {
    const q = request.query as Query
    const name = request.params['*']
    if (name.trim() === '') throw invalid('noImage', 'image name cannot be blank')
    const platforms = list(q, 'platforms').flatMap((p) => parsePlatform(p) ?? [])
    return images.remove(name, {
      force: bool(q, 'force'),
      prune: !bool(q, 'noprune'),
      inUse,
      ...(platforms.length > 0 ? { platforms } : {}),
    })
  })
}

function platformOf(request: FastifyRequest): ReturnType<typeof parsePlatform> {
  const [platform = '', ...others] = new Set(list(request.query as Query, 'platform'))
  if (others.length > 0)
    throw invalid(
      'badParameter',
      'multiple platform parameters are not supported: give one platform, or none for all that the image has',
    )
  return parsePlatform(platform)
}

/** Leaves out intermediate images: untagged images that are parents of others. */
export function withoutIntermediate(all: readonly Image[]): readonly Image[] {
  const parents = new Set(all.map((i) => i.parent))
  return all.filter((i) => i.repoTags.length + i.repoDigests.length > 0 || !parents.has(i.id))
}

/** The image with only those names that match the filter `reference`; null if none does. */
function narrowed(i: Image, f: Filters): Image | null {
  if (!f.has('reference')) return i
  const fits = (name: string): boolean => f.values('reference').some((p) => referenceMatches(p, name))
  const repoTags = i.repoTags.filter(fits)
  const repoDigests = i.repoDigests.filter(fits)
  return repoTags.length + repoDigests.length > 0 ? { ...i, repoTags, repoDigests } : null
}

/**
 * Whether the name matches a shell pattern for "repo" or "repo:tag". As in Go's path.Match, wildcards do not match
 * slashes.
 */
function referenceMatches(pattern: string, name: string): boolean {
  const re = new RegExp(
    `^${pattern
      .replace(/[.+^${}()|\\]/g, '\\$&')
      .replace(/\*/g, '[^/]*')
      .replace(/\?/g, '[^/]')}$`,
  )
  const repo = name.replace(/@.*$/, '').replace(/:[^:/]*$/, '')
  return re.test(name) || re.test(repo)
}

/** Splits a path into the name, which may contain slashes, and the last word, which says what to do with the image. */
export function split(path: string, verbs: readonly string[]): { name: string; verb: string } {
  const i = path.lastIndexOf('/')
  const verb = path.slice(i + 1)
  if (i <= 0 || !verbs.includes(verb)) throw new ShoalError('notFound', 'noSuchPage', 'page not found')
  return { name: path.slice(0, i), verb }
}

const keepStreams =
  (onProgress: (p: ProgressMessage) => void) =>
  (p: ProgressMessage): void => {
    if (p.stream) onProgress(p)
  }
