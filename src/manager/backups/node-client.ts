import type { Duplex } from 'node:stream'
import { BackupOperation, BackupOperationStatus, type BackupProgress, BackupResult } from '#proto'
import { readMessages, writeMessage } from '../../common/grpc/messages.js'
import { type Clock, type ErrorKind, isKind, ShoalError, type Timer, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { limitSize, truncateStrings } from '../objects/index.js'
import {
  NODE_LOST_MS,
  NODE_SILENCE_MS,
  RECONNECT_DELAY_MS,
  RESPONSE_BYTES_MAX,
  RESULT_BYTES_MAX,
  RESULT_TEXT_LENGTH_MAX,
} from './options.js'

/** How the leader reaches nodes. */
export interface NodeAccess {
  readonly clock: Clock
  /** Opens a tunnel to the node's backups. */
  readonly connect: (nodeId: string) => Promise<Duplex>
}

/** One operation for one node. */
export interface NodeCall {
  readonly nodeId: string
  /** Called for each tunnel. `isRepeated`: the node may have received the operation already. */
  readonly operation: (isRepeated: boolean) => BackupOperation
  readonly signal: AbortSignal
  readonly onProgress?: (progress: BackupProgress) => void
}

const MESSAGE_CHARS_MAX = 1000

/**
 * Has a node run an operation. If the tunnel breaks, another one follows the same operation, or starts it on the node's
 * next daemon.
 *
 * @throws the operation's error; unavailable `nodeLost`; the signal's reason
 */
export async function callNode(access: NodeAccess, call: NodeCall): Promise<BackupResult> {
  const { clock } = access
  let contactMs = clock.monotonic()
  let isRepeated = false
  for (;;) {
    let status: BackupOperationStatus | null = null
    let isStored = false
    try {
      const tunnel = await access.connect(call.nodeId)
      const operation = call.operation(isRepeated)
      isRepeated = true
      isStored = isResultStored(operation)
      status = await exchange(clock, tunnel, operation, call.signal, (progress) => {
        contactMs = clock.monotonic()
        call.onProgress?.(progress)
      })
    } catch (e) {
      if (isKind(e, 'notFound')) throw unavailable('nodeLost', 'the node was removed from the swarm')
      // Anything else may pass: the node is changing managers, or its daemon restarts.
    }
    call.signal.throwIfAborted()
    if (status?.result) return isStored ? acceptedResult(status.result) : status.result
    if (status?.failure) {
      const { kind, code, message } = status.failure
      throw new ShoalError(kind as ErrorKind, code, printable(message, MESSAGE_CHARS_MAX))
    }
    call.onProgress?.({ step: 'Waiting for the node to answer', doneBytes: 0, totalBytes: 0 })
    if (clock.monotonic() - contactMs >= NODE_LOST_MS)
      throw unavailable('nodeLost', `the node has not answered for ${NODE_LOST_MS / 1000} s: see "shoal node ls"`)
    await clock.sleep(RECONNECT_DELAY_MS, call.signal)
  }
}

/** The operations on a volume, which a worker may run, and whose results go into the store. */
const isResultStored = ({ backupVolume, stageVolume, loadDump, verify }: BackupOperation): boolean =>
  Boolean(backupVolume ?? stageVolume ?? loadDump) || (verify !== null && verify.images === null)

function acceptedResult(reported: BackupResult): BackupResult {
  const { message } = limitSize(BackupResult, truncateStrings(reported, RESULT_TEXT_LENGTH_MAX), RESULT_BYTES_MAX)
  return { ...message, shrinkage: message.shrinkage?.previous ? message.shrinkage : null }
}

/** The node's last message; null if the tunnel ends before it. */
async function exchange(
  clock: Clock,
  tunnel: Duplex,
  operation: BackupOperation,
  signal: AbortSignal,
  onProgress: (progress: BackupProgress) => void,
): Promise<BackupOperationStatus | null> {
  const close = (): void => void tunnel.destroy()
  signal.addEventListener('abort', close)
  let silence: Timer = clock.after(NODE_SILENCE_MS, close)
  try {
    signal.throwIfAborted()
    writeMessage(tunnel, BackupOperation, operation)
    for await (const status of readMessages(tunnel, BackupOperationStatus, RESPONSE_BYTES_MAX)) {
      if (!status.progress) return status
      silence.cancel()
      silence = clock.after(NODE_SILENCE_MS, close)
      onProgress(status.progress)
    }
    return null
  } finally {
    signal.removeEventListener('abort', close)
    silence.cancel()
    close()
  }
}
