import { type handleServerStreamingCall, Metadata, status } from '@grpc/grpc-js'
import {
  type BlobInfoRequest,
  BlobInfoResponse,
  type BuildHistoryEvent,
  type BuildHistoryRequest,
  type ReadBlobRequest,
  type ReadBlobResponse,
  RpcStatus,
  type UpdateBuildHistoryRequest,
  UpdateBuildHistoryResponse,
} from '#proto/buildkit'
import { type Clock, isKind, rfc3339 } from '../../common/index.js'
import { StatusError } from '../build/status.js'
import type { History } from '../history/history.js'
import { serverStream, unary } from './handlers.js'

const CHUNK_BYTES = 1024 * 1024

/** The part of `moby.buildkit.v1.Control` that is about earlier builds. */
export function historyHandlers(history: History, clock: Clock) {
  const listen = serverStream<BuildHistoryRequest, BuildHistoryEvent>((r, write, signal) =>
    history.listen(r, write, signal),
  )
  const ListenBuildHistory: handleServerStreamingCall<BuildHistoryRequest, BuildHistoryEvent> = (call) => {
    // Clients calculate the duration of a running build from this time.
    const metadata = new Metadata()
    metadata.set('buildkit-current-timestamp', rfc3339(clock.now()))
    call.sendMetadata(metadata)
    listen(call)
  }
  return {
    ListenBuildHistory,
    UpdateBuildHistory: unary(async (r: UpdateBuildHistoryRequest) => {
      await history.update(r)
      return UpdateBuildHistoryResponse.create()
    }),
  }
}

/** `containerd.services.content.v1.Content`: reads what belongs to the records of builds. */
export const contentHandlers = (history: History) => ({
  Info: unary(async ({ digest }: BlobInfoRequest) =>
    BlobInfoResponse.create({ info: await history.blobInfo(digest).catch(refuse) }),
  ),
  Read: serverStream<ReadBlobRequest, ReadBlobResponse>(async ({ digest, offset, size }, write, signal) => {
    const all = await history.blob(digest).catch(refuse)
    const end = size > 0 ? Math.min(all.length, offset + size) : all.length
    for (let at = Math.max(0, offset); at < end && !signal.aborted; at += CHUNK_BYTES)
      await write({ offset: at, data: all.subarray(at, Math.min(end, at + CHUNK_BYTES)) })
  }),
})

/** Clients go on without a blob that is not here, if the status says so. */
function refuse(caught: Error): never {
  if (!isKind(caught, 'notFound')) throw caught
  throw new StatusError(RpcStatus.create({ code: status.NOT_FOUND, message: caught.message }))
}
