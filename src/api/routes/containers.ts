import type { Duplex } from 'node:stream'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { invalid, isKind, notFound, ShoalError, unimplemented } from '../../common/index.js'
import type { Attachment, ContainerConfig, ContainerView, CreateContainerBody, HostConfig } from '../../engine/index.js'
import { linkNames } from '../../engine/index.js'
import { nameWithTag } from '../../runtime/index.js'
import { NotJson, object } from '../body.js'
import { CONTAINER_FILTERS, checkContainerFilters, matchesContainer } from '../container-filters.js'
import { summariesWithSize, summary } from '../container-summaries.js'
import type { ApiModules } from '../contract.js'
import { containerInspect } from '../convert/container.js'
import { CONTAINER_BODY, CREATE_BODY, HOST_CONFIG, START_BODY } from '../convert/container-shape.js'
import { createBodyOf } from '../convert/legacy-requests.js'
import { legacyInspect, legacyStats } from '../convert/legacy-responses.js'
import { statsJson } from '../convert/stats.js'
import { errorBody, httpStatus } from '../errors.js'
import { decorated, logQuery } from '../log-lines.js'
import { pruneEvent, pruneUntil, unlessGoneOrInUse } from '../prune.js'
import { bool, Filters, int, list, type Query, terminalSize, text } from '../query.js'
import {
  acceptWebSocket,
  atLeast,
  bodyOf,
  clientGone,
  frame,
  hijack,
  pump,
  startStream,
  streamType,
  WriteCoalescer,
  writeChunk,
} from '../streams.js'
import { ensureNetworks, networksOf, withNetworks } from '../swarm-networks.js'
import { refuseTaskContainer } from '../task-containers.js'

type Params = { id: string }
type StartBody = HostConfig & { HostConfig?: HostConfig }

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
    const shown = bool(q, 'size') ? await summariesWithSize(m, found) : found.map((c) => summary(m, c))
    const others = linkNames(containers.list())
    return others.size === 0
      ? shown
      : shown.map((c) => ({ ...c, Names: [...c.Names, ...(others.get(c.Id) ?? [])].sort() }))
  })

  app.post('/containers/create', async (request, reply) => {
    const q = request.query as Query
    const body = createBodyOf(object<CreateContainerBody>(request.body, CREATE_BODY, 'container'), request.apiVersion)
    await ensureNetworks(m, networksOf(body))
    const made = await containers.create(body, { name: text(q, 'name'), platform: text(q, 'platform') || undefined })
    reply.code(201)
    return { Id: made.id, Warnings: made.warnings }
  })

  app.get<{ Params: Params }>('/containers/:id/json', async (request) => {
    const c = containers.get(request.params.id)
    const shown = legacyInspect(containerInspect(c, request.apiVersion), c, request.apiVersion)
    if (!bool(request.query as Query, 'size')) return shown
    const size = await containers.size(c.id)
    return { ...shown, SizeRw: size.rw, SizeRootFs: size.rootFs }
  })

  app.get<{ Params: Params }>('/containers/:id/top', async (request) => {
    const top = await containers.top(request.params.id, text(request.query as Query, 'ps_args') || '-ef')
    return { Titles: top.titles, Processes: top.processes }
  })

  app.get<{ Params: Params }>('/containers/:id/logs', async (request, reply) => {
    const q = request.query as Query
    const query = logQuery(q, m.clock.now())
    const c = containers.get(request.params.id)
    const entries = containers.logs(c.id, query, clientGone(request))
    const tty = c.config.Tty === true
    const decorate = { timestamps: bool(q, 'timestamps'), details: bool(q, 'details') }
    const iterator = entries[Symbol.asyncIterator]()
    // The first line is read before the status is sent, so that an unreadable log gives an error and not an empty
    // answer with status 200.
    let next = query.follow ? null : await iterator.next()
    const out = new WriteCoalescer(startStream(request, reply, streamType(request.apiVersion, tty)))
    for (;;) {
      next ??= await iterator.next()
      if (next.done) break
      const e = next.value
      next = null
      const data = decorated(e, decorate)
      if (!(await out.write(tty ? data : frame({ stream: e.stream, data })))) break
    }
    await iterator.return?.()
    out.end()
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

  app.get<{ Params: Params }>('/containers/:id/stats', async (request, reply) => {
    const q = request.query as Query
    const stream = bool(q, 'stream', true)
    const id = containers.get(request.params.id).id
    const shown = (...args: Parameters<typeof statsJson>) => legacyStats(statsJson(...args), request.apiVersion)
    const sample = async () => (containers.get(id).state.pid > 0 ? await containers.stats(id) : null)
    if (!stream) {
      let before = null
      if (!bool(q, 'one-shot')) {
        before = await sample()
        if (before) await m.clock.sleep(1000)
      }
      return shown(containers.get(id), await sample(), before)
    }
    const gone = clientGone(request)
    const out = startStream(request, reply, 'application/json')
    let before = null
    while (!gone.aborted) {
      let c: ContainerView
      try {
        c = containers.get(id)
      } catch {
        break // the container was removed meanwhile, and the stream just ends
      }
      const now = await sample()
      if (!(await writeChunk(out, `${JSON.stringify(shown(c, now, before))}\n`))) break
      before = now
      await m.clock.sleep(1000, gone).catch(() => {})
    }
    out.end()
    return reply
  })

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
    const { warnings } = await containers.update(request.params.id, body)
    return { Warnings: warnings.length > 0 ? warnings : null }
  })

  const attach = (request: FastifyRequest<{ Params: Params }>): Promise<Attachment> => {
    const q = request.query as Query
    return containers.attach(request.params.id, {
      stdin: bool(q, 'stdin'),
      stdout: bool(q, 'stdout'),
      stderr: bool(q, 'stderr'),
      logs: bool(q, 'logs'),
      stream: bool(q, 'stream'),
      detachKeys: text(q, 'detachKeys'),
    })
  }
  app.post<{ Params: Params }>('/containers/:id/attach', async (request, reply) => {
    let attachment: Attachment
    try {
      attachment = await attach(request)
    } catch (e) {
      // The error has the form of the stream, as with dockerd, although the connection was not upgraded.
      return reply
        .code(httpStatus(e))
        .header('connection', 'close')
        .type('application/vnd.docker.raw-stream')
        .send(Buffer.from(`${errorBody(e).message}\r\n`))
    }
    await pump(m, hijack(request, reply, streamType(request.apiVersion, attachment.tty)), attachment)
  })
  // The same by a websocket, where output and errors are never separated.
  app.get<{ Params: Params }>('/containers/:id/attach/ws', async (request, reply) => {
    const attachment = await attach(request)
    let socket: Duplex
    try {
      socket = acceptWebSocket(request, reply)
    } catch (e) {
      attachment.close()
      throw e
    }
    await pump(m, socket, attachment, false)
  })

  app.post<{ Params: Params }>('/containers/:id/wait', async (request, reply) => {
    const condition = text(request.query as Query, 'condition') || 'not-running'
    if (condition !== 'not-running' && condition !== 'next-exit' && condition !== 'removed')
      throw invalid('badCondition', `invalid condition: "${condition}"`)
    const id = containers.get(request.params.id).id
    const waiting = containers.wait(id, condition, clientGone(request))
    const out = startStream(request, reply, 'application/json')
    try {
      // The start itself reports why it failed. If the error were here too, clients would print it twice.
      const { exitCode } = await waiting
      out.end(`${JSON.stringify({ StatusCode: exitCode })}\n`)
    } catch (e) {
      out.end(
        isKind(e, 'cancelled')
          ? ''
          : `${JSON.stringify({ StatusCode: -1, Error: { Message: (e as Error).message } })}\n`,
      )
    }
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
    const deleted: string[] = []
    let reclaimed = 0
    for (const c of containers.list()) {
      if (!['created', 'exited', 'dead'].includes(c.state.status) || c.createdMs > until) continue
      if (!filters.labels('label', c.config.Labels) || !filters.notLabels('label!', c.config.Labels)) continue
      const rw = await unlessGoneOrInUse(
        containers.size(c.id).then(async (size) => {
          await containers.remove(c.id, { force: false, volumes: false, link: false })
          return size.rw
        }),
      )
      if (rw === null) continue
      deleted.push(c.id)
      reclaimed += rw
    }
    m.engine.events.publish(pruneEvent('container', reclaimed))
    return { ContainersDeleted: deleted.length > 0 ? deleted : null, SpaceReclaimed: reclaimed }
  })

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

function registerArchive(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine
  const stat = (reply: FastifyReply, s: object): void => {
    reply.header('X-Docker-Container-Path-Stat', Buffer.from(JSON.stringify(s)).toString('base64'))
  }
  /** Names the container in an error about a missing file as the client did. */
  const inContainer = async <T>(id: string, work: Promise<T>): Promise<T> => {
    try {
      return await work
    } catch (e) {
      if (!(e instanceof ShoalError) || e.code !== 'noSuchPath') throw e
      throw notFound(e.code, `Could not find the file ${e.fields.path} in container ${id}`, e.fields, { cause: e })
    }
  }
  const path = (q: Query): string => {
    const p = text(q, 'path')
    if (p === '') throw invalid('pathMissing', 'missing path: name the file with ?path=')
    if (p.includes('\0')) throw invalid('badPath', 'path: a path cannot have a NUL byte in it')
    return p
  }
  app.head<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const { id } = request.params
    stat(reply, await inContainer(id, containers.statPath(id, path(request.query as Query))))
    return reply.code(200).send()
  })
  app.get<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const { id } = request.params
    const { stat: s, tar } = await inContainer(id, containers.getArchive(id, path(request.query as Query)))
    stat(reply, s)
    reply.type('application/x-tar')
    return reply.send(tar)
  })
  app.put<{ Params: Params }>('/containers/:id/archive', async (request, reply) => {
    const q = request.query as Query
    const { id } = request.params
    const put = containers.putArchive(id, path(q), bodyOf(request), {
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
