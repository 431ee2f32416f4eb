import type * as grpc from '@grpc/grpc-js'
import {
  type Caller,
  Forecasts,
  ImageQuery,
  type LocateImageRequest,
  type Node,
  type NodeAnswer,
  type Service,
  TunnelEndpoint,
  UserRole,
} from '#proto'
import type { DrainImpact, Forecast } from '../../common/api/forecast.js'
import { matchesAnyStack, runInSlices } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import { type DirectoryReports, findDirectories } from '../backups/target-directories.js'
import type { ApiModules } from '../feature/index.js'
import { SampleStore } from '../history/index.js'
import { BUSY_NODE_TIMEOUT_MS } from '../images/options.js'
import { LeaderCalls } from '../leader/index.js'
import { lookUp, stackOf } from '../objects/index.js'
import { type MeasuredMemory, readMeasuredMemory } from '../usage/index.js'
import { type Baseline, isSilent, readBaseline } from './baseline.js'
import { forecastDrain } from './drain.js'
import { forecastFailures } from './forecast.js'
import { type ImageLocations, imageRequests } from './image-reasons.js'
import { withRegistryErrors } from './registry-checks.js'

/**
 * How many images are located at a time, and how many queries to nodes that may cause. A busy node delays each batch by
 * seconds, so a small cluster has only one.
 */
const LOOKUPS = { min: 8, max: 256, queriesMax: 2048 }

export interface ForecastRequest {
  /** The ids or host names of nodes that fail together. Without any, each node fails alone. */
  readonly nodes: readonly string[]
  /** A user who is no admin gets only its own stacks. The others still compete for the nodes. */
  readonly caller?: Caller | null
  readonly signal?: AbortSignal
  /** The result of `findDirectories`, if the caller has it already. */
  readonly directories?: DirectoryReports
}

/** Forecasts on the manager that is asked. The leader only asks the nodes for their images. */
export class ForecastControl {
  readonly #calls: LeaderCalls<typeof Forecasts>

  constructor(private readonly modules: ApiModules) {
    this.#calls = new LeaderCalls(modules, Forecasts, {
      LocateImage: async (request) => ({ answers: await this.#locate(request) }),
    })
  }

  /**
   * Computes the forecast for the failure of nodes. @throws notFound or invalid for a reference to a node; unavailable
   * without a leader
   */
  async get({ nodes, caller, signal, directories: known }: ForecastRequest): Promise<Forecast> {
    const { store, clock, link, readBarrier } = this.modules
    await link.read(readBarrier, () => readBarrier())
    const memory = await this.measuredMemory()
    const view = store.view()
    const failing = [...new Set(nodes.map((reference) => lookUp(view, 'node', reference)))]
    const isAdmin = !caller || caller.role === UserRole.ADMIN
    const includes = ({ spec }: Service): boolean => isAdmin || matchesAnyStack(caller.stacks, stackOf(spec))
    const baseline = await runInSlices(readBaseline(view, store.now(), includes, memory), { clock, signal })
    const [images, directories] = await Promise.all([
      this.locateImages(baseline, failing, signal),
      known ?? this.findDirectories(),
    ])
    const forecast = await runInSlices(forecastFailures(baseline, images, failing, directories), { clock, signal })
    if (isAdmin) return forecast
    // Only admins can list the backup targets.
    const Failures = forecast.Failures.map((f) => ({
      ...f,
      Reasons: f.Reasons.filter(({ Kind }) => Kind === 'quorum'),
    }))
    return { ...forecast, Failures }
  }

  /** Computes what the drain of a node would do. @throws as `get` does */
  async drain(reference: string, signal?: AbortSignal): Promise<DrainImpact[]> {
    const { store, clock, link, readBarrier } = this.modules
    await link.read(readBarrier, () => readBarrier())
    const view = store.view()
    const node = lookUp(view, 'node', reference)
    const baseline = await runInSlices(readBaseline(view, store.now()), { clock, signal })
    return runInSlices(forecastDrain(baseline, node), { clock, signal })
  }

  /** Asks the nodes which directories of backup targets they have. */
  findDirectories(): Promise<DirectoryReports> {
    const { store, clock, openTunnel } = this.modules
    return findDirectories({ store, clock, connect: (nodeId) => openTunnel(nodeId, TunnelEndpoint.ENDPOINT_BACKUPS) })
  }

  measuredMemory(): Promise<MeasuredMemory> {
    const { history, clock } = this.modules
    return readMeasuredMemory(new SampleStore(history, clock), clock.now())
  }

  /** Asks the nodes which images they have, and the registries for those that the failure would leave on no node. */
  async locateImages(baseline: Baseline, failing: readonly Node[], signal?: AbortSignal): Promise<ImageLocations> {
    const requests = await runInSlices(imageRequests(baseline, failing.length), { clock: this.modules.clock, signal })
    const images = new Map<string, readonly NodeAnswer[]>()
    const queue = requests.values()
    const locate = async (): Promise<void> => {
      for (const request of queue) {
        signal?.throwIfAborted()
        images.set(request.reference, (await this.#calls.read('LocateImage', request)).answers)
      }
    }
    const length = Math.max(LOOKUPS.min, Math.min(LOOKUPS.max, LOOKUPS.queriesMax / baseline.view.list('node').length))
    await Promise.all(Array.from({ length }, locate))
    return withRegistryErrors(this.modules, baseline, images, failing)
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #locate({ reference, nodeIds }: LocateImageRequest): Promise<NodeAnswer[]> {
    const { store, queryNodesForImage } = this.modules
    const query = ImageQuery.create({ reference, digest: digestIn(reference) })
    const ask = async (ids: readonly string[]): Promise<NodeAnswer[]> =>
      (await queryNodesForImage(ids, query, BUSY_NODE_TIMEOUT_MS)).filter(({ answer }) => answer?.isWhole)
    const first = await ask(nodeIds)
    if (first.filter(({ answer }) => answer?.isPublished).length > 1) return first
    const others = store
      .view()
      .list('node')
      .filter((node) => !isSilent(node) && !nodeIds.includes(node.id))
    return [...first, ...(await ask(others.map(({ id }) => id)))]
  }
}
