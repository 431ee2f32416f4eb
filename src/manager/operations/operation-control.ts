import type * as grpc from '@grpc/grpc-js'
import { DeploymentState, Empty, Operations } from '#proto'
import { conflict, notFound, runInSlices } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { cancelRun } from '../backups/requests.js'
import { interrupt } from '../deploys/index.js'
import { listOperations } from '../derived-state/index.js'
import type { ApiModules } from '../feature/index.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { cancel as cancelMaintenance } from '../maintenance/commands.js'
import { MaintenanceDraft } from '../maintenance/draft.js'
import { millis, type Operation } from '../objects/index.js'
import { cancelMoves, listRebalances } from '../rebalance/move-records.js'
import type { Transaction } from '../store/index.js'
import { cancelMove } from '../volumes/commands.js'
import { type OperationStatus, withWaitReason } from './waiting.js'

export class OperationControl {
  readonly #calls: LeaderCalls<typeof Operations>

  constructor(private readonly modules: LeaderCallModules & Pick<ApiModules, 'store' | 'clock' | 'readBarrier'>) {
    this.#calls = new LeaderCalls(modules, Operations, { Cancel: ({ id }) => this.#cancel(id) })
  }

  /** Lists the operations that are running or paused. */
  async list(): Promise<OperationStatus[]> {
    return [...(await this.#stored()), ...(await this.#rebalances())].filter(isUnfinished)
  }

  /**
   * Returns an operation, including one that has ended while its record is kept. @throws notFound `operationNotFound`
   */
  async get(id: string): Promise<OperationStatus> {
    return (await this.#stored()).find((o) => o.id === id) ?? withId(await this.#rebalances(), id)
  }

  /** Cancels an operation. @throws notFound `operationNotFound`; conflict `operationEnded`, `tooLate` */
  async cancel(id: string): Promise<void> {
    await this.#calls.call('Cancel', { id })
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #cancel(id: string): Promise<Empty> {
    const { store, clock } = this.modules
    if (requireUnfinished(await this.get(id)).kind === 'rebalance') await cancelMoves(store, clock, id)
    else await store.update((tx) => cancel(tx, requireUnfinished(withId(listOperations(tx), id))))
    return Empty.create()
  }

  async #stored(): Promise<OperationStatus[]> {
    const { link, readBarrier, store } = this.modules
    await link.read(readBarrier, () => readBarrier())
    const view = store.view()
    return listOperations(view).map((operation) => withWaitReason(view, operation))
  }

  async #rebalances(): Promise<OperationStatus[]> {
    const { store, clock } = this.modules
    const view = store.view()
    return (await runInSlices(listRebalances(view), { clock })).map((operation) => withWaitReason(view, operation))
  }
}

const isUnfinished = ({ state }: Operation): boolean => state === 'running' || state === 'paused'

function withId<T extends Operation>(operations: readonly T[], id: string): T {
  const found = operations.find((operation) => operation.id === id)
  if (found) return found
  throw notFound('operationNotFound', `operation ${printable(id, 80)} not found: see shoal swarm operations`)
}

function requireUnfinished(operation: Operation): Operation {
  if (isUnfinished(operation)) return operation
  throw conflict('operationEnded', `the ${operation.kind} ${operation.id} has already ended: ${operation.state}`)
}

function cancel(tx: Transaction, { kind, subject }: Operation): void {
  if (kind === 'deploy') interrupt(tx, subject, DeploymentState.DEPLOYMENT_CANCELLED, 'another command', null)
  else if (kind === 'move') cancelMove(tx, subject, millis(tx.now))
  else if (kind === 'restore') cancelRun(tx, subject, millis(tx.now))
  else {
    const draft = new MaintenanceDraft(tx, tx.now)
    cancelMaintenance(draft, kind === 'reboot')
    draft.writeTo(tx)
  }
}
