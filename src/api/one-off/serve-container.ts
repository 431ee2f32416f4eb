import type { Duplex } from 'node:stream'
import {
  RUN_SILENCE_MAX_MS,
  RunFrame,
  type RunResult,
  readRunFrames,
  runFrame,
  STDIN_WINDOW,
} from '../../common/api/run-stream.js'
import { invalid, type Timer } from '../../common/index.js'
import type { Attachment } from '../../engine/index.js'
import type { ApiModules } from '../contract.js'
import { writeChunk } from '../streams.js'

type Modules = Pick<ApiModules, 'engine' | 'clock' | 'logger'>

/** A one-off container that has not started yet, and the connection to its client. */
interface Run {
  readonly id: string
  readonly attachment: Attachment
  readonly socket: Duplex
}

/**
 * Connects a one-off container to its client, on the container's node. When the connection ends or falls silent, it stops
 * and removes the container. That needs no manager.
 */
export async function serveOneOffContainer(m: Modules, run: Run): Promise<void> {
  const { containers } = m.engine
  const { id, attachment, socket } = run
  const closed = new AbortController()
  const log = (error: unknown): void =>
    m.logger.debug('call for one-off container failed', { id, error: String(error) })
  // The manager learns of a failed start from the task's status.
  sendOutput(m, run, closed.signal).catch(log)
  await receiveInput(m, run).catch(log)
  closed.abort()
  socket.destroy()
  // The container may have exited, and the agent may have removed it with its task.
  await containers.stop(id).catch(log)
  // Closing ends the command's stdin. Before the stop, it would take truncated input for complete.
  attachment.close()
  await containers.remove(id, { force: true, volumes: true, link: false }).catch(log)
}

async function sendOutput({ engine }: Modules, { id, attachment, socket }: Run, signal: AbortSignal): Promise<void> {
  const copy = async (): Promise<void> => {
    for await (const { stream, data } of attachment.output) await writeChunk(socket, runFrame(RunFrame[stream], data))
  }
  const exited = engine.containers
    .wait(id, 'next-exit', signal)
    .then((exit) => ({ ...exit, hasRun: engine.containers.get(id).hasBeenStartedBefore }))
  const [{ exitCode, error, hasRun }] = await Promise.all([exited, copy()])
  // The removal of a container that has never run also ends the wait, with status 0.
  if (error !== '' || !hasRun) return
  const result: RunResult = { ExitCode: exitCode }
  await writeChunk(socket, runFrame(RunFrame.result, JSON.stringify(result)))
}

async function receiveInput({ engine, clock }: Modules, { id, attachment: { stdin }, socket }: Run): Promise<void> {
  const startTimer = (): Timer => clock.after(RUN_SILENCE_MAX_MS, () => socket.destroy())
  let timer = startTimer()
  let unacknowledged = 0
  const acknowledge = (): void => {
    unacknowledged--
    if (socket.writable) socket.write(runFrame(RunFrame.ack))
  }
  // A command need not read its input.
  stdin?.on('error', () => {})
  try {
    for await (const { type, data } of readRunFrames(socket)) {
      timer.cancel()
      timer = startTimer()
      if (type === RunFrame.resize) {
        const [, columns, rows] = /^(\d{1,4}) (\d{1,4})$/.exec(data.toString()) ?? []
        // It fails before the start and after the exit.
        if (rows) await engine.containers.resize(id, Number(columns), Number(rows)).catch(() => {})
      }
      if (type !== RunFrame.stdin) continue
      if (data.length === 0) stdin?.end()
      else if (++unacknowledged > STDIN_WINDOW)
        throw invalid('windowExceeded', 'the client has sent too much unacknowledged input')
      else stdin?.write(data, acknowledge)
    }
  } finally {
    timer.cancel()
  }
}
