import type * as grpc from '@grpc/grpc-js'
import { CreateOneOffRequest, Empty, OneOffTasks, TaskState } from '#proto'
import { conflict, invalid } from '../../common/index.js'
import type { ApiModules } from '../feature/index.js'
import { LeaderCalls } from '../leader/index.js'
import { isTerminal, isWanted, lookUp, objectNotFound, oneOffQuotaSpec, oneOffTasks } from '../objects/index.js'
import { projectOf } from '../problems/projects.js'
import { checkQuotas } from '../quotas/index.js'
import { authorizeService } from '../stack-policy/index.js'
import type { Transaction } from '../store/index.js'
import { requestPointsForRun } from '../volumes/point-requests.js'
import { newOneOffTask } from './new-task.js'
import { removeOneOff } from './reaper.js'

/** How many one-off tasks a service may have at once. */
const TASKS_MAX = 32
/** The limit for a request, whose command and variables are stored. */
const REQUEST_BYTES_MAX = 256 * 1024

type Modules = Pick<ApiModules, 'store' | 'link' | 'authorise' | 'readBarrier'>

/** Creates, starts and removes one-off tasks, on any manager. */
export class OneOffControl {
  readonly #calls: LeaderCalls<typeof OneOffTasks>

  constructor(private readonly modules: Modules) {
    const update = (write: (tx: Transaction) => void): Promise<Empty> =>
      modules.store.update(write).then(() => Empty.create())
    this.#calls = new LeaderCalls(modules, OneOffTasks, {
      Create: (request) => update((tx) => createOneOff(tx, request)),
      Start: ({ taskId }) => update((tx) => startOneOff(tx, taskId)),
      Remove: ({ taskId }) => update((tx) => removeOneOff(tx, taskId)),
    })
  }

  /**
   * Creates a one-off task, and waits until this replica has it. @throws forbidden without the rights of an exec, or
   * above a quota
   */
  async create(request: CreateOneOffRequest): Promise<void> {
    const bytes = CreateOneOffRequest.encode(request).length
    if (bytes > REQUEST_BYTES_MAX)
      throw invalid(
        'commandTooLarge',
        `the command and its variables have ${bytes} bytes, and the limit is ${REQUEST_BYTES_MAX}: pass the data on standard input`,
      )
    await this.#calls.call('Create', request)
    const { link, readBarrier } = this.modules
    await link.read(readBarrier, (_, signal) => readBarrier(signal))
  }

  async start(taskId: string): Promise<void> {
    await this.#calls.call('Start', { taskId })
  }

  async remove(taskId: string): Promise<void> {
    await this.#calls.call('Remove', { taskId })
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }
}

export function createOneOff(tx: Transaction, request: CreateOneOffRequest): void {
  if (tx.get('task', request.taskId)) return
  const service = lookUp(tx, 'service', request.service)
  if (service.pendingDelete) throw objectNotFound('service', request.service)
  authorizeService(tx, request.caller, service.spec!, 'run a command of')
  const others = oneOffTasks(tx).filter(
    (task) => task.oneOff?.serviceId === service.id && isWanted(task) && !isTerminal(task),
  )
  if (others.length >= TASKS_MAX)
    throw conflict(
      'tooManyRuns',
      `service ${service.spec?.annotations?.name} has ${TASKS_MAX} one-off containers, which is the limit: end one first`,
    )
  const task = newOneOffTask(tx, service, request, tx.now)
  checkQuotas(tx, [{ from: null, to: oneOffQuotaSpec(task) }])
  tx.create('task', task)
  const stack = projectOf(service)
  if (stack !== '') requestPointsForRun(tx, { id: task.id, stack })
}

function startOneOff(tx: Transaction, id: string): void {
  const task = tx.get('task', id)
  if (!task?.oneOff || !isWanted(task)) throw objectNotFound('task', id)
  tx.update('task', { ...task, desiredState: TaskState.TASK_RUNNING })
}
