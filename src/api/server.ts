import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { Socket } from 'node:net'
import type { Duplex, Readable } from 'node:stream'
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { Caller } from '#proto'
import { invalid, ShoalError, stringifyJson } from '../common/index.js'
import { Connections, guardAccess, UserListener } from './access/index.js'
import { withAdminNote } from './access/remedies.js'
import { registerAudit } from './audit/hook.js'
import { guardRoutes } from './authorization.js'
import { NotJson } from './body.js'
import { parseClientJson } from './client-json.js'
import { guardContainerEntry } from './container-entry.js'
import { API_VERSION, type ApiModules, MIN_API_VERSION } from './contract.js'
import { rejectCrossOrigin } from './cross-origin.js'
import { errorBody, explainDiskFull, httpStatus } from './errors.js'
import { goJsonError } from './json-error.js'
import { registerTaskProxy } from './node-proxy/task-proxy.js'
import { TunnelServer } from './node-proxy/tunnel-server.js'
import { rejectPlaintextRequests } from './plaintext-on-tls.js'
import { registerAlerts } from './routes/alerts.js'
import { registerAuditLog } from './routes/audit.js'
import { registerBackups } from './routes/backups.js'
import { registerBuild } from './routes/build.js'
import { registerBuildKit } from './routes/buildkit.js'
import { registerChanges } from './routes/changes.js'
import { registerChecklist } from './routes/checklist.js'
import { registerClusterStats } from './routes/cluster-stats.js'
import { registerClusterVolumes } from './routes/cluster-volumes.js'
import { registerComposeState } from './routes/compose-state.js'
import { registerComposeTakeover } from './routes/compose-takeover.js'
import { registerConfigs } from './routes/configs.js'
import { registerContainerSave } from './routes/container-save.js'
import { registerContainers } from './routes/containers.js'
import { registerDeployedProject } from './routes/deployed-project.js'
import { registerDistribution } from './routes/distribution.js'
import { registerDomainCheck } from './routes/domain-check.js'
import { registerEvents } from './routes/events.js'
import { registerExec } from './routes/exec.js'
import { registerForecast } from './routes/forecast.js'
import { registerGateway } from './routes/gateway.js'
import { registerImagePreload } from './routes/image-preload.js'
import { registerImages } from './routes/images.js'
import { registerLogSearch } from './routes/log-search.js'
import { registerMaintenance } from './routes/maintenance.js'
import { registerMigrate } from './routes/migrate.js'
import { registerNetworks } from './routes/networks.js'
import { registerNodeHostPaths } from './routes/node-host-paths.js'
import { registerNodeOperations } from './routes/node-operations.js'
import { registerNodeVolumeSources } from './routes/node-volume-sources.js'
import { registerNodes } from './routes/nodes.js'
import { registerOperations } from './routes/operations.js'
import { registerPackages } from './routes/packages.js'
import { registerPlugins } from './routes/plugins.js'
import { registerProjectFiles } from './routes/project-files.js'
import { registerQuotas } from './routes/quotas.js'
import { registerRaftStatus } from './routes/raft-status.js'
import { registerRebalance } from './routes/rebalance.js'
import { registerRegistries } from './routes/registries.js'
import { registerRestorePoints } from './routes/restore-points.js'
import { registerRunningBuilds } from './routes/running-builds.js'
import { registerSecretConfigVersions } from './routes/secret-config-versions.js'
import { registerSecrets } from './routes/secrets.js'
import { registerServiceForward } from './routes/service-forward.js'
import { registerServiceOperations } from './routes/service-operations.js'
import { registerServiceRun } from './routes/service-run.js'
import { registerServiceTrace } from './routes/service-trace.js'
import { registerServices } from './routes/services.js'
import { registerStackConnections } from './routes/stack-connections.js'
import { registerStackEnv } from './routes/stack-env.js'
import { registerStackPlanning } from './routes/stack-planning.js'
import { registerStackPolicy } from './routes/stack-policy.js'
import { registerStackVolumes } from './routes/stack-volumes.js'
import { registerStacks } from './routes/stacks.js'
import { registerStatus } from './routes/status.js'
import { registerSwarm } from './routes/swarm.js'
import { registerSystem } from './routes/system.js'
import { registerTasks } from './routes/tasks.js'
import { registerTimeline } from './routes/timeline.js'
import { registerUsage } from './routes/usage.js'
import { registerUsers } from './routes/users.js'
import { registerVolumeCopies } from './routes/volume-copies.js'
import { registerVolumeFiles } from './routes/volume-files.js'
import { registerVolumeSources } from './routes/volume-sources.js'
import { registerVolumes } from './routes/volumes.js'
import { RunningBuilds } from './running-builds.js'
import { atLeast, releaseRequest } from './streams.js'
import { unknownPath } from './unknown-path.js'
import { readUpgradeBody } from './upgrade-body.js'

declare module 'fastify' {
  interface FastifyRequest {
    /** The version in the path, or the newest. */
    apiVersion: string
    hasVersionInPath: boolean
    /**
     * The user who sends the request. It is null on the local socket and on the listeners of daemon.json, which have
     * all rights.
     */
    caller: Caller | null
  }
}

/** What the connection handler adds to a request for an upgrade. Node.js passes its body and the rest in `head`. */
interface UpgradedMessage extends IncomingMessage {
  upgradeBody?: Buffer
  isUpgraded?: boolean
}

const JSON_TYPE = 'application/json'
const MAX_JSON_BYTES = 16 * 1024 * 1024
/**
 * The maximum size of a request's headers, as in dockerd. For a build, the docker client sends all its registry logins
 * in one header.
 */
const MAX_HEADER_BYTES = 1024 * 1024
const VERSION_PREFIX = /^\/v(\d+\.\d+)(?=\/|$)/
/** A container that is named by a link, "parent/alias", before a verb. */
const LINK_NAME = /^(\/containers\/[^/?]+)\/([^/?]+)(?=\/(?!ws\b)[a-z]+(?:\?|$))/

/** The HTTP API: one table of routes, with any number of listeners (unix sockets, TCP, TLS) in front of it. */
export interface Api {
  listener(tls?: { readonly key: string; readonly cert: string; readonly ca: string | null }): Server
  /** A server for the discovery socket. */
  discoveryListener(): Server
  /** Starts the listener for users, and from then on keeps it as the cluster's settings say. */
  serveUsers(): void
  /** A call of the daemon itself, without a connection. @throws with the message of a refusal */
  post(path: string, query: Readonly<Record<string, string>>): Promise<unknown>
  /** Serves a manager's connection, as far as it concerns containers of this node's tasks. */
  serveTunnel(connection: Duplex): void
  close(): Promise<void>
}

/** Creates the API. The daemon opens its listeners. */
export async function createApi(modules: ApiModules): Promise<Api> {
  let handler: ((req: IncomingMessage, res: ServerResponse) => void) | null = null
  const app = Fastify({
    logger: false,
    bodyLimit: MAX_JSON_BYTES,
    exposeHeadRoutes: false,
    // Fastify would load its own compilers at each start.
    schemaController: { compilersFactory: { buildValidator: refuseSchema, buildSerializer: refuseSchema } },
    // The path cannot be parsed. Fastify's own answer would have another form.
    frameworkErrors: (error, request, reply) => {
      setCommonHeaders(modules, request as FastifyRequest, reply as FastifyReply)
      ;(reply as FastifyReply)
        .code(400)
        .type(JSON_TYPE)
        .send({ message: `malformed path ${request.url.slice(0, 200)}: ${error.message}` })
    },
    routerOptions: { maxParamLength: 4096, ignoreTrailingSlash: false },
    rewriteUrl: (req) => {
      const m = VERSION_PREFIX.exec(req.url ?? '/')
      const path = m ? req.url!.slice(m[0].length) || '/' : (req.url ?? '/')
      return path.replace(LINK_NAME, '$1%2F$2')
    },
    serverFactory: (h) => {
      handler = h as typeof handler
      return createServer()
    },
  })
  app.decorateRequest('apiVersion', API_VERSION)
  app.decorateRequest('hasVersionInPath', false)
  app.decorateRequest('caller', null)
  readBodies(app)
  app.setReplySerializer((payload) => stringifyJson(payload))
  app.addHook('onRequest', async (request, reply) => {
    setCommonHeaders(modules, request, reply)
    if (isBrowserReachable(request.raw.socket)) rejectCrossOrigin(request.headers, modules.facts.web)
    const m = VERSION_PREFIX.exec(request.originalUrl)
    if (m) {
      const v = m[1]!
      if (!atLeast(v, MIN_API_VERSION)) {
        request.apiVersion = v
        throw invalid(
          'versionTooOld',
          `client version ${v} is too old. Minimum supported API version is ${MIN_API_VERSION}, please upgrade your client to a newer version`,
        )
      }
      request.apiVersion = v
      request.hasVersionInPath = true
    }
  })
  // Clients compare types and short answers literally. Fastify adds a charset that JSON does not have, and leaves out
  // the newline at the end of dockerd's JSON.
  app.addHook('onSend', async (_request, reply, payload) => {
    if (reply.getHeader('content-type') === 'application/json; charset=utf-8') reply.header('content-type', JSON_TYPE)
    const isJson = reply.getHeader('content-type') === JSON_TYPE
    return isJson && typeof payload === 'string' && payload !== '' ? `${payload}\n` : payload
  })
  // Reads what is left of a body that was refused half-way. Otherwise nothing after it on the connection would be read.
  app.addHook('onResponse', async (request) => {
    if (!request.raw.readableEnded) request.raw.unpipe().resume()
  })
  app.addHook('onResponse', async (request) => releaseRequest(request))
  const connections = new Connections(modules)
  guardAccess(app, modules, connections)
  // After authentication: docker does not negotiate a version if its ping is refused, and would report only this error.
  app.addHook('onRequest', async ({ apiVersion }) => {
    if (!atLeast(API_VERSION, apiVersion))
      throw invalid(
        'versionTooNew',
        `client version ${apiVersion} is too new. Maximum supported API version is ${API_VERSION}`,
      )
  })
  const tunnelServer = new TunnelServer(modules)
  tunnelServer.guard(app)
  guardRoutes(app, modules.authorizers)
  registerAudit(app, modules, (request) => tunnelServer.has(request))
  guardContainerEntry(app, modules)
  registerTaskProxy(app, modules)
  app.decorate('explained', (caught: unknown) => explainDiskFull(caught, modules.facts.dataRoot))
  app.setErrorHandler((caught, request, reply) => {
    const error = app.explained(caught)
    const status = httpStatus(error)
    // If the client has gone away during its request, that is no failure of the daemon.
    if (status >= 500 && status !== 503 && !request.raw.destroyed)
      modules.logger.error('request failed', {
        method: request.method,
        path: pathOf(request),
        error: String((error as Error).stack ?? error),
      })
    else
      modules.logger.debug('request refused', {
        method: request.method,
        path: pathOf(request),
        status,
        message: (error as Error).message,
      })
    if (reply.raw.headersSent) {
      reply.raw.destroy()
      return
    }
    const { message } = errorBody(error)
    if (status === 304) reply.code(304).send()
    else sendError(request, reply, status === 499 ? 500 : status, request.scope ? withAdminNote(message) : message)
  })
  app.setNotFoundHandler((request, reply) => sendError(request, reply, 404, unknownPath(pathOf(request))))
  registerSystem(app, modules)
  registerEvents(app, modules)
  registerContainers(app, modules)
  registerExec(app, modules)
  registerImages(app, modules)
  registerDistribution(app, modules)
  registerProjectFiles(app, modules)
  registerStackPlanning(app, modules)
  const builds = new RunningBuilds(modules)
  registerBuild(app, modules, builds)
  registerBuildKit(app, modules, builds)
  registerRunningBuilds(app, modules, builds)
  registerNetworks(app, modules)
  registerVolumes(app, modules)
  if (modules.backups) registerBackups(app, modules, modules.backups)
  registerComposeState(app, modules)
  registerDeployedProject(app, modules)
  registerMigrate(app, modules)
  registerPlugins(app, modules)
  registerSwarm(app, modules)
  registerNodes(app, modules)
  registerSecrets(app, modules)
  registerConfigs(app, modules)
  registerServices(app, modules)
  registerTasks(app, modules)
  registerServiceOperations(app, modules)
  registerSecretConfigVersions(app, modules)
  registerNodeOperations(app, modules)
  registerRaftStatus(app, modules)
  registerClusterStats(app, modules)
  registerStatus(app, modules)
  registerChanges(app, modules)
  registerUsage(app, modules)
  registerTimeline(app, modules)
  registerLogSearch(app, modules)
  registerAlerts(app, modules)
  registerUsers(app, modules, connections)
  registerStacks(app, modules)
  registerStackPolicy(app, modules)
  registerQuotas(app, modules)
  registerStackEnv(app, modules)
  registerServiceForward(app, modules)
  registerServiceTrace(app, modules)
  registerContainerSave(app, modules)
  registerDomainCheck(app, modules)
  registerStackConnections(app, modules)
  registerServiceRun(app, modules)
  registerAuditLog(app, modules)
  registerOperations(app, modules)
  registerRebalance(app, modules)
  registerForecast(app, modules)
  registerChecklist(app, modules)
  registerMaintenance(app, modules)
  registerPackages(app, modules)
  registerStackVolumes(app, modules)
  registerClusterVolumes(app, modules)
  registerVolumeCopies(app, modules)
  registerVolumeFiles(app, modules)
  registerRestorePoints(app, modules)
  registerComposeTakeover(app, modules)
  registerNodeHostPaths(app, modules)
  registerNodeVolumeSources(app, modules)
  registerVolumeSources(app, modules)
  registerImagePreload(app, modules)
  registerRegistries(app, modules)
  registerGateway(app, modules)
  await app.ready()

  const servers = new Set<Server>()
  // Connections that were taken over do not belong to the server any more, and would keep it from closing.
  const sockets = new Set<Socket>()
  let inner: Server | null = null
  const userListener = new UserListener(modules, (tls) => {
    const server = api.listener(tls)
    connections.acceptUsers(server)
    return server
  })
  const api: Api = {
    serveUsers: () => userListener.start(),
    discoveryListener() {
      const server = api.listener()
      connections.acceptDiscovery(server)
      return server
    },
    serveTunnel(connection) {
      inner ??= api.listener()
      tunnelServer.admit(connection)
      inner.emit('connection', connection)
    },
    async post(path, query) {
      const { statusCode, body } = await app.inject({ method: 'POST', url: path, query })
      const answer: unknown = body === '' ? null : JSON.parse(body)
      if (statusCode >= 400)
        throw new ShoalError(
          'internal',
          'refused',
          (answer as { message?: string } | null)?.message ?? `status ${statusCode}`,
        )
      return answer
    },
    listener(tls) {
      const options = {
        requestTimeout: 0,
        headersTimeout: 60_000,
        keepAliveTimeout: 60_000,
        maxHeaderSize: MAX_HEADER_BYTES,
      }
      // A client without further input (`docker run` without -i) closes its half and continues to read. That has to
      // work under TLS too, where Node.js would otherwise close its own half.
      const server = tls
        ? (createTlsServer({
            ...options,
            allowHalfOpen: true,
            key: tls.key,
            cert: tls.cert,
            ...(tls.ca ? { ca: tls.ca, requestCert: true, rejectUnauthorized: true } : {}),
            minVersion: 'TLSv1.2',
          }) as unknown as Server)
        : createServer(options)
      if (tls) rejectPlaintextRequests(server)
      server.on('request', handler!)
      serveUpgrades(server, handler!)
      server.on('clientError', rejectMalformedRequest)
      server.on('connection', (socket: Socket) => {
        sockets.add(socket)
        socket.once('close', () => sockets.delete(socket))
      })
      servers.add(server)
      return server
    },
    async close() {
      userListener.stop()
      await Promise.all(
        [...servers].map(
          (s) =>
            new Promise<void>((resolve) => {
              s.close(() => resolve())
              s.closeAllConnections()
              for (const socket of sockets) socket.destroy()
            }),
        ),
      )
      await app.close()
    },
  }
  return api
}

/** Passes requests for an upgrade to the handler, like any other request. */
function serveUpgrades(server: Server, handler: (req: IncomingMessage, res: ServerResponse) => void): void {
  const lastResponses = new WeakMap<Socket, ServerResponse>()
  server.on('request', (req, res) => lastResponses.set(req.socket, res))
  const serve = async (req: UpgradedMessage, stream: Duplex, head: Buffer): Promise<void> => {
    const { socket } = req
    req.upgradeBody = await readUpgradeBody(req, { stream, head, bytesMax: MAX_JSON_BYTES })
    req.isUpgraded = true
    // A client can have read the previous response, or not wait for it, while that still owns the socket.
    const previous = lastResponses.get(socket)
    if (previous && !previous.closed) await once(previous, 'close')
    const res = new ServerResponse(req)
    res.shouldKeepAlive = false
    res.assignSocket(socket)
    res.once('finish', () => socket.end())
    handler(req, res)
  }
  server.on('upgrade', (req: UpgradedMessage, stream: Duplex, head: Buffer) => {
    // Node.js has removed its own listener. A client that goes away before its response must not end the daemon.
    stream.on('error', () => req.socket.destroy())
    serve(req, stream, head).catch(() => req.socket.destroy())
  })
}

/** Sends an error as JSON, or as plain text to clients before API 1.24. */
function sendError(request: FastifyRequest, reply: FastifyReply, status: number, message: string): void {
  reply.code(status)
  if (atLeast(request.apiVersion, '1.24')) reply.type(JSON_TYPE).send({ message })
  else reply.type('text/plain; charset=utf-8').send(`${message}\n`)
}

/**
 * The path without what follows "?": build arguments and addresses there may contain passwords, and more people read
 * the log.
 */
const pathOf = (request: FastifyRequest): string => request.originalUrl.split('?')[0]!

/** Whether web pages may reach the listener. Browsers open no unix sockets, and have no client certificate of ours. */
const isBrowserReachable = (socket: Socket & { readonly authorized?: boolean }): boolean =>
  socket.remoteAddress !== undefined && socket.authorized !== true

function setCommonHeaders(modules: ApiModules, request: FastifyRequest, reply: FastifyReply): void {
  reply.header('Api-Version', API_VERSION)
  reply.header('Docker-Experimental', String(modules.facts.experimental))
  reply.header('Ostype', 'linux')
  const { origins } = modules.facts.web
  if (origins.length > 0) {
    const origin = request.headers.origin ?? ''
    reply.header('Access-Control-Allow-Origin', origins.includes(origin.toLowerCase()) ? origin : origins[0])
    reply.header('Vary', 'Origin')
    reply.header(
      'Access-Control-Allow-Headers',
      'Origin, X-Requested-With, Content-Type, Accept, X-Registry-Auth, X-Registry-Config',
    )
    reply.header('Access-Control-Allow-Methods', 'HEAD, GET, POST, DELETE, PUT, OPTIONS')
  }
  reply.header('Server', `Shoal/${modules.facts.version} (linux)`)
}

/** Parses JSON bodies. Every other body stays a stream on request.raw. */
function readBodies(app: FastifyInstance): void {
  app.removeAllContentTypeParsers()
  type Done = (error: Error | null, body?: unknown) => void
  const parse = (request: FastifyRequest, payload: Readable, done: Done): void => {
    readJson(request, payload).then(
      (v) => done(null, v),
      (e) => done(e as Error),
    )
  }
  app.addContentTypeParser(['application/json', 'text/json'], parse)
  app.addContentTypeParser('*', (request: FastifyRequest, payload, done) => {
    // Up to API 1.21, the type of this request did not matter.
    if (!atLeast(request.apiVersion, '1.22') && /^\/exec\/[^/]+\/start$/.test(request.url))
      parse(request, payload, done)
    else done(null, new NotJson(request.headers['content-type'] ?? ''))
  })
}

async function readJson(request: FastifyRequest, payload: Readable): Promise<unknown> {
  let body = (request.raw as UpgradedMessage).upgradeBody
  if (!body) {
    const parts: Buffer[] = []
    const { bodyLimit } = request.routeOptions
    let size = 0
    for await (const b of payload.iterator({ destroyOnReturn: false })) {
      size += b.length
      if (size > bodyLimit) throw invalid('bodyTooLarge', `request body is larger than ${bodyLimit} bytes`)
      parts.push(b)
    }
    body = Buffer.concat(parts)
  }
  if (body.length === 0) return undefined
  try {
    const parsed: unknown = parseClientJson(body.toString('utf8'))
    request.hasJson = true
    return parsed
  } catch (e) {
    throw invalid('badJson', `invalid JSON: ${goJsonError(body.toString('utf8'), (e as Error).message)}`)
  }
}

function rejectMalformedRequest(error: NodeJS.ErrnoException, socket: Duplex): void {
  const [status, message] =
    error.code === 'HPE_HEADER_OVERFLOW'
      ? ['431 Request Header Fields Too Large', `request headers are larger than ${MAX_HEADER_BYTES} bytes`]
      : ['400 Bad Request', 'malformed HTTP request']
  const headers = 'Connection: close\r\nContent-Type: application/json'
  if (socket.writable) socket.end(`HTTP/1.1 ${status}\r\n${headers}\r\n\r\n${JSON.stringify({ message })}\n`)
  else socket.destroy()
}

function refuseSchema(): never {
  throw new Error('a route has a schema, but the API has no compiler for it')
}
