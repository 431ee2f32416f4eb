// The hooks that authenticate users, and apply the route table to their requests.

import type { FastifyInstance, FastifyRequest } from 'fastify'
import { type Caller, UserRole } from '#proto'
import { forbidden, isKind, notFound } from '../../common/index.js'
import { STACK_IMAGE_DOMAIN } from '../../common/rules/stack-image.js'
import type { Credential, UserDirectory } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { ADMIN_RULE, ROUTE_TABLE, type RouteRule } from '../route-table.js'
import { unknownPath } from '../unknown-path.js'
import type { Connections } from './connections.js'
import { DISCOVERY_ROUTES } from './discovery.js'
import { withAdminNotes } from './remedies.js'
import { ROLE_NAMES } from './roles.js'
import { Scope } from './scope.js'
import type { TargetContext } from './targets.js'

declare module 'fastify' {
  interface FastifyRequest {
    /** Null unless the caller is a viewer or a deployer. */
    scope: Scope | null
    isDiscovery: boolean
  }
}

/** The discovery socket is no user. Code that reads only `request.caller` must still not take it for root. */
const DISCOVERY_CALLER: Caller = { user: '@discovery', role: UserRole.VIEWER, stacks: [], address: 'discovery' }

const routeOf = (request: FastifyRequest): string => `${request.method} ${request.routeOptions.url}`
const ruleOf = (request: FastifyRequest): RouteRule => ROUTE_TABLE.get(routeOf(request)) ?? ADMIN_RULE
const pathOf = (request: FastifyRequest): string => request.url.split('?')[0]!.slice(0, 200)

const IMAGE_ROUTES = /^(POST \/images\/\*|GET \/images\/(\*|get))$/

/** Tells a deployer how its image gets into the cluster. */
function remedyOf(request: FastifyRequest): string {
  if (request.caller?.role !== UserRole.DEPLOYER) return ''
  const name = `name the image ${STACK_IMAGE_DOMAIN}/STACK/NAME`
  if (routeOf(request) === 'POST /build')
    return `: ${name}, and build it with BuildKit. Leave out DOCKER_BUILDKIT=0 and the flags of the classic builder, such as --memory`
  return IMAGE_ROUTES.test(routeOf(request))
    ? `: ${name}, and build it without --push, or send it with "docker save IMAGE | shoal --context NAME load"`
    : ''
}

/** Guards all routes that are registered after this. */
export function guardAccess(app: FastifyInstance, modules: ApiModules, connections: Connections): void {
  app.decorateRequest('scope', null)
  app.decorateRequest('isDiscovery', false)

  app.addHook('onRequest', async (request) => {
    const { socket } = request.raw
    const credential = connections.credentialOf(socket)
    if (credential === null) return
    if (credential === 'discovery') return admitDiscovery(request)
    const { directory } = modules.cluster.features().access
    const user = await directory.authenticate(credential)
    connections.watch(socket, credential, user)
    const caller = { user: user.name, role: user.role, stacks: user.stacks, address: addressOf(request, credential) }
    request.caller = caller
    if (caller.role === UserRole.ADMIN) return
    const scope = new Scope(caller, () => directory.view())
    request.scope = scope
    if (request.is404) throw notFound('noSuchRoute', unknownPath(pathOf(request)))
    const { role } = ruleOf(request)
    if (caller.role < role)
      throw forbidden(
        'roleTooLow',
        `${request.method} ${pathOf(request)} needs the role ${ROLE_NAMES[role]}, and user ${caller.user} is a ${ROLE_NAMES[caller.role]}${remedyOf(request)}`,
      )
    await checkTarget(directory, { modules, request, scope, role })
  })

  app.addHook('preSerialization', async (request, reply, payload) => {
    if (reply.statusCode >= 300 || !(request.scope || request.isDiscovery)) return payload
    return filterResponse(request, payload)
  })
}

/** Whether the hooks need the response as an object. A proxy must then not pass its bytes on. */
export function readsResponse(request: FastifyRequest): boolean {
  return request.scope ? ruleOf(request).filter !== undefined : request.isDiscovery
}

/** What the client may see of a response, or of a line of a stream. */
export function filterResponse<T>(request: FastifyRequest, json: T): T {
  if (request.isDiscovery) return DISCOVERY_ROUTES.get(routeOf(request))!(json) as T
  const filter = request.scope && ruleOf(request).filter
  const visible = filter ? (filter(json as never, request.scope!) as T) : json
  // Docker's routes have no remedies.
  return request.scope && request.routeOptions.url?.startsWith('/shoal/') ? withAdminNotes(visible) : visible
}

function admitDiscovery(request: FastifyRequest): void {
  request.caller = DISCOVERY_CALLER
  if (!DISCOVERY_ROUTES.has(routeOf(request)))
    throw forbidden(
      'notForDiscovery',
      `the discovery socket does not serve ${request.method} ${pathOf(request)}: it only lists and inspects containers, services, tasks, networks and nodes`,
    )
  request.isDiscovery = true
}

/** Names are resolved on this manager's replica, which may be a few milliseconds behind the leader. */
async function checkTarget(directory: UserDirectory, context: TargetContext): Promise<void> {
  const { target } = ruleOf(context.request)
  if (!target) return
  if (context.role === UserRole.VIEWER)
    try {
      return await target(context)
    } catch (e) {
      if (!isKind(e, 'notFound') && !isKind(e, 'forbidden')) throw e
    }
  await directory.catchUp()
  await target(context)
}

const addressOf = (request: FastifyRequest, credential: Credential): string =>
  credential.kind === 'name' ? 'ssh' : (request.raw.socket.remoteAddress ?? '').replace(/^::ffff:/, '')
