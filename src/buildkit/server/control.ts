import type { ServerUnaryCall } from '@grpc/grpc-js'
import {
  type ControlSolveRequest,
  ControlSolveResponse,
  type DiskUsageRequest,
  DiskUsageResponse,
  InfoResponse,
  ListWorkersResponse,
  type PruneRequest,
  type StatusRequest,
  type StatusResponse,
  UsageRecord,
  WorkerRecord,
} from '#proto/buildkit'
import type { CacheRecord, Solver } from '../../build/index.js'
import { ShoalError, unimplemented } from '../../common/index.js'
import type { Build, BuildRequest } from '../build/build.js'
import type { Builds } from '../build/builds.js'
import { checkRequest, NO_STACK } from '../build/deployer-rules.js'
import { checkFrontend } from '../build/frontends.js'
import { summaryOf } from '../build/summary.js'
import type { BuildKit, BuildKitOptions, Deployer, SuperviseBuild } from '../contract.js'
import type { History } from '../history/history.js'
import { timestamp } from '../wire/timestamp.js'
import { cacheFilter, pruneFilters } from './cache-filter.js'
import { serverStream, unary } from './handlers.js'
import { refusePolicies, refusePolicySession } from './policies.js'

const LABEL = 'org.mobyproject.buildkit.worker'

/** `moby.buildkit.v1.Control`: builds, their progress, and the cache. Earlier builds are in history-calls.ts. */
export class Control {
  constructor(
    private readonly builds: Builds,
    private readonly cache: Pick<BuildKit, 'usage' | 'prune'>,
    private readonly solver: Pick<Solver, 'platforms'>,
    private readonly history: Pick<History, 'progressOf'>,
    private readonly o: BuildKitOptions & {
      readonly deployer?: Deployer | undefined
      readonly supervise?: SuperviseBuild
    },
  ) {}

  readonly handlers = {
    Solve: unary((r: ControlSolveRequest, call) => this.#solve(r, call)),
    Status: serverStream<StatusRequest, StatusResponse>(async ({ ref }, write, signal) => {
      const reported = this.builds.isRunning(ref) ? null : await this.history.progressOf(ref)
      if (reported) {
        for (const part of reported) await write(part)
        return
      }
      await this.builds.progressOf(ref).read(write, signal)
      this.builds.forget(ref)
    }),
    ListWorkers: unary(async () => ListWorkersResponse.create({ records: [await this.worker()] })),
    Info: unary(async () => InfoResponse.create({ version: this.#version })),
    DiskUsage: unary(async ({ filter }: DiskUsageRequest) => {
      const isWanted = cacheFilter(filter)
      const records = await this.cache.usage()
      return DiskUsageResponse.create({ records: records.filter(isWanted).map(usageRecord) })
    }),
    Prune: serverStream<PruneRequest, UsageRecord>((r, write) => this.#prune(r, write)),
  }

  /** What platforms and features builds here have. Clients ask several times before each build. */
  async worker(): Promise<WorkerRecord> {
    const platforms = await this.solver.platforms()
    const hostGateway = this.o.hostGateway()
    return WorkerRecord.create({
      id: 'shoal',
      labels: {
        [`${LABEL}.executor`]: 'shoal',
        ...(this.o.hasContainerdStore() ? { [`${LABEL}.snapshotter`]: 'overlayfs' } : {}),
        ...(hostGateway ? { [`${LABEL}.moby.host-gateway-ip`]: hostGateway } : {}),
      },
      platforms: platforms.map(({ os, architecture, variant = '' }) => ({ os, architecture, variant })),
      version: this.#version,
    })
  }

  get #version() {
    return { package: 'shoal', version: `v${this.o.version}`, revision: '' }
  }

  async #solve(r: ControlSolveRequest, call: ServerUnaryCall<unknown, unknown>): Promise<ControlSolveResponse> {
    if (r.definition && r.definition.operations.length > 0)
      throw unimplemented('foreignGraph', 'this engine builds Dockerfiles only: LLB graphs are not supported')
    const exporters =
      r.exporters.length === 0 && r.exporter ? [{ type: r.exporter, attributes: r.exporterAttributes }] : r.exporters
    const request: BuildRequest = {
      ref: r.ref,
      isInternal: r.internal,
      session: r.session,
      attributes: r.frontendAttributes,
      exporters,
      cacheImports: r.cache?.imports ?? [],
      cacheExports: r.cache?.exports ?? [],
      hasInlineCache: r.cache?.exports.some((e) => e.type === 'inline') ?? false,
      entitlements: r.entitlements,
      inputs: r.frontendInputs,
      hasPolicySession: r.sourcePolicySession !== '',
      body: null,
    }
    const { deployer, supervise } = this.o
    let started: Build | null = null
    const run = async (signal?: AbortSignal): Promise<ControlSolveResponse> => {
      const stack = deployer ? checkRequest(request, deployer.defaultStack) : null
      const policy = deployer && (stack === null ? NO_STACK : await deployer.policyOf(stack))
      return this.builds.run({ ...request, policy }, async (build, verdict) => {
        started = build
        const stop = (): void => build.abort(new ShoalError('cancelled', 'cancelled', 'context canceled'))
        call.once('cancelled', stop)
        if (call.cancelled) stop()
        signal?.throwIfAborted()
        signal?.addEventListener('abort', () => build.abort(signal.reason), { once: true })
        refusePolicies(r)
        if (r.frontend !== '') {
          checkFrontend(r.frontend, r.frontendAttributes)
          refusePolicySession(build.request, r.frontendAttributes, r.frontendInputs)
        }
        const { outcome } = await (r.frontend === '' ? verdict : build.plan(r.frontendAttributes))
        return ControlSolveResponse.create({ exporterResponse: outcome ? { ...(await build.finish(outcome)) } : {} })
      })
    }
    // buildx opens an internal build to ask for capabilities. A deployer could run commands in one.
    const isProbe = r.internal && exporters.length === 0 && !deployer
    return supervise && !isProbe ? supervise(() => summaryOf(request, started), run) : run()
  }

  async #prune(r: PruneRequest, write: (m: UsageRecord) => Promise<void>): Promise<void> {
    for (const filters of pruneFilters(r.filter)) {
      const removed = await this.cache.prune({
        filters,
        all: r.all,
        keepMs: r.keepDuration / 1e6,
        keepBytes: r.keepBytes,
        maxUsedBytes: r.maxUsedBytes,
        minFreeBytes: r.minFreeBytes,
      })
      for (const record of removed) await write(usageRecord(record))
    }
  }
}

const usageRecord = (r: CacheRecord): UsageRecord =>
  UsageRecord.create({
    id: r.id,
    mutable: r.isMutable,
    inUse: r.isInUse,
    size: r.sizeBytes,
    created: timestamp(r.createdMs),
    lastUsed: r.lastUsedMs === null ? null : timestamp(r.lastUsedMs),
    usageCount: r.usageCount,
    description: r.description,
    recordType: r.type,
    shared: r.isShared,
    parents: [...r.parents],
  })
