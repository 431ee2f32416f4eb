import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import type { CacheRecord, PruneOptions } from '../build/index.js'
import { type Digest, LayerTool } from '../runtime/index.js'
import { Builds } from './build/builds.js'
import { HttpBuilds } from './build/http-builds.js'
import { Results } from './build/result.js'
import { Sessions } from './client/sessions.js'
import type { BuildKit, BuildKitModules, BuildKitOptions, HttpBuild } from './contract.js'
import { History } from './history/history.js'
import { Bridge } from './server/bridge.js'
import { Control } from './server/control.js'
import { GrpcServer } from './server/server.js'

class Service implements BuildKit {
  readonly #sessions: Sessions
  readonly #results: Results
  readonly #history: History
  readonly #builds: Builds
  readonly #httpBuilds: HttpBuilds
  readonly #server: GrpcServer

  constructor(
    options: BuildKitOptions,
    private readonly modules: BuildKitModules,
  ) {
    const { clock, logger } = modules
    this.#sessions = new Sessions(clock)
    this.#results = new Results(clock)
    this.#history = new History(options.history, clock, logger)
    this.#builds = new Builds(
      {
        ...modules,
        sessions: this.#sessions,
        results: this.#results,
        tool: new LayerTool(options.layerTool),
        root: options.root,
      },
      clock,
      this.#history,
    )
    this.#httpBuilds = new HttpBuilds(this.#builds)
    const control = new Control(this.#builds, this, modules.solver, this.#history, options)
    this.#server = new GrpcServer(control, new Bridge(this.#builds, () => control.worker()), this.#history, clock)
  }

  start(): Promise<void> {
    this.#history.start()
    return this.modules.solver.start()
  }

  async stop(): Promise<void> {
    await this.#builds.stop()
    await this.#history.flush()
    this.#results.dropExpiring()
    this.#sessions.close()
    this.#server.close()
    await this.modules.solver.stop()
  }

  serve(socket: Duplex): void {
    this.#server.accept(socket)
  }

  checkSession(headers: IncomingHttpHeaders): void {
    Sessions.check(headers)
  }

  attach(headers: IncomingHttpHeaders, socket: Duplex): void {
    this.#sessions.add(headers, socket)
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
    this.#results.dropExpiring()
    return this.modules.solver.usage()
  }

  prune(options: PruneOptions): Promise<readonly CacheRecord[]> {
    this.#results.dropExpiring()
    return this.modules.solver.prune(options)
  }
}

/** Call `start` after the engine's, and before the first connection. */
export function createBuildKit(options: BuildKitOptions, modules: BuildKitModules): BuildKit {
  return new Service(options, modules)
}
