import type * as grpc from '@grpc/grpc-js'
import { type ProvideSecretRequest, ProvideSecretResponse, type Secret, type Task } from '#proto'
import { type Peer, peerOf, unary } from '../../common/grpc/index.js'
import { type Clock, forbidden, invalid, ShoalError, unavailable } from '../../common/index.js'
import { taskName } from '../../common/rules/task-template.js'
import type { SecretDriver } from '../contract.js'
import { checkSize, isWanted } from '../objects/index.js'
import type { Store } from '../store/index.js'

export interface SecretProviderModules {
  readonly store: Store
  readonly clock: Clock
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
  readonly secretDriver: SecretDriver
}

/** Answers on hosts without plugins for secrets. */
export const noDrivers: SecretDriver = async (plugin) => {
  throw unavailable('noSuchPlugin', `plugin "${plugin}" not found: this manager runs no plugins`)
}

/** How long to wait for a task to be replicated here, in ms. The node may have it from a manager that is ahead. */
const TASK_WAIT_MS = 1_000

/** Gets secrets from driver plugins. The manager that the task's node calls queries the plugin once for each task. */
export class SecretProviders {
  constructor(private readonly modules: SecretProviderModules) {}

  handlers(): grpc.UntypedServiceImplementation {
    return {
      Provide: unary(async (request: ProvideSecretRequest, call) => {
        const { nodeId } = this.modules.authorise(peerOf(call), 'any')
        return ProvideSecretResponse.create({ data: await this.provide(request, nodeId) })
      }),
    } as grpc.UntypedServiceImplementation
  }

  async provide({ id, taskId }: ProvideSecretRequest, nodeId: string): Promise<Uint8Array> {
    if (id === '') throw invalid('noSecret', 'a secret id is required')
    const { secret, task } = await this.#authorize(id, taskId, nodeId)
    const { annotations, driver } = secret.spec!
    const name = annotations?.name ?? id
    if (!driver) throw invalid('noDriver', `secret ${name} has no driver: its data is stored in the cluster`)
    const service = task.serviceAnnotations
    try {
      const data = await this.modules.secretDriver(driver.name, {
        SecretName: name,
        SecretLabels: annotations?.labels ?? {},
        ServiceID: task.serviceId,
        ServiceName: service?.name ?? '',
        ServiceLabels: service?.labels ?? {},
        ServiceHostname: task.spec?.container?.hostname ?? '',
        TaskID: task.id,
        TaskName: taskName(task),
        TaskImage: task.spec?.container?.image ?? '',
        NodeID: task.nodeId,
      })
      checkSize('secret', data)
      return data
    } catch (e) {
      throw unavailable('secretDriver', `secret ${name} of driver ${driver.name}: ${ShoalError.from(e).message}`)
    }
  }

  /** @throws forbidden `notManager` if no task of the node needs the secret */
  async #authorize(id: string, taskId: string, nodeId: string): Promise<{ secret: Secret; task: Task }> {
    const { store, clock } = this.modules
    const find = () => {
      const view = store.view()
      const [secret, task] = [view.get('secret', id), view.get('task', taskId)]
      const isNeeded =
        task?.nodeId === nodeId && isWanted(task) && task.spec?.container?.secrets.some((s) => s.secretId === id)
      return secret && task && isNeeded ? { secret, task } : null
    }
    const known = find()
    if (known) return known
    return new Promise((resolve, reject) => {
      const stop = store.onCommit(() => {
        const found = find()
        if (!found) return
        late.cancel()
        stop()
        resolve(found)
      })
      const late = clock.after(TASK_WAIT_MS, () => {
        stop()
        reject(forbidden('notManager', `no task of node ${nodeId} needs the secret ${id}`))
      })
    })
  }
}
