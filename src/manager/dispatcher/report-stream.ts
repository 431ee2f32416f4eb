import type * as grpc from '@grpc/grpc-js'
import type { ReportAck, ReportBatch } from '#proto'
import { type Peer, peerOf, toServiceError } from '../../common/grpc/index.js'
import { unavailable } from '../../common/index.js'
import type { ReportReceiver } from './reporter.js'

interface ReportModules {
  readonly authorise: (peer: Peer | null, role: 'manager') => Peer
  readonly tracker: () => ReportReceiver | null
}

/** Passes another manager's reports to the leader's liveness tracker, and acknowledges those that are stored. */
export function serveReports(call: grpc.ServerDuplexStream<ReportBatch, ReportAck>, modules: ReportModules): void {
  const fail = (e: unknown): void => {
    call.emit('error', toServiceError(e))
  }
  let manager: Peer
  try {
    manager = modules.authorise(peerOf(call), 'manager')
  } catch (e) {
    fail(e)
    return
  }
  let failed = false
  // Nodes are registered once for each stream. After a re-election, the new tracker would ignore their heartbeats.
  let first: ReportReceiver | null = null
  call.on('data', (batch: ReportBatch) => {
    const tracker = modules.tracker()
    first ??= tracker
    const taken =
      tracker && tracker === first
        ? tracker.accept(manager.nodeId, batch)
        : Promise.reject(unavailable('notLeader', 'this manager is not the leader'))
    taken.then(
      () => {
        if (!failed && !call.cancelled) call.write({ sequence: batch.sequence })
      },
      (e: unknown) => {
        if (failed) return
        failed = true
        fail(e)
      },
    )
  })
  call.on('end', () => {
    if (!failed) call.end()
  })
  // The sender notices the error itself, and starts again.
  call.on('error', () => {
    failed = true
  })
}
