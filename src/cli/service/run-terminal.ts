import { Duplex, Readable, Writable } from 'node:stream'
import {
  RUN_FAILED,
  RUN_HEARTBEAT_MS,
  RunFrame,
  type RunResult,
  readRunFrames,
  runFrame,
  STDIN_WINDOW,
} from '../../common/api/run-stream.js'
import { systemClock, type Timer } from '../../common/clock.js'
import { type AttachedStreams, streamTerminal } from '../streams.js'

/** The keys that the engine takes out of a terminal's input. */
const DETACH_KEYS = 'ctrl-p,ctrl-q'

const LOST: RunResult = {
  ExitCode: RUN_FAILED,
  Error: 'the connection to the manager was lost: the command is stopped, and may not have finished',
}

/** Connects this terminal to the stream of `service run`, and returns the command's result. */
export async function streamRun(
  socket: Duplex,
  { tty, stdin }: Pick<AttachedStreams, 'tty' | 'stdin'>,
): Promise<RunResult> {
  const frames = readRunFrames(socket)
  // A broken connection has the same result as one that ends early.
  const nextFrame = () =>
    frames.next().then(
      ({ done, value }) => (done ? null : value),
      () => null,
    )
  const input = new WindowedInput(socket)
  let result = LOST
  async function* output(): AsyncGenerator<Buffer> {
    for (let frame = await nextFrame(); frame; frame = await nextFrame()) {
      if (frame.type === RunFrame.result) {
        result = JSON.parse(frame.data.toString()) as RunResult
        return
      }
      if (frame.type === RunFrame.ack) input.acknowledge()
      if (frame.type === RunFrame.stdout || frame.type === RunFrame.stderr)
        yield tty ? frame.data : runFrame(frame.type, frame.data)
    }
  }
  const scheduleHeartbeat = (): Timer =>
    systemClock.after(RUN_HEARTBEAT_MS, () => {
      socket.write(runFrame(RunFrame.heartbeat))
      heartbeat = scheduleHeartbeat()
    })
  let heartbeat = scheduleHeartbeat()
  socket.on('error', () => socket.destroy())
  input.on('error', () => socket.destroy())
  try {
    // Until the start the terminal is not raw, so that Ctrl-C ends a long pull.
    const first = await nextFrame()
    if (first?.type !== RunFrame.started) return first ? (JSON.parse(first.data.toString()) as RunResult) : LOST
    const streams = Duplex.from({ readable: Readable.from(output(), { objectMode: false }), writable: input })
    const how = await streamTerminal({ socket: streams, tty, stdin, detachKeys: DETACH_KEYS }, async (columns, rows) =>
      socket.write(runFrame(RunFrame.resize, `${columns} ${rows}`)),
    )
    return how === 'ended' ? result : { ExitCode: RUN_FAILED, Error: 'read escape sequence: the command is stopped' }
  } finally {
    heartbeat.cancel()
    socket.destroy()
  }
}

/** The command's standard input. It waits while `STDIN_WINDOW` frames are unacknowledged. */
class WindowedInput extends Writable {
  #unacknowledged = 0
  #resume: (() => void) | null = null

  constructor(private readonly socket: Duplex) {
    super()
  }

  acknowledge(): void {
    const resume = this.#resume
    this.#unacknowledged--
    this.#resume = null
    resume?.()
  }

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    if (data.length > 0) {
      this.socket.write(runFrame(RunFrame.stdin, data))
      this.#unacknowledged++
    }
    if (this.#unacknowledged < STDIN_WINDOW) done()
    else this.#resume = done
  }

  override _final(done: () => void): void {
    this.socket.write(runFrame(RunFrame.stdin))
    done()
  }
}
