import type { Readable } from 'node:stream'
import type { WebSocket } from 'ws'
import type { EngineClient } from '../../common/api/engine-client.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import type { Clock } from '../../common/clock.js'
import { logLines } from '../../common/log-lines.js'
import type { LogLine, LogMessage } from '../protocol.js'
import { messageOf, withDeadline } from './engine-calls.js'
import { LIMITS } from './options.js'
import { timeMs } from './views.js'

/** Reading waits while a message of this size is sent, in characters. */
const MESSAGE_LENGTH = 64 * 1024
/** How long lines are collected for a message, in ms. */
const COALESCE_MS = 20

export interface LogSource {
  readonly kind: 'service' | 'task'
  readonly id: string
  /** How many tasks have a log. */
  readonly tasks: number
}

/** Sends a log to the page, no faster than it is read. Resolves when the log has ended or the socket is closed. */
export async function sendLog(
  socket: WebSocket,
  source: LogSource,
  { engine, clock }: { readonly engine: EngineClient; readonly clock: Clock },
): Promise<void> {
  const send = (message: LogMessage): Promise<void> =>
    new Promise((resolve) => socket.send(JSON.stringify(message), () => resolve()))
  let lines: LogLine[] = []
  let length = 0
  let sent = Promise.resolve()
  const flush = (): void => {
    if (lines.length > 0) sent = send({ lines })
    lines = []
    length = 0
  }
  try {
    const { stream, isTty } = await withDeadline(openLog(engine, source), {
      clock,
      timeoutMs: LIMITS.callTimeoutMs,
      discard: (late) => late.stream.destroy(),
    })
    if (socket.readyState !== socket.OPEN) return void stream.destroy()
    socket.once('close', () => stream.destroy())
    for await (const { isStderr, line } of logLines(stream, isTty, LIMITS.logLineLength)) {
      if (lines.push(parseLine(line, isStderr)) === 1) clock.after(COALESCE_MS, flush)
      length += line.length
      if (length >= MESSAGE_LENGTH) flush()
      await sent
    }
    flush()
  } catch (e) {
    flush()
    const isReset = (e as NodeJS.ErrnoException).code === 'ECONNRESET'
    await send({ error: isReset ? `lost the connection to ${engine.host}` : messageOf(e) })
  }
  socket.close(1000)
}

async function openLog(engine: EngineClient, source: LogSource): Promise<{ stream: Readable; isTty: boolean }> {
  const path = `/${source.kind}s/${source.id}`
  const template =
    source.kind === 'service'
      ? (await engine.get<ServiceJson>(path)).Spec.TaskTemplate
      : (await engine.get<TaskJson>(path)).Spec
  const tail = Math.min(LIMITS.taskLogLines, Math.ceil(LIMITS.serviceLogLines / source.tasks))
  const query = { stdout: true, stderr: true, follow: true, timestamps: true, details: true, deleted: true, tail }
  return { stream: await engine.stream('GET', `${path}/logs`, { query }), isTty: template?.ContainerSpec?.TTY === true }
}

/** A line is "TIME ATTRIBUTES TEXT". The other attributes stay here: the log option `env` puts variables there. */
function parseLine(line: string, isStderr: boolean): LogLine {
  const [prefix = '', time, attributes = ''] = /^(\S+) (\S*) /.exec(line) ?? []
  return {
    timeMs: timeMs(time),
    taskId: /(?:^|,)com\.docker\.swarm\.task\.id=(\w+)/.exec(attributes)?.[1] ?? '',
    stream: isStderr ? 'stderr' : 'stdout',
    text: line.slice(prefix.length),
  }
}
