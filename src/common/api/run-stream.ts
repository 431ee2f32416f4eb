// The request and the stream of `shoal service run` (docs/api.md, "Port forwarding and one-off containers").
import { invalid } from '../errors.js'

/** The body of `POST /shoal/services/ID/run`. */
export interface RunBody {
  readonly Cmd?: string[]
  /** Allows an empty `Cmd`, with which the image's command runs. */
  readonly ImageCmd?: boolean | undefined
  readonly Entrypoint?: string | undefined
  readonly Env?: string[]
  readonly User?: string
  readonly WorkingDir?: string
  readonly Tty?: boolean
  readonly OpenStdin?: boolean
  /** Rows and columns. */
  readonly ConsoleSize?: number[]
  readonly Slot?: number
  /** "rw", "ro" or "none". */
  readonly Volumes?: string
}

/** The content of the last frame. */
export interface RunResult {
  readonly ExitCode: number
  /** Why the command has not run, or was stopped. */
  readonly Error?: string
}

/** The types of frames. The first three are Docker's. */
export const RunFrame = {
  /** An empty one ends the input. */
  stdin: 0,
  stdout: 1,
  stderr: 2,
  started: 4,
  /** The container has taken one frame of input. */
  ack: 5,
  /** "COLUMNS ROWS". */
  resize: 6,
  heartbeat: 7,
  result: 8,
} as const

/** The exit status if the command's own is not known, as for `docker run`. */
export const RUN_FAILED = 125
/** How many frames of input may be unacknowledged. So heartbeats never wait behind input that the command does not read. */
export const STDIN_WINDOW = 16
export const RUN_HEARTBEAT_MS = 10_000
/** After this long without a frame of the client, the node stops the container. */
export const RUN_SILENCE_MAX_MS = 60_000

const HEADER_BYTES = 8
const FRAME_BYTES_MAX = 1024 * 1024

/** Encodes a frame as Docker does: its type, three zeros, the big-endian length, and the data. */
export function runFrame(type: number, data: Uint8Array | string = ''): Buffer {
  const bytes = typeof data === 'string' ? Buffer.from(data) : data
  const header = Buffer.alloc(HEADER_BYTES)
  header[0] = type
  header.writeUInt32BE(bytes.length, 4)
  return Buffer.concat([header, bytes])
}

/** Decodes the frames of a stream. An incomplete one at its end is dropped. @throws invalid `frameTooLarge` */
export async function* readRunFrames(
  stream: AsyncIterable<Buffer>,
): AsyncGenerator<{ readonly type: number; readonly data: Buffer }> {
  let rest: Buffer = Buffer.alloc(0)
  for await (const chunk of stream) {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    while (rest.length >= HEADER_BYTES) {
      const length = rest.readUInt32BE(4)
      if (length > FRAME_BYTES_MAX)
        throw invalid('frameTooLarge', `a frame has ${length} bytes, and the limit is ${FRAME_BYTES_MAX}`)
      const end = HEADER_BYTES + length
      if (rest.length < end) break
      yield { type: rest[0]!, data: rest.subarray(HEADER_BYTES, end) }
      rest = rest.subarray(end)
    }
  }
}

/** Whether a container is that of a one-off task. Only those have an empty service id. */
export const isOneOffContainer = (labels: Readonly<Record<string, string>> | null | undefined): boolean =>
  labels?.['com.docker.swarm.service.id'] === ''
