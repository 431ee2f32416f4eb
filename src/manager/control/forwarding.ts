import {
  type AttachNetworkRequest,
  type Caller,
  Control,
  CreateRequest,
  type CreateResponse,
  Empty,
  type GetRequest,
  type ListRequest,
  type Method,
  type OperateRequest,
  type RemoveRequest,
  type ServiceLogsRequest,
  type ServiceLogsResponse,
  type ServiceStatusRequest,
  type UpdateRequest,
  type UpdateResponse,
  UserChangeRequest,
  type UserChangeResponse,
  UserControl,
  type WatchEvent,
  type WatchRequest,
} from '#proto'
import { callUnary, openServerStream } from '../../common/grpc/index.js'
import type { ControlApi } from '../contract.js'
import type { LeaderConnection } from '../leader/index.js'
import { readStream } from '../logs/read-stream.js'
import { applyUserChange } from './user-control.js'

/** How long the leader may take for one forwarded call, in ms. */
const CALL_DEADLINE_MS = 60_000

/** The control API on any manager: the leader serves calls locally, and a follower forwards them. */
export class ForwardingControl implements ControlApi {
  constructor(
    private readonly link: LeaderConnection,
    private readonly local: ControlApi,
  ) {}

  list = (request: ListRequest) => this.#read(Control.List, request, () => this.local.list(request))
  get = (request: GetRequest) => this.#read(Control.Get, request, () => this.local.get(request))

  async create(given: Parameters<ControlApi['create']>[0], caller: Caller | null = null): Promise<CreateResponse> {
    const request = CreateRequest.create(given)
    if (caller) return (await this.#callAsUser({ caller, create: request })).create!
    return this.#call(Control.Create, request, () => this.local.create(request))
  }

  async update(request: UpdateRequest, caller: Caller | null = null): Promise<UpdateResponse> {
    if (caller) return (await this.#callAsUser({ caller, update: request })).update!
    return this.#call(Control.Update, request, () => this.local.update(request))
  }

  async remove(request: RemoveRequest, caller: Caller | null = null): Promise<void> {
    if (caller) return void (await this.#callAsUser({ caller, remove: request }))
    await this.#call(Control.Remove, request, async () => {
      await this.local.remove(request)
      return Empty.create()
    })
  }

  serviceStatuses = (request: ServiceStatusRequest) =>
    this.#read(Control.ServiceStatuses, request, () => this.local.serviceStatuses(request))

  attachNetwork = (request: AttachNetworkRequest) =>
    this.#call(Control.AttachNetwork, request, () => this.local.attachNetwork(request))

  async operate(request: OperateRequest, caller: Caller | null = null): Promise<void> {
    if (caller) return void (await this.#callAsUser({ caller, operate: request }))
    await this.#call(Control.Operate, request, async () => {
      await this.local.operate(request)
      return Empty.create()
    })
  }

  /** Each member has everything that the explanation is made from. */
  explain = (reference: string, place: string | null) => this.local.explain(reference, place)

  networkUsage = (id: string) => this.local.networkUsage(id)

  /** Every member sees every change, so there is no need to ask the leader. */
  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<WatchEvent> {
    return this.local.watch(request, signal)
  }

  /** Only the leader knows which manager holds which node's session. */
  async *logs(request: ServiceLogsRequest, signal: AbortSignal): AsyncGenerator<ServiceLogsResponse> {
    const source = await this.link.read(
      async () => this.local.logs(request, signal),
      async (client) => readStream(openServerStream(client, Control.Logs, request), signal),
    )
    yield* source
  }

  async #callAsUser(change: Partial<UserChangeRequest>): Promise<UserChangeResponse> {
    const request = UserChangeRequest.create(change)
    return await this.#call(UserControl.Change, request, () => applyUserChange(this.local, request))
  }

  #read<Q, S>(method: Method<Q, S>, request: Q, local: () => Promise<S>): Promise<S> {
    return this.link.read(local, (client, signal) =>
      callUnary(client, method, request, { deadlineMs: CALL_DEADLINE_MS, signal }),
    )
  }

  #call<Q, S>(method: Method<Q, S>, request: Q, local: () => Promise<S>): Promise<S> {
    return this.link.call(local, (client) => callUnary(client, method, request, { deadlineMs: CALL_DEADLINE_MS }))
  }
}
