import {
  type MaintenanceOperation,
  MaintenanceRequest,
  MaintenanceState,
  type MaintenanceStep,
  type Node,
  type NodeAvailability,
  OperationState,
  StepPhase,
  type Task,
  type Timestamp,
  type UnfinalizedUpgrade,
  type UpdateOrder,
} from '#proto'
import { clusterMs, equal, millis, toWallMs } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { PHASE_TIMEOUT_MS } from './options.js'

/**
 * The changes that one decision makes to the maintenance state, nodes and tasks. They are written in one transaction, so
 * the next leader finds all of them or none. Pure.
 */
export class MaintenanceDraft {
  state: MaintenanceState
  /** The cluster time of `now`. */
  readonly nowMs: number
  readonly #stored: MaintenanceState
  readonly #nodes = new Map<string, Node>()
  readonly #tasks: Task[] = []

  constructor(
    readonly view: ReadView,
    readonly now: Timestamp,
  ) {
    this.nowMs = clusterMs(now)
    this.#stored = view.cluster()?.maintenance ?? MaintenanceState.create()
    this.state = this.#stored
  }

  get operation(): MaintenanceOperation {
    return this.state.operation!
  }

  node(id: string): Node | null {
    return this.#nodes.get(id) ?? this.view.get('node', id)
  }

  updateOperation(change: Partial<MaintenanceOperation>): void {
    this.state = { ...this.state, operation: { ...this.operation, ...change } }
  }

  setUnfinalized(unfinalized: UnfinalizedUpgrade | null): void {
    this.state = { ...this.state, unfinalized }
  }

  updateStep({ nodeId }: MaintenanceStep, change: Partial<MaintenanceStep>): void {
    const steps = this.operation.steps.map((step) => (step.nodeId === nodeId ? { ...step, ...change } : step))
    this.updateOperation({ steps })
  }

  /** Moves the step to a phase, with a new deadline. */
  enter(step: MaintenanceStep, phase: StepPhase, change: Partial<MaintenanceStep> = {}): void {
    const deadlineClusterMs = this.nowMs + PHASE_TIMEOUT_MS
    this.updateStep(step, { ...change, phase, deadlineClusterMs, deadlineMs: toWallMs(deadlineClusterMs, this.now) })
    this.recordProgress({ message: '' })
  }

  /** Changes the operation, and notes when. */
  recordProgress(change: Partial<MaintenanceOperation>): void {
    this.updateOperation({ ...change, changedMs: millis(this.now), changedClusterMs: this.nowMs })
  }

  /** Ends the step, and undoes what it has changed on its node. */
  endStep(step: MaintenanceStep, phase: StepPhase, note = step.note): void {
    this.restoreAvailability(step)
    this.clearRequest(step)
    this.enter(step, phase, { note, services: [] })
  }

  waitFor(message: string): void {
    if (message !== this.operation.message) this.updateOperation({ message })
  }

  /** Between two steps: waits, or pauses the operation if it has made no progress for `timeoutMs`. */
  waitOrPause(message: string, timeoutMs: number): void {
    const { changedMs, changedClusterMs } = this.operation
    if (this.nowMs - (changedClusterMs || changedMs) < timeoutMs) this.waitFor(message)
    else this.end(OperationState.OPERATION_PAUSED, message)
  }

  /** Ends the operation. A download that is still running is abandoned: it changes nothing on its node. */
  end(state: OperationState, message = ''): void {
    for (const step of this.operation.steps)
      if (step.phase === StepPhase.STEP_DOWNLOADING || step.phase === StepPhase.STEP_MANUAL)
        this.endStep(step, StepPhase.STEP_PENDING)
    this.recordProgress({ state, message })
  }

  fail(step: MaintenanceStep, reason: string): void {
    this.endStep(step, StepPhase.STEP_FAILED)
    // They have to recover before the operation is resumed.
    this.updateStep(step, { services: step.services })
    this.end(OperationState.OPERATION_PAUSED, `node ${step.hostname}: ${reason}`)
  }

  sendRequest(
    { nodeId }: MaintenanceStep,
    fields: Pick<MaintenanceRequest, 'action'> & Partial<MaintenanceRequest>,
  ): void {
    const id = `${this.operation.id}-${fields.action}`
    const maintenanceRequest = MaintenanceRequest.create({ ...fields, id, deadlineMs: this.nowMs + PHASE_TIMEOUT_MS })
    this.#nodes.set(nodeId, { ...this.node(nodeId)!, maintenanceRequest })
  }

  clearRequest({ nodeId }: MaintenanceStep): void {
    const node = this.node(nodeId)
    if (node?.maintenanceRequest) this.#nodes.set(nodeId, { ...node, maintenanceRequest: null })
  }

  setAvailability(step: MaintenanceStep, availability: NodeAvailability, drainOrder: UpdateOrder | null): void {
    const node = this.node(step.nodeId)!
    this.updateStep(step, { setAvailability: availability, previousAvailability: node.spec!.availability })
    this.#nodes.set(node.id, { ...node, spec: { ...node.spec!, availability, drainOrder } })
  }

  /** An availability that an operator has set meanwhile stays. */
  restoreAvailability(step: MaintenanceStep): void {
    const node = this.node(step.nodeId)
    if (step.setAvailability === null) return
    this.updateStep(step, { setAvailability: null })
    if (node?.spec?.availability !== step.setAvailability) return
    const availability = step.previousAvailability as NodeAvailability
    this.#nodes.set(node.id, { ...node, spec: { ...node.spec, availability, drainOrder: null } })
  }

  replaceTask(task: Task, replace: UpdateOrder): void {
    if (task.replace === null) this.#tasks.push({ ...task, replace })
  }

  /** The transaction has to be the draft's view. */
  writeTo(tx: Transaction): void {
    if (!equal(this.state, this.#stored)) tx.update('cluster', { ...tx.cluster()!, maintenance: this.state })
    for (const node of this.#nodes.values()) tx.update('node', node)
    for (const task of this.#tasks) tx.update('task', task)
  }
}
