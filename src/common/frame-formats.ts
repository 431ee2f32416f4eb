// The wire format of frames, and those of 0.5.0 and earlier (docs/internals/frames.md). Pure.

/** The types of frames. `service run` has further ones. No older format begins with the byte of `request`. */
export const FrameType = { data: 1, error: 3, header: 4, heartbeat: 7, end: 8, request: 255 } as const
const { data, error, header, heartbeat, end } = FrameType

export interface FrameFormat {
  /** Returns no bytes if the format has no such frame. */
  encode(type: number, payload: Uint8Array): Buffer
  /** Decodes the header at the start of `bytes`, which is not empty. Returns null if it is incomplete. */
  decodeHeader(bytes: Buffer): { type: number; headerBytes: number; payloadBytes: number } | null
  /** Set if the other side sends no heartbeats, although the present format has them. */
  readonly mayBeSilent?: boolean
}

/** Returns a format whose header has `typeBytes` for the type's code, and then four for the payload's length. */
function headerFormat(typeBytes: number, codeOf: (type: number) => number, typeOf = codeOf): FrameFormat {
  const headerBytes = typeBytes + 4
  return {
    encode(type, payload) {
      const bytes = Buffer.allocUnsafe(headerBytes + payload.length).fill(0, 0, typeBytes)
      if (typeBytes > 0) bytes[0] = codeOf(type)
      bytes.writeUInt32BE(payload.length, typeBytes)
      bytes.set(payload, headerBytes)
      return bytes
    },
    decodeHeader: (bytes) =>
      bytes.length < headerBytes
        ? null
        : { type: typeOf(bytes[0]!), headerBytes, payloadBytes: bytes.readUInt32BE(typeBytes) },
  }
}

/** The present format, which is that of Docker's multiplexed streams. */
export const FRAME_FORMAT: FrameFormat = headerFormat(4, (type) => type)

const UNTYPED = headerFormat(0, () => data)
/** The types of a snapshot's frames, by their codes. The home ends with 3, and the standby with 5. */
const SNAPSHOT_TYPES: readonly number[] = [heartbeat, header, data, end, error, end]
const snapshotType = (code: number): number => SNAPSHOT_TYPES[code] ?? -1
/** A move has no headers and no end frame. The target's heartbeat is this byte, which its requests never contain. */
const MOVE_HEARTBEAT = '.'

/** The formats for a peer of an earlier release, by the stream or by this node's side of it. */
export const OLDER = {
  /** A heartbeat is an empty message: a call or reply that nobody waits for. */
  logs: UNTYPED,
  /** There are no heartbeats, since a manager would take an empty message for the last one. */
  backups: {
    ...UNTYPED,
    encode: (type, payload) => (type === heartbeat ? Buffer.alloc(0) : UNTYPED.encode(type, payload)),
  },
  home: headerFormat(1, (type) => SNAPSHOT_TYPES.indexOf(type), snapshotType),
  standby: headerFormat(1, (type) => SNAPSHOT_TYPES.lastIndexOf(type), snapshotType),
  source: {
    encode: (_, payload) => Buffer.from(payload),
    decodeHeader(bytes) {
      const at = bytes.indexOf(MOVE_HEARTBEAT)
      if (at === 0) return { type: heartbeat, headerBytes: 1, payloadBytes: 0 }
      return { type: data, headerBytes: 0, payloadBytes: at > 0 ? at : bytes.length }
    },
  },
  target: {
    encode: (type, payload) => (type === heartbeat ? Buffer.from(MOVE_HEARTBEAT) : Buffer.from(payload)),
    decodeHeader: (bytes) => ({ type: data, headerBytes: 0, payloadBytes: bytes.length }),
    mayBeSilent: true,
  },
} satisfies Record<string, FrameFormat>
