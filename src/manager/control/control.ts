import {
  type AnyObject,
  type AttachNetworkRequest,
  type AttachNetworkResponse,
  type Caller,
  type CreateRequest,
  CreateResponse,
  type GetRequest,
  GetResponse,
  type ListRequest,
  ListResponse,
  type OperateRequest,
  type RemoveRequest,
  type ServiceLogsRequest,
  type ServiceLogsResponse,
  type ServiceStatusRequest,
  ServiceStatusResponse,
  type UpdateRequest,
  UpdateResponse,
  type WatchEvent,
  type WatchRequest,
} from '#proto'
import { type Clock, invalid, mapInSteps, notFound, runInSlices } from '../../common/index.js'
import type { RaftNode } from '../../raft/index.js'
import type { ExternalCaClient } from '../ca/index.js'
import type { ControlApi } from '../contract.js'
import { supersedeDeployment } from '../deploys/index.js'
import { serviceStatuses } from '../derived-state/index.js'
import { explainService, type ServiceVerdict } from '../explain/explain.js'
import { explainedSlots } from '../explain/explained-slots.js'
import type { Admission } from '../feature/index.js'
import { networkUsage, type SubnetUsage } from '../ipam/usage.js'
import { clusterMs, isHidden, lookUp, objectNotFound } from '../objects/index.js'
import { requireAdmin } from '../stack-policy/index.js'
import type { Kind, Store } from '../store/index.js'
import { AttachmentControl } from './attachments.js'
import { ClusterControl } from './clusters.js'
import { listObjects } from './list.js'
import { NetworkControl } from './networks.js'
import { NodeControl } from './nodes.js'
import { kindOf, specOf, wrap } from './objects.js'
import type { ServiceUpdater } from './secret-config-versions.js'
import { PayloadControl } from './secrets-configs.js'
import { ServiceControl } from './services.js'
import { watchStore } from './watch.js'

export interface ControlModules {
  readonly store: Store
  readonly clock: Clock
  readonly raft: Pick<RaftNode, 'readBarrier' | 'canRemove' | 'status'>
  /** The log lines of tasks, whichever manager holds their nodes' sessions. */
  readonly logs: (request: ServiceLogsRequest, signal: AbortSignal) => AsyncIterable<ServiceLogsResponse>
  readonly admissions: readonly Admission[]
  readonly external?: ExternalCaClient
}

/** What a deployer can change. */
const STACK_KINDS: readonly Kind[] = ['service', 'network', 'secret', 'config']

/** The control API on the leader. Reads are linearizable: they wait for everything that was committed before them. */
export class LeaderControl implements ControlApi {
  readonly #services: ServiceControl
  readonly #networks: NetworkControl
  readonly #secrets: PayloadControl
  readonly #configs: PayloadControl
  readonly #nodes: NodeControl
  readonly #clusters: ClusterControl
  readonly #attachments: AttachmentControl

  constructor(private readonly modules: ControlModules) {
    const { store, clock, raft, admissions } = modules
    this.#services = new ServiceControl(store, clock, admissions)
    this.#networks = new NetworkControl(store)
    const replaced: ServiceUpdater = (tx, service, spec) => {
      supersedeDeployment(tx, { from: service.spec, to: spec }, null)
      return this.#services.replaced(tx, service, spec)
    }
    this.#secrets = new PayloadControl(store, 'secret', replaced, clock, admissions)
    this.#configs = new PayloadControl(store, 'config', replaced, clock, admissions)
    this.#nodes = new NodeControl(store, clock, raft, admissions)
    this.#clusters = new ClusterControl(store, clock, modules.external ?? null)
    this.#attachments = new AttachmentControl(store, clock)
  }

  async list(request: ListRequest): Promise<ListResponse> {
    const kind = kindOf(request.kind)
    await this.modules.raft.readBarrier()
    const { store, clock } = this.modules
    const found = await runInSlices(listObjects(store.view(), kind, request.filters), { clock })
    return ListResponse.create({
      objects: await runInSlices(
        mapInSteps(found, (o) => wrap(kind, o)),
        { clock },
      ),
    })
  }

  async get(request: GetRequest): Promise<GetResponse> {
    const kind = kindOf(request.kind)
    await this.modules.raft.readBarrier()
    const view = this.modules.store.view()
    // An empty reference means the only object of this kind.
    const only = kind === 'cluster' && request.reference === '' ? view.cluster() : null
    return GetResponse.create({ object: wrap(kind, only ?? lookUp(view, kind, request.reference)) })
  }

  async create(
    request: Pick<CreateRequest, 'spec'> & Partial<CreateRequest>,
    caller: Caller | null = null,
  ): Promise<CreateResponse> {
    const any = specOf(request.spec)
    switch (any.kind) {
      case 'service': {
        const created = await this.#services.create(any.spec, caller, request)
        if (request.dryRun) return CreateResponse.create({ warnings: created.warnings })
        return this.#createResponse('service', created)
      }
      case 'network':
        return this.#createResponse('network', await this.#networks.create(any.spec, caller))
      case 'secret':
        return this.#createResponse('secret', await this.#secrets.create(any.spec, caller))
      case 'config':
        return this.#createResponse('config', await this.#configs.create(any.spec, caller))
      default:
        throw invalid('notCreatable', `a ${any.kind} cannot be created by request`)
    }
  }

  async update(request: UpdateRequest, caller: Caller | null = null): Promise<UpdateResponse> {
    const kind = kindOf(request.kind)
    if (!STACK_KINDS.includes(kind)) requireAdmin(caller, `update a ${kind}`)
    let warnings: string[] = []
    switch (kind) {
      case 'service':
        warnings = (await this.#services.update(request, caller)).warnings
        break
      case 'network':
        await this.#networks.update(request, caller)
        break
      case 'secret':
      case 'config': {
        const done = await (kind === 'secret' ? this.#secrets : this.#configs).update(request, caller)
        return UpdateResponse.create({ object: this.#stored(kind, done.id), warnings: done.warnings })
      }
      case 'node':
        await this.#nodes.update(request)
        break
      case 'cluster':
        await this.#clusters.update(request)
        break
      default:
        throw invalid('notUpdatable', `a ${kind} cannot be updated by request`)
    }
    return UpdateResponse.create({ object: this.#stored(kind, request.id), warnings })
  }

  async remove(request: RemoveRequest, caller: Caller | null = null): Promise<void> {
    const kind = kindOf(request.kind)
    if (!STACK_KINDS.includes(kind)) requireAdmin(caller, `remove a ${kind}`)
    switch (kind) {
      case 'service':
        return this.#services.remove(request.id, caller)
      case 'network':
        return this.#networks.remove(request.id, caller)
      case 'secret':
        return this.#secrets.remove(request.id, caller)
      case 'config':
        return this.#configs.remove(request.id, caller)
      case 'node':
        return this.#nodes.remove(request.id, request.force)
      case 'task':
        return this.#attachments.detach(request.id)
      default:
        throw invalid('notRemovable', `a ${kind} cannot be removed by request`)
    }
  }

  async serviceStatuses(request: ServiceStatusRequest): Promise<ServiceStatusResponse> {
    await this.modules.raft.readBarrier()
    const view = this.modules.store.view()
    const services = request.serviceIds.map((id) => {
      const service = view.get('service', id)
      if (!service || isHidden('service', service)) throw objectNotFound('service', id)
      return service
    })
    const statuses = await runInSlices(serviceStatuses(view, services, request.condition), {
      clock: this.modules.clock,
    })
    return ServiceStatusResponse.create({ statuses })
  }

  operate(request: OperateRequest, caller: Caller | null = null): Promise<void> {
    return this.#services.operate(request, caller)
  }

  async explain(reference: string, place: string | null): Promise<ServiceVerdict> {
    await this.modules.raft.readBarrier()
    const { store, clock } = this.modules
    const view = store.view()
    const service = lookUp(view, 'service', reference)
    const slots = await runInSlices(explainedSlots(view, service, place), { clock })
    const verdict = explainService(view, service, place, clusterMs(store.now()), slots)
    if (place !== null && verdict.tasks.length === 0)
      throw notFound('taskNotFound', `service ${verdict.name} has no task ${place}`, { service: verdict.serviceId })
    return verdict
  }

  async networkUsage(id: string): Promise<readonly SubnetUsage[]> {
    await this.modules.raft.readBarrier()
    const view = this.modules.store.view()
    return networkUsage(lookUp(view, 'network', id), view)
  }

  attachNetwork(request: AttachNetworkRequest): Promise<AttachNetworkResponse> {
    return this.#attachments.attach(request)
  }

  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<WatchEvent> {
    return watchStore(this.modules.store, request, signal)
  }

  logs(request: ServiceLogsRequest, signal: AbortSignal): AsyncIterable<ServiceLogsResponse> {
    return this.modules.logs(request, signal)
  }

  #createResponse(kind: Kind, created: { readonly id: string; readonly warnings: readonly string[] }): CreateResponse {
    return CreateResponse.create({ object: this.#stored(kind, created.id), warnings: [...created.warnings] })
  }

  /** The object as it was stored, with its version. Null if another request has removed it meanwhile. */
  #stored(kind: Kind, id: string): AnyObject | null {
    const object = this.modules.store.view().get(kind, id)
    return object && wrap(kind, object)
  }
}
