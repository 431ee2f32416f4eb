import { ManagerMessage } from '#proto'
import { PART_BYTES, splitIntoParts } from '../../common/grpc/index.js'

const encoded = new WeakMap<ManagerMessage, Buffer>()
const split = new WeakMap<ManagerMessage, readonly ManagerMessage[]>()

/** The message's bytes. One that goes to many sessions is encoded once. */
export function encodeOnce(message: ManagerMessage): Buffer {
  let bytes = encoded.get(message)
  if (!bytes) {
    const array = ManagerMessage.encode(message)
    bytes = Buffer.from(array.buffer, array.byteOffset, array.length)
    encoded.set(message, bytes)
  }
  return bytes
}

/** The messages that carry this one to an agent that accepts parts: itself if it is small. */
export function partsOf(message: ManagerMessage): readonly ManagerMessage[] {
  const bytes = encodeOnce(message)
  if (bytes.length <= PART_BYTES) return [message]
  return split.getOrInsertComputed(message, () =>
    splitIntoParts(bytes).map((data, i, all) =>
      ManagerMessage.create({ part: { data, isLast: i === all.length - 1 } }),
    ),
  )
}
