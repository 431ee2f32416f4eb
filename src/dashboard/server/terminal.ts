import type { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { Clock } from '../../common/clock.js'
import type { EngineClient } from '../../common/engine-client.js'
import type { TerminalResize } from '../protocol.js'
import { HttpError, messageOf, withDeadline } from './engine-calls.js'
import { LIMITS } from './options.js'

/** The shell prints its pid first. An exec outlives its connection, so the server has to send SIGHUP itself. */
const SHELL = ['/bin/sh', '-c', 'echo "pid $$"; command -v bash >/dev/null && exec bash; exec /bin/sh']
const PID_LINE = /^pid (\d+)\r?\n/
/** What the output may be while that line is incomplete. */
const PID_LINE_START = /^(?:p|pi|pid|pid \d{0,10}\r?)$/
/** The limit of a close frame (RFC 6455, section 5.5). */
const REASON_BYTES = 123
const SIZE_MAX = 10_000

interface Shell {
  readonly containerId: string
  readonly execId: string
  readonly connection: Duplex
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
  try {
    const { containerId, execId, connection } = await starting
    const pid = await forwardOutput(connection, socket)
    const inspect = engine.get<{ Running: boolean; ExitCode: number | null }>(`/exec/${execId}/json`)
    const { Running, ExitCode } = await withDeadline(inspect, deadline)
    close(socket, 1000, Running ? 'detached from the shell' : `the shell exited with status ${ExitCode}`)
    if (Running && pid !== null) await withDeadline(hangUp(engine, containerId, pid), deadline)
  } catch (e) {
    close(socket, 1011, messageOf(e))
  }
}

async function startShell(engine: EngineClient, taskId: string): Promise<Shell> {
  const { Status } = await engine.get<{ Status: { State: string; ContainerStatus?: { ContainerID: string } } }>(
    `/tasks/${taskId}`,
  )
  const containerId = Status.ContainerStatus?.ContainerID
  if (Status.State !== 'running' || !containerId)
    throw new HttpError(409, `the task is not running: its state is ${Status.State}`)
  const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true, Tty: true }
  const { Id: execId } = await engine.post<{ Id: string }>(`/containers/${containerId}/exec`, {
    body: { ...streams, Env: ['TERM=xterm-256color'], Cmd: SHELL },
  })
  const connection = await engine.hijack(`/exec/${execId}/start`, { body: { Detach: false, Tty: true }, stdin: true })
  return { containerId, execId, connection }
}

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

/** Sends the output no faster than the page reads it, until either side ends. Resolves with the shell's pid. */
async function forwardOutput(connection: Duplex, socket: WebSocket): Promise<number | null> {
  let pid: number | null = null
  /** The output so far, while it may be the start of the line with the pid. */
  let head: Buffer | null = Buffer.alloc(0)
  const isOpen = (): boolean => socket.readyState === socket.OPEN
  // A page that leaves at once must not prevent that the pid is read.
  socket.once('close', () => head === null && connection.destroy())
  try {
    for await (let chunk of connection as AsyncIterable<Buffer>) {
      if (head) {
        head = Buffer.concat([head, chunk])
        const text = head.toString('latin1')
        if (PID_LINE_START.test(text)) continue
        const [line = '', digits] = PID_LINE.exec(text) ?? []
        pid = digits === undefined ? null : Number(digits)
        chunk = head.subarray(line.length)
        head = null
      }
      if (chunk.length > 0) await new Promise((resolve) => socket.send(chunk, resolve))
      if (!isOpen()) break
    }
  } catch (e) {
    if (isOpen()) throw new Error('lost the connection to the engine', { cause: e })
  }
  return pid
}

/** Does what the kernel does when a terminal is closed. */
async function hangUp(engine: EngineClient, containerId: string, pid: number): Promise<void> {
  const body = { Cmd: ['/bin/sh', '-c', `kill -HUP ${pid}`] }
  const { Id } = await engine.post<{ Id: string }>(`/containers/${containerId}/exec`, { body })
  await engine.post(`/exec/${Id}/start`, { body: { Detach: true } })
}

function close(socket: WebSocket, code: number, reason: string): void {
  const bytes = new Uint8Array(REASON_BYTES)
  const { written } = new TextEncoder().encodeInto(reason, bytes)
  socket.close(code, Buffer.from(bytes.subarray(0, written)))
}
