// Sends a request for a deployment to the leader, if it is too large for one gRPC message or for a call's deadline.
import type * as grpc from '@grpc/grpc-js'
import { DeployRequest, type DeployRequestPart, type DeployResponse, Stacks } from '#proto'
import { DEPLOYMENT_LIMITS, LARGE_ACCEPT_TIMEOUT_MS } from '../../../common/api/deployment.js'
import {
  fromServiceError,
  openBidi,
  PartBuffer,
  peerOf,
  splitIntoParts,
  toServiceError,
} from '../../../common/grpc/index.js'
import { type Clock, unavailable } from '../../../common/index.js'
import type { LeaderCallModules } from '../../leader/index.js'

export async function deployInParts(
  client: grpc.Client,
  encoded: Uint8Array,
  { isDryRun, clock, signal }: { readonly isDryRun: boolean; readonly clock: Clock; readonly signal: AbortSignal },
): Promise<DeployResponse> {
  const call = openBidi(client, Stacks.DeployInParts)
  const cancel = (): void => call.cancel()
  const timer = clock.after(LARGE_ACCEPT_TIMEOUT_MS, cancel)
  signal.addEventListener('abort', cancel)
  try {
    return await new Promise((resolve, reject) => {
      call.on('data', resolve).on('error', (e) => reject(fromServiceError(e)))
      const parts = splitIntoParts(encoded)
      for (const [i, data] of parts.entries()) call.write({ data, isLast: i === parts.length - 1, isDryRun })
      call.end()
    })
  } finally {
    timer.cancel()
    signal.removeEventListener('abort', cancel)
  }
}

/** The leader's side. */
export const partsHandler =
  (
    { authorise, link }: LeaderCallModules,
    run: (request: DeployRequest, isDryRun: boolean) => Promise<DeployResponse>,
  ): grpc.handleBidiStreamingCall<DeployRequestPart, DeployResponse> =>
  (call) => {
    const parts = new PartBuffer(DEPLOYMENT_LIMITS.bytes)
    const fail = (e: unknown): void => void call.off('data', onPart).emit('error', toServiceError(e))
    const receive = async ({ data, isLast, isDryRun }: DeployRequestPart): Promise<void> => {
      parts.add(data)
      if (!isLast) return
      call.off('data', onPart).write(await run(DeployRequest.decode(parts.take()), isDryRun))
      call.end()
    }
    const onPart = (part: DeployRequestPart): void => void receive(part).catch(fail)
    try {
      authorise(peerOf(call), 'manager')
      if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
      call.on('data', onPart)
    } catch (e) {
      fail(e)
    }
  }
