import type { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { EngineClient } from '../../common/api/engine-client.js'
import type { TaskJson } from '../../common/api/task.js'
import type { Clock } from '../../common/clock.js'
import type { TerminalResize } from '../protocol.js'
import { HttpError, messageOf, statusOf, withDeadline } from './engine-calls.js'
import { LIMITS } from './options.js'

/** The shell prints its pid first. An exec outlives its connection, so the server has to send SIGHUP itself. */
const SHELL = ['/bin/sh', '-c', 'echo "pid $$"; command -v bash >/dev/null && exec bash; exec /bin/sh']
const PID_LINE = /^pid (\d+)\r?\n/
const PID_LINE_BYTES = 32
/** The limit of a close frame (RFC 6455, section 5.5). */
const REASON_BYTES = 123
const SIZE_MAX = 10_000

interface Shell {
  readonly containerId: string
  readonly execId: string
  readonly connection: Duplex
  /** Null if the shell has failed to start. */
  readonly pid: number | null
  /** What was read together with the pid. */
  readonly firstOutput: Buffer
}

/** Joins the page's socket with a shell in a task's container. Resolves when both have ended. */
export async function runTerminal(
  socket: WebSocket,
  taskId: string,
  { engine, clock }: { readonly engine: EngineClient; readonly clock: Clock },
): Promise<void> {
  const deadline = { clock, timeoutMs: LIMITS.callTimeoutMs }
  const starting = withDeadline(startShell(engine, taskId), { ...deadline, discard: (s) => s.connection.destroy() })
  forwardInput(socket, starting, engine)
  using _pings = clock.every(LIMITS.pingIntervalMs, () => socket.ping())
  try {
    const shell = await starting
    await forwardOutput(shell, socket)
    const { Running, ExitCode } = await withDeadline(inspect(engine, shell), deadline)
    close(socket, 1000, Running ? 'detached from the shell' : `the shell exited with status ${ExitCode}`)
    if (Running && shell.pid !== null) await withDeadline(hangUp(engine, shell), deadline)
  } catch (e) {
    close(socket, 1011, messageOf(e))
  }
}

async function startShell(engine: EngineClient, taskId: string): Promise<Shell> {
  const { Status } = await engine.get<TaskJson>(`/tasks/${taskId}`)
  const containerId = Status.ContainerStatus?.ContainerID
  if (Status.State !== 'running' || !containerId)
    throw new HttpError(409, `the task is not running: its state is ${Status.State}`)
  const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true, Tty: true }
  const { Id: execId } = await engine.post<{ Id: string }>(`/containers/${containerId}/exec`, {
    body: { ...streams, Env: ['TERM=xterm-256color'], Cmd: SHELL },
  })
  const connection = await engine.hijack(`/exec/${execId}/start`, { body: { Detach: false, Tty: true }, stdin: true })
  connection.on('error', () => {}) // reported by the next read
  return { containerId, execId, connection, ...(await readPid(connection)) }
}

/** No input may be sent before, since the terminal would echo it. */
async function readPid(connection: Duplex): Promise<Pick<Shell, 'pid' | 'firstOutput'>> {
  let output = Buffer.alloc(0)
  for await (const chunk of connection.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    output = Buffer.concat([output, chunk])
    if (output.includes('\n') || output.length > PID_LINE_BYTES) break
  }
  const [line = '', digits] = PID_LINE.exec(output.toString('latin1')) ?? []
  return { pid: digits === undefined ? null : Number(digits), firstOutput: output.subarray(line.length) }
}

const inspect = (engine: EngineClient, { execId }: Shell): Promise<{ Running: boolean; ExitCode: number | null }> =>
  engine.get<{ Running: boolean; ExitCode: number | null }>(`/exec/${execId}/json`).catch((e: unknown) => {
    throw statusOf(e) === 404 ? new HttpError(404, 'the task has stopped') : e
  })

/** Passes on keys and sizes in their order. The socket is paused until the engine has taken each. */
function forwardInput(socket: WebSocket, starting: Promise<Shell>, engine: EngineClient): void {
  let waiting = 0
  let last: Promise<unknown> = Promise.resolve()
  const forward = async (data: Buffer, isBinary: boolean): Promise<unknown> => {
    const { execId, connection } = await starting
    if (isBinary) return new Promise((resolve) => connection.write(data, resolve))
    const size = parseResize(data.toString())
    if (!size) return close(socket, 1008, 'invalid terminal size')
    return engine.post(`/exec/${execId}/resize`, { query: { w: size.columns, h: size.rows } })
  }
  socket.on('message', (data: Buffer, isBinary) => {
    waiting++
    socket.pause()
    last = last
      .then(() => forward(data, isBinary))
      .catch(() => {}) // the shell has ended or never started, which the socket's close reports
      .then(() => --waiting === 0 && socket.resume())
  })
}

function parseResize(text: string): TerminalResize | null {
  try {
    const { columns, rows } = JSON.parse(text) as TerminalResize
    return [columns, rows].every((n) => Number.isInteger(n) && n > 0 && n <= SIZE_MAX) ? { columns, rows } : null
  } catch {
    return null
  }
}

/** Sends the output no faster than the page reads it, until either side ends. */
async function forwardOutput({ connection, firstOutput }: Shell, socket: WebSocket): Promise<void> {
  const isOpen = (): boolean => socket.readyState === socket.OPEN
  if (!isOpen()) return void connection.destroy()
  socket.once('close', () => connection.destroy())
  if (firstOutput.length > 0) socket.send(firstOutput)
  try {
    for await (const chunk of connection as AsyncIterable<Buffer>)
      await new Promise((resolve) => socket.send(chunk, resolve))
  } catch (e) {
    if (isOpen()) throw new Error('lost the connection to the engine', { cause: e })
  }
}

/** Does what the kernel does when a terminal is closed. */
async function hangUp(engine: EngineClient, { containerId, pid }: Shell): Promise<void> {
  const body = { Cmd: ['/bin/sh', '-c', `kill -HUP ${pid}`] }
  const { Id } = await engine.post<{ Id: string }>(`/containers/${containerId}/exec`, { body })
  await engine.post(`/exec/${Id}/start`, { body: { Detach: true } })
}

function close(socket: WebSocket, code: number, reason: string): void {
  const bytes = new Uint8Array(REASON_BYTES)
  const { written } = new TextEncoder().encodeInto(reason, bytes)
  socket.close(code, Buffer.from(bytes.subarray(0, written)))
}
