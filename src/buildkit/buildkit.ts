import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import type { CacheRecord, PruneOptions } from '../build/index.js'
import { type Digest, LayerTool } from '../runtime/index.js'
import { Builds } from './build/builds.js'
import { HttpBuilds } from './build/http-builds.js'
import { Results } from './build/result.js'
import { Sessions } from './client/sessions.js'
import type { BuildKit, BuildKitModules, BuildKitOptions, Deployer, HttpBuild } from './contract.js'
import { History } from './history/history.js'
import { Bridge } from './server/bridge.js'
import { Control } from './server/control.js'
import { GrpcServer } from './server/server.js'

/** The sessions, builds and results of the admins, or of one deployer. Their IDs mean nothing to any other. */
interface Namespace {
  readonly sessions: Sessions
  readonly results: Results
  readonly builds: Builds
}

/** A deployer's builds have no records. */
const NO_HISTORY = { begin: () => () => {}, progressOf: async () => null }

class Service implements BuildKit {
  readonly #history: History
  readonly #ofAdmins: Namespace
  readonly #ofDeployers = new Map<string, Namespace>()
  /** One for each connection, whose user the builds belong to. */
  readonly #servers = new Set<GrpcServer>()
  readonly #httpBuilds: HttpBuilds

  constructor(
    private readonly options: BuildKitOptions,
    private readonly modules: BuildKitModules,
  ) {
    this.#history = new History(options.history, modules.clock, modules.logger)
    this.#ofAdmins = this.#createNamespace()
    this.#httpBuilds = new HttpBuilds(this.#ofAdmins.builds)
  }

  #createNamespace(deployer?: Deployer): Namespace {
    const { options, modules } = this
    const { clock } = modules
    const sessions = new Sessions(clock)
    const results = new Results(clock)
    const deps = { ...modules, sessions, results, tool: new LayerTool(options.layerTool), root: options.root }
    return { sessions, results, builds: new Builds(deps, clock, deployer ? NO_HISTORY : this.#history) }
  }

  #namespaceOf(deployer: Deployer | undefined): Namespace {
    if (!deployer) return this.#ofAdmins
    return this.#ofDeployers.getOrInsertComputed(deployer.id, () => this.#createNamespace(deployer))
  }

  get #namespaces(): Namespace[] {
    return [this.#ofAdmins, ...this.#ofDeployers.values()]
  }

  #dropExpiring(): void {
    for (const { results } of this.#namespaces) results.dropExpiring()
  }

  start(): Promise<void> {
    this.#history.start()
    return this.modules.solver.start()
  }

  async stop(): Promise<void> {
    await Promise.all(this.#namespaces.map(({ builds }) => builds.stop()))
    await this.#history.flush()
    this.#dropExpiring()
    for (const { sessions } of this.#namespaces) sessions.close()
    for (const server of this.#servers) server.close()
    await this.modules.solver.stop()
  }

  serve(socket: Duplex, client: Parameters<BuildKit['serve']>[1] = {}): void {
    const { clock, solver } = this.modules
    const { builds } = this.#namespaceOf(client.deployer)
    const history = client.deployer ? null : this.#history
    const control = new Control(builds, this, solver, history ?? NO_HISTORY, { ...this.options, ...client })
    const server = new GrpcServer(control, new Bridge(builds, () => control.worker()), history, clock)
    this.#servers.add(server)
    socket.once('close', () => {
      this.#servers.delete(server)
      server.close()
    })
    server.accept(socket)
  }

  checkSession(headers: IncomingHttpHeaders): void {
    Sessions.check(headers)
  }

  attach(headers: IncomingHttpHeaders, socket: Duplex, deployer?: Deployer): void {
    this.#namespaceOf(deployer).sessions.add(headers, socket)
  }

  build(request: HttpBuild, options: Parameters<BuildKit['build']>[1]): Promise<Digest | null> {
    return this.#httpBuilds.build(request, options)
  }

  upload(id: string, body: Readable, signal: AbortSignal): Promise<void> {
    return this.#httpBuilds.upload(id, body, signal)
  }

  cancel(id: string): void {
    this.#httpBuilds.cancel(id)
  }

  usage(): Promise<readonly CacheRecord[]> {
    this.#dropExpiring()
    return this.modules.solver.usage()
  }

  prune(options: PruneOptions): Promise<readonly CacheRecord[]> {
    this.#dropExpiring()
    return this.modules.solver.prune(options)
  }
}

/** Call `start` after the engine's, and before the first connection. */
export function createBuildKit(options: BuildKitOptions, modules: BuildKitModules): BuildKit {
  return new Service(options, modules)
}
