import { type Duplex, Readable, Writable } from 'node:stream'
import { RUN_FAILED, RunFrame, type RunResult, STDIN_WINDOW } from '../../common/api/run-stream.js'
import { systemClock, type Timer } from '../../common/clock.js'
import { duplexOf } from '../../common/duplex.js'
import { FRAME_FORMAT } from '../../common/frame-formats.js'
import { type Frame, FrameStream } from '../../common/frame-stream.js'
import { type AttachedStreams, proxySignals, streamTerminal } from '../streams.js'

/** The keys that the engine takes out of a terminal's input. */
const DETACH_KEYS = 'ctrl-p,ctrl-q'

/** How long the container's node may take to confirm a signal, in ms. */
const SIGNAL_TIMEOUT_MS = 10_000

const LOST: RunResult = {
  ExitCode: RUN_FAILED,
  Error: 'the connection to the manager was lost: the command is stopped, and may not have finished',
}

/**
 * Connects this terminal to the stream of `service run`, and returns the command's result. With `sigProxy` the command
 * gets the signals of this process, once it has started.
 */
export async function streamRun(
  socket: Duplex,
  { tty, stdin, sigProxy }: Pick<AttachedStreams, 'tty' | 'stdin'> & { readonly sigProxy: boolean },
): Promise<RunResult> {
  const frames = new FrameStream(socket, { clock: systemClock, side: 'runClient' })
  const nextFrame = (): Promise<Frame | null> => frames.read().catch(() => null)
  const input = new WindowedInput(frames)
  let result = LOST
  let signalTimer: Timer | null = null
  const cancelSignalTimer = (): void => {
    signalTimer?.cancel()
    signalTimer = null
  }
  const sendSignal = async (signal: string): Promise<void> => {
    frames.send(RunFrame.signal, signal)
    if (signal === 'SIGCONT') return
    signalTimer ??= systemClock.after(SIGNAL_TIMEOUT_MS, () => {
      result = {
        ExitCode: RUN_FAILED,
        Error: `the container's node has not confirmed ${signal}: the command is stopped`,
      }
      frames.close()
    })
  }
  let stopProxy = (): void => {}
  async function* output(): AsyncGenerator<Buffer> {
    for (let frame = await nextFrame(); frame; frame = await nextFrame()) {
      if (frame.type === RunFrame.result) {
        result = JSON.parse(frame.payload.toString()) as RunResult
        return
      }
      if (frame.type === RunFrame.signal) cancelSignalTimer()
      if (frame.type === RunFrame.ack) input.acknowledge()
      if (frame.type === RunFrame.stdout || frame.type === RunFrame.stderr)
        yield tty ? frame.payload : FRAME_FORMAT.encode(frame.type, frame.payload)
    }
  }
  input.on('error', () => frames.close())
  try {
    // Until the start the terminal is not raw, so that Ctrl-C ends a long pull.
    const first = await nextFrame()
    if (first?.type !== RunFrame.started) return first ? (JSON.parse(first.payload.toString()) as RunResult) : LOST
    if (sigProxy) stopProxy = proxySignals(sendSignal)
    const streams = duplexOf({ readable: Readable.from(output(), { objectMode: false }), writable: input })
    const how = await streamTerminal({ socket: streams, tty, stdin, detachKeys: DETACH_KEYS }, async (columns, rows) =>
      frames.send(RunFrame.resize, `${columns} ${rows}`),
    )
    return how === 'ended' ? result : { ExitCode: RUN_FAILED, Error: 'read escape sequence: the command is stopped' }
  } finally {
    stopProxy()
    cancelSignalTimer()
    frames.close()
  }
}

/** The command's standard input. It waits while `STDIN_WINDOW` frames are unacknowledged. */
class WindowedInput extends Writable {
  #unacknowledged = 0
  #resume: (() => void) | null = null

  constructor(private readonly frames: FrameStream) {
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
      this.frames.send(RunFrame.stdin, data)
      this.#unacknowledged++
    }
    if (this.#unacknowledged < STDIN_WINDOW) done()
    else this.#resume = done
  }

  override _final(done: () => void): void {
    this.frames.send(RunFrame.stdin)
    done()
  }
}
