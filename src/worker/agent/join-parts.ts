import { ManagerMessage } from '#proto'
import { PartBuffer } from '../../common/grpc/index.js'
import { unavailable } from '../../common/index.js'

/** Yields whole messages. Nothing of a message is yielded if the stream ends before its last part. */
export async function* joinParts(messages: AsyncIterable<ManagerMessage>): AsyncGenerator<ManagerMessage> {
  const buffer = new PartBuffer()
  for await (const message of messages) {
    if (message.part) {
      buffer.add(message.part.data)
      if (message.part.isLast) yield ManagerMessage.decode(buffer.take())
    } else if (buffer.isEmpty) yield message
    else throw unavailable('partMissing', 'a message from the manager lacks its last part: resyncing in a new session')
  }
}
