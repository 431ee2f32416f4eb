// Declares the operations of the cluster, and finds those that another has to wait for (docs/internals/operations.md). Pure.

import {
  type BackupRun,
  DeploymentState,
  JobResult,
  MaintenanceKind,
  type MaintenanceStep,
  MovePhase,
  type Node,
  type NodeAvailability,
  NodeState,
  OperationState,
  type QueuedMove,
  StepPhase,
  type Volume,
} from '#proto'
import { conflict } from '../../common/index.js'
import { isRestore, replacesData } from '../../common/rules/move-kind.js'
import { VOLUME_JOB } from '../objects/backup-jobs.js'
import { backupOperations } from '../objects/backup-operations.js'
import { hostnameOf } from '../objects/nodes.js'
import {
  type Operation,
  type OperationClaim,
  type OperationKind,
  volumeClaims,
  WAITS_FOR,
} from '../objects/operation-contract.js'
import { isDeploying } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { activeCutover } from '../project-policy/cutover.js'
import { dueRestore, stoppedForRestore } from '../project-policy/data-restores.js'
import { deploymentParts } from '../project-policy/deployment-operations.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName' | 'cluster' | 'tasksOfService'>

/** Returns the running operations that keep one of this kind from changing the objects. A kind that waits for backups needs `nowMs`. */
export function claimHolders(
  view: View,
  kind: OperationKind,
  wanted: readonly OperationClaim[],
  nowMs = 0,
): Operation[] {
  const claims = new Set(wanted)
  // Moves and restores share nodes with each other, but not with maintenance.
  const excludes = (other: OperationKind, claim: OperationClaim): boolean =>
    claims.has(claim) && (!claim.startsWith('node/') || isMaintenance(kind) || isMaintenance(other))
  // The protection pass asks this for the nodes of each volume, so the moves of all volumes are not listed for it.
  const needsAll = isMaintenance(kind) || wanted.some((claim) => !claim.startsWith('node/'))
  const backups = WAITS_FOR[kind].includes('backup') ? backupOperations(view, nowMs) : []
  return (needsAll ? [...deploymentParts(view), ...listOperations(view), ...backups] : [...maintenance(view)]).filter(
    (o) =>
      o.state === 'running' && WAITS_FOR[kind].includes(o.kind) && o.claims.some((claim) => excludes(o.kind, claim)),
  )
}

const isMaintenance = (kind: OperationKind): boolean => kind === 'reboot' || kind === 'upgrade'

const CANCEL_COMMANDS: Readonly<Partial<Record<OperationKind, string>>> = {
  move: 'shoal volume move --cancel',
  restore: 'shoal backup cancel',
}

/** Returns why another operation has to wait for this one, with the remedy. */
export function claimText({ kind, subject, message }: Operation): string {
  const command = CANCEL_COMMANDS[kind]
  return `${message}: ${command ? `wait, or run \`${command} ${subject}\`` : 'wait until that ends'}`
}

/**
 * Checks that no other operation has one of the wanted claims. @throws conflict `volumeMoving`, `operationInProgress`
 */
export function requireUnclaimed(view: View, kind: OperationKind, wanted: readonly OperationClaim[]): void {
  const [holder] = claimHolders(view, kind, wanted)
  if (holder) throw conflict(holder.kind === 'move' ? 'volumeMoving' : 'operationInProgress', claimText(holder))
}

const volumeClaim = ({ spec }: Volume): OperationClaim => `volume/${spec?.annotations?.name}`

/** Returns the restore or cutover that a move of the volumes has to wait for. */
export const restoreOf = (view: View, volumes: readonly Volume[]): Operation | undefined =>
  claimHolders(view, 'move', volumes.map(volumeClaim)).find(({ kind }) => kind === 'restore' || kind === 'cutover')

/** Whether the reboot of its home waits for the volume to move. */
export function isMovedByReboot(view: View, { id, home }: Volume): boolean {
  const step = view.cluster()?.maintenance?.operation?.steps.find(({ phase }) => phase === StepPhase.STEP_DRAINING)
  return step?.nodeId === home && step.volumeIds.includes(id)
}

/** Returns the operation for which the volume's move waits before it copies anything. */
export function moveBlocker(view: View, volume: Volume): Operation | undefined {
  const { home, move, queuedMove, copyId } = volume
  if (queuedMove) return queuedMoveBlocker(view, queuedMove)
  if (!move || isRestore(move) || move.sourcePort !== null || isMovedByReboot(view, volume)) return undefined
  // Older managers have no queued moves. There, a restore that has not replaced the data yet waits for the move.
  const restore = restoreOf(view, [volume])
  return restore?.id === copyId ? restore : claimHolders(view, 'move', [`node/${home}`, `node/${move.target}`])[0]
}

/**
 * Returns why the volume's move makes no progress, with the remedy if the operator has to act, or "" if it does not
 * wait.
 */
export function moveWaitReason(view: View, volume: Volume): string {
  const stop = volume.move?.blockedStop
  return stop ? `${stop.cause}: ${stop.remedy}` : (moveBlocker(view, volume)?.message ?? '')
}

export function queuedMoveBlocker(view: View, { id, target }: QueuedMove): Operation | undefined {
  const volumes = view.list('volume').filter((volume) => volume.queuedMove?.id === id)
  const nodes = [target, ...volumes.map(({ home }) => home)].map((nodeId): OperationClaim => `node/${nodeId}`)
  return claimHolders(view, 'move', [...volumes.map(volumeClaim), ...nodes])[0]
}

/**
 * Returns the operation for which a restore waits: a reboot or upgrade of one of its nodes, or a move that older
 * managers could not queue.
 */
export function restoreBlocker(
  view: View,
  { name, volume }: { readonly name: string; readonly volume: Volume | null },
  { id, nodeId, restore }: BackupRun,
): Operation | undefined {
  if (volume?.copyId === id || volume?.move?.copyId === id) return undefined
  const home: OperationClaim[] = volume && restore?.needsHome ? [`node/${volume.home}`] : []
  return claimHolders(view, 'restore', [`volume/${name}`, `node/${nodeId}`, ...home])[0]
}

/**
 * Returns the node as it is expected to be after its reboot or upgrade, for the checks of an operation that waits for
 * that.
 */
export function afterMaintenance(view: View, node: Node): Node {
  if (claimHolders(view, 'restore', [`node/${node.id}`]).length === 0) return node
  const step = view.cluster()?.maintenance?.operation?.steps.find(({ nodeId }) => nodeId === node.id)
  const { spec, status } = node
  const isRestored = spec && step?.setAvailability === spec.availability
  return {
    ...node,
    spec: isRestored ? { ...spec, availability: step.previousAvailability as NodeAvailability } : spec,
    status: status && { ...status, state: NodeState.NODE_READY },
  }
}

/**
 * Returns the operations that the API lists, also those that have ended, with one entry for each volume of a move.
 * Rebalances are left out: they claim nothing, and finding them means reading all tasks.
 */
export const listOperations = (view: View): Operation[] => [
  ...deploys(view),
  ...restores(view),
  ...moves(view),
  ...maintenance(view),
]

const stateAfter = (error: string): Operation['state'] =>
  error === '' ? 'completed' : error === 'cancelled' ? 'cancelled' : 'failed'

const DEPLOY_RESULTS: Readonly<Partial<Record<DeploymentState, Operation['state']>>> = {
  [DeploymentState.DEPLOYMENT_SUCCEEDED]: 'completed',
  [DeploymentState.DEPLOYMENT_SUPERSEDED]: 'cancelled',
  [DeploymentState.DEPLOYMENT_CANCELLED]: 'cancelled',
}

function* deploys(view: View): Iterable<Operation> {
  for (const deployment of view.list('deployment')) {
    const { id, stack, error } = deployment
    const state = isDeploying(deployment) ? 'running' : (DEPLOY_RESULTS[deployment.state] ?? 'failed')
    const message = state === 'running' ? `stack ${stack} is being deployed` : error
    const volumes = volumeClaims((activeCutover(deployment)?.volumes ?? []).map(({ name }) => name))
    yield { id, kind: 'deploy', subject: stack, state, message, claims: [`stack/${stack}`, ...volumes] }
  }
}

function* restores(view: View): Iterable<Operation> {
  for (const job of view.list('backupJob'))
    for (const { id, restore, result, error, nodeId } of job.runs) {
      if (!restore) continue
      const subject = job.id.slice(VOLUME_JOB.length)
      const state = result === JobResult.RUN_UNDER_WAY ? 'running' : stateAfter(error)
      const message = state === 'running' ? `volume ${subject} is being restored` : error
      // One that waits for a node may do so for ever.
      yield {
        id,
        kind: 'restore',
        subject,
        state,
        message,
        claims: nodeId ? [`volume/${subject}`, `node/${nodeId}`] : [],
      }
    }
}

function* moves(view: View): Iterable<Operation> {
  for (const volume of view.list('volume')) {
    const { spec, move, queuedMove, lastMove } = volume
    const subject = spec?.annotations?.name ?? ''
    if (lastMove)
      yield {
        id: lastMove.id,
        kind: 'move',
        subject,
        state: stateAfter(lastMove.error),
        message: lastMove.error,
        claims: [],
      }
    if (queuedMove) {
      const message = `the move of volume ${subject} is queued`
      yield { id: queuedMove.id, kind: 'move', subject, state: 'running', message, claims: [] }
    }
    if (move) yield moveOperation(view, volume)
  }
}

/** Declares the move that a volume has. While it switches, the volume is unavailable to new tasks. */
export function moveOperation(view: View, { spec, home, move }: Volume): Operation {
  const subject = spec?.annotations?.name ?? ''
  const { id, target, point, isFromPoint, phase } = move!
  const node = view.get('node', target)
  return {
    id,
    kind: 'move',
    subject,
    state: 'running',
    message: `volume ${subject} is being ${point || isFromPoint ? 'restored on' : 'moved to'} ${node ? hostnameOf(node) : 'another node'}`,
    claims: [`volume/${subject}`, `node/${home}`, `node/${target}`],
    ...(phase === MovePhase.MOVE_SWITCHING && { stops: { volumes: [subject] } }),
  }
}

/** Returns the operations whose tasks have to stop before a move switches: its own, and that of the restore which it belongs to. */
export function switchOperations(view: View, volumes: readonly Volume[]): Operation[] {
  const moves = volumes.map((volume) => moveOperation(view, volume))
  const { phase } = volumes[0]!.move!
  if (phase !== MovePhase.MOVE_SWITCHING || !volumes.some(({ move }) => replacesData(move))) return moves
  const claims = volumes.map(volumeClaim)
  const restores = [...deploymentParts(view), ...dueRestores(view)].filter(
    (operation) => operation.kind === 'dataRestore' && operation.claims.some((claim) => claims.includes(claim)),
  )
  return [...moves, ...restores]
}

/** Yields the restores that have closed their project, until their deployment is stored. */
function* dueRestores(view: View): Iterable<Operation> {
  for (const { id: stack } of view.list('projectRecord')) {
    const restore = dueRestore(view, stack)
    if (!restore) continue
    const declared = { claims: volumeClaims([restore.volume]), ...stoppedForRestore(view, stack) }
    const message = declared.holds.reason
    yield { id: restore.deploymentId, kind: 'dataRestore', subject: stack, state: 'running', message, ...declared }
  }
}

/** Returns the operations that keep tasks from starting. The scheduler asks in each pass, so it does not read all volumes. */
export const holdingOperations = (view: View & Pick<ReadView, 'volumesWithPointRequests'>): Operation[] => [
  ...deploymentParts(view).filter(({ holds }) => holds),
  ...dueRestores(view),
  ...restorePoints(view),
]

/**
 * Yields the restore points that are due before a stack's next task starts, since that task may change the data over
 * the network.
 */
function* restorePoints(view: Pick<ReadView, 'volumesWithPointRequests'>): Iterable<Operation> {
  for (const { spec, pointRequests } of view.volumesWithPointRequests())
    for (const { id, stack, dueAt } of pointRequests) {
      const subject = spec?.annotations?.name ?? ''
      const reason = `volume ${subject} is getting a restore point`
      if (dueAt)
        yield {
          id,
          kind: 'restorePoint',
          subject,
          state: 'running',
          message: reason,
          claims: [],
          holds: { stack, reason },
        }
    }
}

const MAINTENANCE_STATES = {
  [OperationState.OPERATION_RUNNING]: 'running',
  [OperationState.OPERATION_PAUSED]: 'paused',
  [OperationState.OPERATION_COMPLETED]: 'completed',
  [OperationState.OPERATION_CANCELLED]: 'cancelled',
} as const

/** The phases in which a node's daemon is about to stop, or is away. */
const INTERRUPTING: readonly StepPhase[] = [
  StepPhase.STEP_INSTALLING,
  StepPhase.STEP_MANUAL,
  StepPhase.STEP_DRAINING,
  StepPhase.STEP_REBOOTING,
]

function* maintenance(view: View): Iterable<Operation> {
  const operation = view.cluster()?.maintenance?.operation
  if (!operation) return
  const kind = operation.kind === MaintenanceKind.KIND_REBOOT ? 'reboot' : 'upgrade'
  const step = operation.steps.find(({ phase }) => INTERRUPTING.includes(phase))
  yield {
    id: operation.id,
    kind,
    subject: '',
    state: MAINTENANCE_STATES[operation.state],
    message: step ? stepText(kind, step) : operation.message,
    claims: step ? [`node/${step.nodeId}`] : [],
  }
}

const stepText = (kind: OperationKind, { phase, hostname, toVersion }: MaintenanceStep): string =>
  phase === StepPhase.STEP_MANUAL
    ? `node ${hostname} has to be upgraded by hand: install ${toVersion} on it`
    : `node ${hostname} is being ${kind === 'reboot' ? 'rebooted' : 'upgraded'}`
