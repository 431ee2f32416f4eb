import { StatusResponse } from '#proto/buildkit'

const HEAD_BYTES = 4

/** Progress as BuildKit keeps it: before each message its length, in four bytes with the lowest first. */
export function packStatus(parts: readonly StatusResponse[]): Buffer {
  return Buffer.concat(
    parts.flatMap((part) => {
      const message = StatusResponse.encode(part)
      const head = Buffer.alloc(HEAD_BYTES)
      head.writeUInt32LE(message.length)
      return [head, message]
    }),
  )
}

export function unpackStatus(packed: Buffer): StatusResponse[] {
  const parts: StatusResponse[] = []
  for (let at = 0; at < packed.length;) {
    const begin = at + HEAD_BYTES
    at = begin + packed.readUInt32LE(at)
    parts.push(StatusResponse.decode(packed.subarray(begin, at)))
  }
  return parts
}
