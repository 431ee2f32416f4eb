import type { FastifyInstance } from 'fastify'
import { STACK_LABEL } from '../../common/index.js'
import type { ContainerConfig, CreateContainerBody } from '../../engine/index.js'
import { linkNames } from '../../engine/index.js'
import { nameWithTag } from '../../runtime/index.js'
import { reportObjects } from '../audit/report.js'
import { NotJson, object } from '../body.js'
import { CONTAINER_FILTERS, checkContainerFilters, matchesContainer } from '../container-filters.js'
import { summariesWithSize, summary } from '../container-summaries.js'
import type { ApiModules } from '../contract.js'
import { containerInspect, withNewerFields } from '../convert/container.js'
import { CONTAINER_BODY, CREATE_BODY, IGNORED_INTEGERS } from '../convert/container-shape.js'
import { createBodyOf, createWarnings } from '../convert/legacy-requests.js'
import { legacyInspect } from '../convert/legacy-responses.js'
import { pruneEvent, pruneUntil, Removals } from '../prune.js'
import { bool, Filters, int, list, type Query, text } from '../query.js'
import { atLeast } from '../streams.js'
import { ensureNetworks, networksOf } from '../swarm-networks.js'
import { isWaitingTask } from '../task-containers.js'
import { registerArchive } from './container-archive.js'
import { registerContainerLifecycle } from './container-lifecycle.js'
import { registerContainerStreams } from './container-streams.js'
import { refuseSecondCopy } from './deployed-project.js'

type Params = { id: string }

/** The calls about containers, except for exec. */
export function registerContainers(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine

  app.get('/containers/json', async (request) => {
    const q = request.query as Query
    const filters = Filters.parse(q, CONTAINER_FILTERS)
    checkContainerFilters(m, filters)
    const limit = int(q, 'limit', null)
    const all = bool(q, 'all') || (limit !== null && limit > 0) || filters.has('status') || filters.has('exited')
    let found = containers
      .list()
      .filter(
        (c) =>
          (all || c.state.status === 'running' || c.state.status === 'paused' || c.state.status === 'restarting') &&
          matchesContainer(m, filters, c),
      )
      .sort((a, b) => b.createdMs - a.createdMs)
    if (limit !== null && limit > 0) found = found.slice(0, limit)
    const summaries = bool(q, 'size') ? await summariesWithSize(m, found) : found.map((c) => summary(m, c))
    const byId = new Map(found.map((c) => [c.id, c]))
    const shown = summaries.map((s) => withNewerFields(s, byId.get(s.Id)!, request.apiVersion))
    const others = linkNames(containers.list())
    return others.size === 0
      ? shown
      : shown.map((c) => ({ ...c, Names: [...c.Names, ...(others.get(c.Id) ?? [])].sort() }))
  })

  app.post('/containers/create', async (request, reply) => {
    const q = request.query as Query
    const given = object<CreateContainerBody>(request.body, CREATE_BODY, 'container')
    object(given, { HostConfig: IGNORED_INTEGERS }, 'container')
    const body = createBodyOf(given, request.apiVersion)
    await refuseSecondCopy(m, 'container', body.Labels)
    await ensureNetworks(m, networksOf(body))
    const made = await containers.create(body, {
      name: text(q, 'name'),
      platform: text(q, 'platform') || undefined,
      hasWritableSubmounts: !atLeast(request.apiVersion, '1.44'),
    })
    reply.code(201)
    return { Id: made.id, Warnings: [...made.warnings, ...createWarnings(given, request.apiVersion)] }
  })

  app.get<{ Params: Params }>('/containers/:id/json', async (request) => {
    const withSize = bool(request.query as Query, 'size')
    const c = containers.get(request.params.id)
    const shown = legacyInspect(containerInspect(c, request.apiVersion), c, request.apiVersion)
    if (!withSize) return shown
    const size = await containers.size(c.id)
    return { ...shown, SizeRw: size.rw, SizeRootFs: size.rootFs }
  })

  app.get<{ Params: Params }>('/containers/:id/top', async (request) => {
    const top = await containers.top(request.params.id, text(request.query as Query, 'ps_args') || '-ef')
    return { Titles: top.titles, Processes: top.processes }
  })

  app.get<{ Params: Params }>('/containers/:id/changes', async (request) => {
    const changes = await containers.changes(request.params.id)
    return changes.map((c) => ({ Path: c.path, Kind: c.kind }))
  })

  app.get<{ Params: Params }>('/containers/:id/export', async (request, reply) => {
    const tar = await containers.export(request.params.id)
    reply.type('application/octet-stream')
    return reply.send(tar)
  })

  // "parent/alias" names a link.
  app.delete<{ Params: { '*': string } }>('/containers/*', async (request, reply) => {
    const q = request.query as Query
    await containers.remove(request.params['*'], {
      force: bool(q, 'force'),
      volumes: bool(q, 'v'),
      link: bool(q, 'link'),
    })
    return reply.code(204).send()
  })

  app.post('/containers/prune', async (request) => {
    const filters = Filters.parse(request.query as Query, ['until', 'label', 'label!'])
    const until = pruneUntil(filters, m.clock.now())
    const removals = new Removals()
    let reclaimed = 0
    for (const c of containers.list()) {
      if (!['created', 'exited', 'dead'].includes(c.state.status) || c.createdMs > until) continue
      if (isWaitingTask(c) || m.isStoppedForBackup?.(c.id)) continue
      if (!filters.labels('label', c.config.Labels) || !filters.notLabels('label!', c.config.Labels)) continue
      const rw = await removals.attempt(c.id, () =>
        containers.size(c.id).then(async (size) => {
          await containers.remove(c.id, { force: false, volumes: false, link: false })
          return size.rw
        }),
      )
      if (rw === null) continue
      reportObjects(request, [{ name: c.name, stack: c.config.Labels?.[STACK_LABEL] ?? '' }])
      reclaimed += rw
    }
    m.engine.events.publish(pruneEvent('container', reclaimed))
    removals.throwIfFailed()
    return { ContainersDeleted: removals.removed.length > 0 ? removals.removed : null, SpaceReclaimed: reclaimed }
  })

  registerContainerLifecycle(app, m)
  registerContainerStreams(app, m)
  registerArchive(app, m)

  app.post('/commit', async (request, reply) => {
    const q = request.query as Query
    const repo = text(q, 'repo')
    const id = await containers.commit(text(q, 'container'), {
      reference: repo ? nameWithTag(repo, text(q, 'tag')) : undefined,
      comment: text(q, 'comment') || undefined,
      author: text(q, 'author') || undefined,
      changes: list(q, 'changes')
        .flatMap((c) => c.split('\n'))
        .filter((c) => c.trim() !== ''),
      pause: bool(q, 'pause', true),
      config:
        request.body && !(request.body instanceof NotJson)
          ? object<ContainerConfig>(request.body, CONTAINER_BODY, 'commit')
          : undefined,
    })
    reply.code(201)
    return { Id: id }
  })
}
