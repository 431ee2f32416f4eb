import { Content, ReadBlobRequest, WriteAction, WriteBlobRequest } from '#proto/buildkit'
import type { ContentStore } from '../../build/client.js'
import { isKind, unimplemented } from '../../common/index.js'
import type { Descriptor, Digest } from '../../runtime/index.js'
import type { CallMetadata } from '../wire/duplex-call.js'
import type { BuildSession } from './sessions.js'

const CHUNK_BYTES = 1024 * 1024

/** A content store that the client offers for one build. */
export class SessionStore implements ContentStore {
  readonly #metadata: CallMetadata

  constructor(
    private readonly session: BuildSession,
    private readonly name: string,
    private readonly signal: AbortSignal,
  ) {
    this.#metadata = { 'buildkit-attachable-store-id': name }
  }

  #check(): void {
    if (!this.session.methods.has(Content.Write.path))
      throw unimplemented('noStore', `the client offers no content store "${this.name}"`)
  }

  async *read(digest: Digest): AsyncGenerator<Uint8Array> {
    this.#check()
    const call = this.session.connection.open(Content.Read, this.#metadata, this.signal)
    await call.send(ReadBlobRequest.create({ digest }))
    call.end()
    for await (const parts of call) for (const { data } of parts) yield data
  }

  async write(
    { digest, size }: Pick<Descriptor, 'digest' | 'size'>,
    content: () => AsyncIterable<Uint8Array>,
  ): Promise<void> {
    this.#check()
    const call = this.session.connection.open(Content.Write, this.#metadata, this.signal)
    const sendRequest = (request: Partial<WriteBlobRequest>): Promise<void> =>
      call.send(WriteBlobRequest.create(request))
    const responses = call[Symbol.asyncIterator]()
    try {
      await sendRequest({ action: WriteAction.ASK, ref: `shoal-${digest}`, total: size, expected: digest })
      // If the client has the blob already it refuses at once, and the contents need not be read.
      await responses.next()
      const send = async (): Promise<void> => {
        let offset = 0
        for await (const chunk of content())
          for (let at = 0; at < chunk.length; at += CHUNK_BYTES) {
            const data = chunk.subarray(at, at + CHUNK_BYTES)
            await sendRequest({ action: WriteAction.ADD, offset, data })
            offset += data.length
          }
        await sendRequest({ action: WriteAction.COMMIT, total: size, offset, expected: digest })
        call.end()
      }
      const drainResponses = async (): Promise<void> => {
        while (!(await responses.next()).done);
      }
      await Promise.all([send(), drainResponses()])
    } catch (caught) {
      call.cancel()
      if (!isKind(caught, 'conflict')) throw caught
    }
  }
}
