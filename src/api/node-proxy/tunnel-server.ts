import type { FastifyInstance, FastifyRequest } from 'fastify'
import { forbidden, notFound } from '../../common/index.js'
import { isGatewayContainer } from '../../common/rules/gateway.js'
import type { ApiModules } from '../contract.js'
import { isTaskContainer } from '../task-containers.js'

/**
 * The calls that managers may make, all about containers of this node's tasks. Everything else on a node is left to its
 * own users.
 */
const FOR_CONTAINERS =
  /^\/containers\/[^/?]+\/(json|top|logs|changes|export|stats|archive|attach|attach\/ws|exec|resize|wait)(\?|$)/
const FOR_SERVICE_ACCESS = /^\/shoal\/node\/containers\/[^/?]+\/(check|ports|save|forward|run)(\?|$)/
const FOR_EXECS = /^\/exec\/[^/?]+\/(start|resize|json)(\?|$)/
const FOR_NODES =
  /^\/shoal\/(node\/stats|node\/probe|node\/gateway-paths|node\/images|node\/volumes|node\/volumes\/remove|node\/volume-copies|node\/volume-copies\/(remove|reserve))(\?|$)/
const FOR_VOLUME_FILES = /^\/shoal\/node\/volume-files\/[^/?]+\/(archive|files)(\?|$)/
/**
 * The paths that managers may call on a node for deploys. `shoal deploy` fills the swarm's volumes, imports absolute
 * paths, and takes over the Compose project of a stack's name. The leader checks tags, pulls images, and looks for tunnels.
 */
const FOR_DEPLOYS =
  /^\/shoal\/node\/(tag-digest\/|stack-images\/|volume-sources\/|compose\/|connections\/|host-path(\/archive)?\?)/
/** The path by which `shoal swarm upgrade --package` copies a package to each node. */
const FOR_UPGRADES = /^\/shoal\/node\/packages\/[^/?]+$/
/** The paths by which a manager lists and cancels the builds of the other managers. */
const FOR_BUILDS = /^\/shoal\/node\/builds\/(list|cancel)$/

/** Serves the connections that the agent has opened for a manager. */
export class TunnelServer {
  readonly #connections = new WeakSet<object>()

  constructor(private readonly deps: Pick<ApiModules, 'engine'>) {}

  admit(connection: object): void {
    this.#connections.add(connection)
  }

  has(request: FastifyRequest): boolean {
    return this.#connections.has(request.raw.socket)
  }

  /** Restricts managers to those calls, for all routes that are registered after this. */
  guard(app: FastifyInstance): void {
    app.addHook('preHandler', async (request) => {
      if (this.has(request)) this.#check(request)
    })
  }

  #check(request: FastifyRequest): void {
    const { containers } = this.deps.engine
    const { id = '' } = request.params as { id?: string }
    const ofHost = [FOR_NODES, FOR_VOLUME_FILES, FOR_DEPLOYS, FOR_UPGRADES, FOR_BUILDS]
    if (ofHost.some((paths) => paths.test(request.url))) return
    const isExec = FOR_EXECS.test(request.url)
    if (!isExec && !FOR_CONTAINERS.test(request.url) && !FOR_SERVICE_ACCESS.test(request.url))
      throw forbidden('notForManagers', `managers may not ask ${request.method} ${request.url} of another node`)
    const container = containers.get(isExec ? containers.execInspect(id).containerId : id)
    if (isGatewayContainer(container) && /\/logs$/.test(request.url.split('?')[0]!)) return
    if (!isTaskContainer(container)) throw notFound('noSuchContainer', `No such container: ${id}`)
  }
}
