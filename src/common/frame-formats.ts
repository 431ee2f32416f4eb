// The wire format of frames, which is that of Docker's multiplexed streams (docs/internals/frames.md). Pure.

/** The types of frames. `service run` has further ones. */
export const FrameType = { data: 1, error: 3, header: 4, heartbeat: 7, end: 8, request: 255 } as const

const HEADER_BYTES = 8

export const FRAME_FORMAT = {
  encode(type: number, payload: Uint8Array): Buffer {
    const bytes = Buffer.allocUnsafe(HEADER_BYTES + payload.length).fill(0, 0, 4)
    bytes[0] = type
    bytes.writeUInt32BE(payload.length, 4)
    bytes.set(payload, HEADER_BYTES)
    return bytes
  },
  /** Decodes the header at the start of `bytes`. Returns null if it is incomplete. */
  decodeHeader: (bytes: Buffer): { type: number; headerBytes: number; payloadBytes: number } | null =>
    bytes.length < HEADER_BYTES
      ? null
      : { type: bytes[0]!, headerBytes: HEADER_BYTES, payloadBytes: bytes.readUInt32BE(4) },
}
