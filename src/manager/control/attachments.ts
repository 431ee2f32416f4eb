import {
  Annotations,
  AttachNetworkRequest,
  AttachNetworkResponse,
  NetworkAttachmentConfig,
  NetworkAttachmentSpec,
  Task,
  TaskSpec,
  TaskState,
  TaskStatus,
} from '#proto'
import {
  type Clock,
  conflict,
  forbidden,
  isObjectId,
  newObjectId,
  type Timer,
  unavailable,
} from '../../common/index.js'
import { type Rate, TokenBuckets } from '../../common/token-bucket.js'
import { badSpec, lookUp, objectNotFound } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'

/** The timeout for allocating an address, in ms. */
const ALLOCATE_TIMEOUT_MS = 20_000
/** How long to wait for an address that is in use, in ms: a container that has just detached may have had it. */
const ADDRESS_CONFLICT_GRACE_MS = 3_000
/** For each node. An attachment is a few writes, for a container that starts. */
const ATTACH_RATE: Rate = { burst: 1_000, perSecond: 20 }
/** The limit for a request, whose aliases and addresses are stored. */
const REQUEST_BYTES_MAX = 16 * 1024

/** Allocates addresses on attachable networks to standalone containers. Each is held by an attachment task. */
export class AttachmentControl {
  readonly #attaches: TokenBuckets

  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
  ) {
    this.#attaches = new TokenBuckets(ATTACH_RATE, clock)
  }

  async attach(request: AttachNetworkRequest): Promise<AttachNetworkResponse> {
    const bytes = AttachNetworkRequest.encode(request).length
    if (bytes > REQUEST_BYTES_MAX)
      throw badSpec(`the attachment has ${bytes} bytes, and the limit is ${REQUEST_BYTES_MAX}: use fewer aliases`)
    if (!this.#attaches.take(request.nodeId))
      throw conflict(
        'tooManyAttachments',
        `node ${request.nodeId} attaches more than ${ATTACH_RATE.perSecond} containers a second: try again`,
      )
    const id = request.taskId || newObjectId()
    await this.store.update((tx) => {
      const known = tx.get('task', id)
      // The node retries, since it lost the response.
      if (known?.nodeId === request.nodeId && known.spec?.attachment?.containerId === request.containerId) return
      if (known || !isObjectId(id)) throw badSpec(`"${id}" is not a valid id for a new task`)
      const network = lookUp(tx, 'network', request.network)
      const name = network.spec?.annotations?.name ?? network.id
      if (!network.spec?.attachable) throw forbidden('notAttachable', `network ${name} not manually attachable`)
      if (!tx.get('node', request.nodeId)) throw objectNotFound('node', request.nodeId)
      // Other nodes know the endpoint by this id. With the id of another task it would take that task's place.
      if (!/^[0-9a-f]{64}$/.test(request.containerId))
        throw badSpec('an attachment needs the id of its container: 64 hexadecimal digits')
      const { addresses, aliases, containerId, nodeId } = request
      const networks = [NetworkAttachmentConfig.create({ target: network.id, addresses, aliases })]
      const { now } = tx
      tx.create(
        'task',
        Task.create({
          id,
          nodeId,
          annotations: Annotations.create({ name: containerId }),
          spec: TaskSpec.create({ attachment: NetworkAttachmentSpec.create({ containerId }), networks }),
          status: TaskStatus.create({ timestamp: now, state: TaskState.TASK_NEW, message: 'created' }),
          desiredState: TaskState.TASK_RUNNING,
        }),
      )
    })
    try {
      return await this.#waitForAllocation(id, request)
    } catch (e) {
      await this.detach(id)
      throw e
    }
  }

  async detach(taskId: string): Promise<void> {
    await this.store.update((tx) => {
      const task = tx.get('task', taskId)
      if (!task) throw objectNotFound('task', taskId)
      if (!task.spec?.attachment)
        throw badSpec(`task ${taskId} belongs to a service: scale or remove the service instead`)
      tx.remove('task', taskId)
    })
  }

  #waitForAllocation(id: string, { network, addresses }: AttachNetworkRequest): Promise<AttachNetworkResponse> {
    return new Promise((resolve, reject) => {
      let refusal: Timer | null = null
      const check = (): void => {
        const task = this.store.view().get('task', id)
        if (!task) {
          end(() => reject(objectNotFound('task', id)))
          return
        }
        const attachment = task.networks[0]
        if (attachment && attachment.addresses.length > 0 && (task.status?.state ?? 0) >= TaskState.TASK_PENDING)
          end(() => resolve(AttachNetworkResponse.create({ taskId: id, attachment })))
        else if (task.status?.err && isAllocated(this.store.view(), network))
          refusal ??= this.clock.after(ADDRESS_CONFLICT_GRACE_MS, onTimeout)
      }
      const end = (then: () => void): void => {
        stop()
        timer.cancel()
        refusal?.cancel()
        then()
      }
      const onTimeout = (): void => {
        const view = this.store.view()
        const message = view.get('task', id)?.status?.err || 'timed out waiting for an address'
        const error = addresses.some((a) => isTaken(view, network, a))
          ? forbidden('addressInUse', `Address already in use: ${message}`, { network })
          : unavailable('notAllocated', `failed to attach to the network: ${message}`)
        end(() => reject(error))
      }
      const timer = this.clock.after(ALLOCATE_TIMEOUT_MS, onTimeout)
      const stop = this.store.onCommit((c) => {
        if (c.reset || c.events.some((e) => e.object.id === id)) check()
      })
      check()
    })
  }
}

const isAllocated = (view: ReadView, network: string): boolean =>
  (view.get('network', network) ?? view.byName('network', network))?.driverState != null

/** Whether a service, another task or the network itself has the address. */
function isTaken(view: ReadView, reference: string, address: string): boolean {
  const network = view.get('network', reference) ?? view.byName('network', reference)
  if (!network) return false
  const held = [
    ...(network.ipam?.configs ?? []).flatMap((c) => [c.gateway, ...Object.values(c.reserved)]),
    ...view
      .servicesUsingNetwork(network.id)
      .flatMap((s) => (s.endpoint?.virtualIps ?? []).flatMap((v) => [v.address, v.ipv6Address])),
    ...view.tasksUsingNetwork(network.id).flatMap((t) => t.networks.flatMap((n) => n.addresses)),
  ]
  return held.some((h) => h.split('/')[0] === address.split('/')[0])
}
