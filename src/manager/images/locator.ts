import type * as grpc from '@grpc/grpc-js'
import {
  type AskNodesRequest,
  AskNodesResponse,
  Empty,
  FindImageRequest,
  FindImageResponse,
  type ImageQuery,
  Images,
  NodeAnswer,
  type PermitImageRequest,
  ServiceImagesResponse,
  type SpareImagesRequest,
} from '#proto'
import {
  callUnary,
  type DialGrpc,
  dialGrpc,
  type Peer,
  peerOf,
  type TlsIdentity,
  unary,
} from '../../common/grpc/index.js'
import { type Clock, isKind, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Dispatcher } from '../dispatcher/index.js'
import type { LeaderConnection } from '../leader/index.js'
import type { Store } from '../store/index.js'
import { ManagerClients } from './manager-clients.js'
import { QUERY_TIMEOUT_MS } from './options.js'
import { imagesOfServices } from './service-images.js'
import { ImageSourceSelector } from './source-selector.js'
import { SpareAssignments } from './spare-assignments.js'

export interface ImageLocatorModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly dispatcher: Pick<Dispatcher, 'holds' | 'askImage'>
  readonly link: Pick<LeaderConnection, 'read' | 'call' | 'leading'>
  readonly managerOf: (nodeId: string) => string | null
  readonly identity: () => TlsIdentity
  readonly dial?: DialGrpc
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
}

/** The timeout of a lookup, in ms: enough to query all nodes, and to choose sources a few times. */
const FIND_TIMEOUT_MS = 20_000

/**
 * Finds the nodes that have an image. Any manager accepts lookups. The leader keeps the records, and each manager
 * queries the nodes whose sessions it holds.
 */
export class ImageLocator {
  readonly #directory: ImageSourceSelector
  readonly #spares: SpareAssignments
  readonly #managers: ManagerClients

  constructor(private readonly modules: ImageLocatorModules) {
    this.#managers = new ManagerClients({ ...modules, dial: modules.dial ?? dialGrpc })
    this.#spares = new SpareAssignments(modules)
    this.#directory = new ImageSourceSelector({
      store: modules.store,
      clock: modules.clock,
      ask: (nodeIds, query, waitMs) => this.queryNodes(nodeIds, query, waitMs),
      keepsSpare: (nodeId, reference) => this.#spares.isAssigned(nodeId, reference),
    })
  }

  stop(): void {
    this.#managers.close()
  }

  /** Answers for the node that `request.nodeId` names. */
  find(request: FindImageRequest): Promise<FindImageResponse> {
    return this.modules.link.read(
      async () => {
        const { isDone, gaveUp, isLook, isCheck, ...lookup } = request
        if (isCheck) return this.#directory.check(lookup)
        if (isLook) return this.#directory.query(lookup)
        if (!isDone && !gaveUp) return this.#directory.find(lookup)
        this.#directory.done(lookup, isDone)
        return FindImageResponse.create()
      },
      (client, signal) => callUnary(client, Images.Find, request, { deadlineMs: FIND_TIMEOUT_MS, signal }),
    )
  }

  /** Permits these nodes to fetch the image although none of their tasks needs it. */
  async permit(request: PermitImageRequest): Promise<void> {
    await this.modules.link.read(
      async () => {
        this.#directory.permit(request)
        return Empty.create()
      },
      (client, signal) => callUnary(client, Images.Permit, request, { deadlineMs: FIND_TIMEOUT_MS, signal }),
    )
  }

  handlers(): grpc.UntypedServiceImplementation {
    const { authorise, link } = this.modules
    return {
      Find: unary(async (request: FindImageRequest, call) => {
        const peer = authorise(peerOf(call), 'any')
        // Another manager forwards a node's lookup, which only the leader serves.
        const isForwarded = peer.role === 'manager' && request.nodeId !== ''
        if (isForwarded && !link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        return this.find(isForwarded ? request : FindImageRequest.create({ ...request, nodeId: peer.nodeId }))
      }),
      Permit: unary(async (request: PermitImageRequest, call) => {
        authorise(peerOf(call), 'manager')
        if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        this.#directory.permit(request)
        return Empty.create()
      }),
      ServiceImages: unary(async (request: Empty, call) => {
        authorise(peerOf(call), 'any')
        return link.read(
          async () => ServiceImagesResponse.create({ references: imagesOfServices(this.modules.store.view()) }),
          (client, signal) => callUnary(client, Images.ServiceImages, request, { deadlineMs: FIND_TIMEOUT_MS, signal }),
        )
      }),
      SpareImages: unary(async (given: SpareImagesRequest, call) => {
        const peer = authorise(peerOf(call), 'any')
        const isForwarded = peer.role === 'manager' && given.nodeId !== ''
        if (isForwarded && !link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        const request = isForwarded ? given : { ...given, nodeId: peer.nodeId }
        return link.read(
          () => this.#spares.answer(request),
          (client, signal) => callUnary(client, Images.SpareImages, request, { deadlineMs: FIND_TIMEOUT_MS, signal }),
        )
      }),
      Ask: unary(async ({ query, nodeIds, waitMs }: AskNodesRequest, call) => {
        authorise(peerOf(call), 'manager')
        const answers = query ? await this.#queryLocal(nodeIds, query, waitMs || QUERY_TIMEOUT_MS) : []
        return AskNodesResponse.create({ answers })
      }),
    } as grpc.UntypedServiceImplementation
  }

  /**
   * Asks the `wanted` nodes about an image, or all nodes if that is null. A node that is too slow is in the result
   * without an answer. Only the leader calls it.
   */
  async queryNodes(
    wanted: readonly string[] | null,
    query: ImageQuery,
    waitMs: number,
  ): Promise<readonly NodeAnswer[]> {
    const { store, dispatcher, managerOf } = this.modules
    const nodeIds =
      wanted ??
      store
        .view()
        .list('node')
        .map((n) => n.id)
    const here = nodeIds.filter((id) => dispatcher.holds(id))
    const elsewhere = new Map<string, string[]>()
    for (const id of nodeIds) {
      const manager = here.includes(id) ? null : managerOf(id)
      if (manager !== null) elsewhere.getOrInsert(manager, []).push(id)
    }
    const answers = await Promise.all([
      this.#queryLocal(here, query, waitMs),
      ...[...elsewhere].map(([manager, ids]) => this.#queryRemote(manager, ids, query, waitMs)),
    ])
    return answers.flat()
  }

  async #queryLocal(nodeIds: readonly string[], query: ImageQuery, waitMs: number): Promise<NodeAnswer[]> {
    const { dispatcher } = this.modules
    const answers = await Promise.all(
      nodeIds.map(async (nodeId) =>
        NodeAnswer.create({ nodeId, answer: await dispatcher.askImage(nodeId, query, waitMs) }),
      ),
    )
    return answers.filter((a) => a.answer || dispatcher.holds(a.nodeId))
  }

  /** Queries the nodes that are connected to another manager. If it does not respond, they count as timed out. */
  async #queryRemote(
    manager: string,
    nodeIds: string[],
    query: ImageQuery,
    waitMs: number,
  ): Promise<readonly NodeAnswer[]> {
    const address = this.modules.store.view().get('node', manager)?.managerStatus?.address ?? ''
    if (address === '') return []
    try {
      const deadlineMs = waitMs + QUERY_TIMEOUT_MS
      const request = { query, nodeIds, waitMs }
      const { answers } = await this.#managers.call(address, (client) =>
        callUnary(client, Images.Ask, request, { deadlineMs }),
      )
      return answers
    } catch (e) {
      this.modules.logger.debug('failed to query manager for images', { manager, error: (e as Error).message })
      return isKind(e, 'unimplemented') ? [] : nodeIds.map((nodeId) => NodeAnswer.create({ nodeId }))
    }
  }
}
