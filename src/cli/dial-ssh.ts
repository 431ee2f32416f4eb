import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { LoginOutputFilter } from './login-output.js'
import { SESSION_REFUSED, type SshClient } from './ssh-client.js'
import { SshExitError } from './ssh-control-master.js'

/** The remote command prints this on standard error, so that the end of the login is known before any response. */
export const LOGGED_IN = 'shoal: logged in'
const REMOTE_COMMAND = `sh -c 'echo ${LOGGED_IN} >&2; command -v shoal >/dev/null && exec shoal "$@"; exec docker "$@"' sh`
/** The start of the daemon's output: an HTTP/1 status line, or the SETTINGS frame of HTTP/2. */
const FIRST_RESPONSE = /(?=HTTP\/1\.[01] \d{3}|\0\0..\0{5})/s

/** Makes ssh end about 20 s after its host has lost power. */
export const KEEPALIVE = ['ServerAliveInterval=5', 'ServerAliveCountMax=3']

/** By default, sshd drops connections while ten others have not logged in yet (MaxStartups). */
const LOGINS_MAX = 4
/** After this time the next login begins anyway, in ms. A forced command on the server prints no `LOGGED_IN`. */
const LOGIN_TIMEOUT_MS = 10_000

/** More than a pipe holds, so ssh has begun to read its input once it has accepted this much. */
const UNREAD_BYTES_MAX = 4 * 1024 * 1024

/** The remote command that connects its standard streams to the daemon, at `socket` or at the default address. */
export const dialCommand = (socket: string | undefined): string =>
  `${REMOTE_COMMAND} ${socket ? `--host unix://${socket} ` : ''}system dial-stdio`

let logins = 0
const waiting: (() => void)[] = []

/** Waits until fewer than `LOGINS_MAX` logins are in progress. The returned function ends this one; it is idempotent. */
async function beginLogin(): Promise<() => void> {
  if (logins < LOGINS_MAX) logins++
  else await new Promise<void>((resolve) => waiting.push(resolve))
  let isOver = false
  const end = (): void => {
    if (isOver) return
    isOver = true
    const next = waiting.shift()
    if (next) next()
    else logins--
  }
  setTimeout(end, LOGIN_TIMEOUT_MS).unref()
  return end
}

/** A connection over the standard input and output of ssh, with the socket methods that http.Agent calls. */
export function dialSsh(client: SshClient, loginOptions: readonly string[], command: string): Duplex {
  let ssh: ChildProcessWithoutNullStreams | undefined
  /** The input so far, while the session may still be refused. */
  let unread: Buffer[] | null = []
  let acceptedBytes = 0
  let isInputEnded = false
  const open = async (sharing: 'required' | 'off'): Promise<void> => {
    const endLogin = await beginLogin()
    try {
      ssh = await client.openSession(command, { loginOptions, ignoresInterrupt: true, sharing })
      forwardOutput(ssh, stream, endLogin, (error) => {
        if (unread && error.output.includes(SESSION_REFUSED) && !stream.destroyed) opened = open('off')
        else stream.destroy(error)
      })
      for (const chunk of unread ?? []) ssh.stdin.write(chunk)
      if (isInputEnded) ssh.stdin.end()
      if (sharing === 'off') unread = null
      ssh.stdout.once('data', () => {
        unread = null
      })
      if (stream.destroyed) ssh.kill()
    } catch (e) {
      endLogin()
      stream.destroy(e as Error)
    }
  }
  const write = (chunk: Buffer, done: () => void): void => {
    unread?.push(Buffer.from(chunk))
    ssh?.stdin.write(chunk, (error) => {
      // A write that is pending when ssh exits reports no error.
      if (!error && ssh?.stdin.writable) acceptedBytes += chunk.length
      if (acceptedBytes > UNREAD_BYTES_MAX) unread = null
      done()
    })
  }
  const endInput = (): void => {
    isInputEnded = true
    ssh?.stdin.end()
  }
  // Writes wait for the login. `destroy` does not, so that a timeout takes effect at once.
  let opened = open('required')
  const stream: Duplex = new Duplex({
    allowHalfOpen: false,
    read: () => void ssh?.stdout.resume(),
    write: (chunk: Buffer, _encoding, done) => void opened.then(() => write(chunk, done)),
    // Once ssh has exited, `end` never calls back. The stream must still close, or http.Agent would reuse it.
    final: (done) => void opened.then(endInput).then(() => done()),
    destroy(error, done) {
      ssh?.kill()
      // A control master keeps the session open until its output is read or closed.
      ssh?.stdout.destroy()
      done(error)
    },
  })
  const forAll = (method: 'ref' | 'unref') => (): void => {
    for (const handle of ssh ? [ssh, ssh.stdin as Socket, ssh.stdout as Socket, ssh.stderr as Socket] : [])
      handle[method]()
  }
  const ignore = (): Duplex => stream
  return Object.assign(stream, {
    ref: forAll('ref'),
    unref: forAll('unref'),
    setKeepAlive: ignore,
    setNoDelay: ignore,
    setTimeout: ignore,
  })
}

/** Passes the daemon's output and the end of ssh on to `stream`. */
function forwardOutput(
  ssh: ChildProcessWithoutNullStreams,
  stream: Duplex,
  endLogin: () => void,
  onFailure: (error: SshExitError) => void,
): void {
  const login = new LoginOutputFilter(FIRST_RESPONSE)
  let stderr = ''
  ssh.stderr.on('data', (b: Buffer) => {
    stderr = (stderr + b).slice(-4096)
    if (stderr.includes(LOGGED_IN)) endLogin()
  })
  ssh.stdout.once('data', endLogin).on('data', (b: Buffer) => stream.push(login.filter(b)) || ssh.stdout.pause())
  // A write fails only if ssh has exited, which is reported below.
  ssh.stdin.on('error', () => {})
  ssh.on('error', (e) => stream.destroy(new Error(`failed to run ssh: ${e.message}`)))
  ssh.on('close', (status, signal) => {
    endLogin()
    if (status === 0) return void stream.push(null)
    // A forced command may give its reason on standard output.
    const output = `${stderr.replace(`${LOGGED_IN}\n`, '')}${login.hasStarted ? '' : login.skipped}`.trim()
    const fallback = status === 255 ? 'the connection was lost' : ''
    onFailure(new SshExitError(signal ?? `status ${status}`, output || fallback))
  })
}
