import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'

/** The remote command prints this on standard error, so that the end of the login is known before any response. */
const LOGGED_IN = 'shoal: logged in\n'
const REMOTE_COMMAND = `sh -c 'echo ${LOGGED_IN.trim()} >&2; command -v shoal >/dev/null && exec shoal "$@"; exec docker "$@"' sh`
/** Ctrl-C reaches the whole process group, but the command still needs its connections to stop what it has started. */
const LOCAL_COMMAND = `trap '' INT; exec ssh "$@"`

/** Makes ssh end about 20 s after its host has lost power. */
export const KEEPALIVE = ['-o', 'ServerAliveInterval=5', '-o', 'ServerAliveCountMax=3']

/** By default, sshd drops connections while ten others have not logged in yet (MaxStartups). */
const LOGINS_MAX = 4
/** After this time the next login begins anyway, in ms. A forced command on the server prints no `LOGGED_IN`. */
const LOGIN_TIMEOUT_MS = 10_000

/** The arguments of ssh for ssh://[USER@]HOST[:PORT][/SOCKET]. The path has no characters that a shell interprets. */
export function sshArguments(url: string): string[] | null {
  const [, user, host, port, path] =
    /^ssh:\/\/(?:([^\s:/]+)@)?(\w[\w.-]*|\[[\da-fA-F:.]+\])(?::(\d+))?(?:\/|(\/[\w./@+-]+))?$/.exec(url) ?? []
  if (!host) return null
  return [
    ...(user ? ['-l', user] : []),
    ...(port ? ['-p', port] : []),
    ...['-o', 'ConnectTimeout=30', '-T', '--', host.replace(/^\[|\]$/g, '')],
    `${REMOTE_COMMAND} ${path ? `--host unix://${path} ` : ''}system dial-stdio`,
  ]
}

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
export function dialSsh(args: readonly string[]): Duplex {
  let ssh: ChildProcessWithoutNullStreams | undefined
  const stream: Duplex = new Duplex({
    allowHalfOpen: false,
    // Reads and writes wait for this.
    construct: (done) =>
      void beginLogin()
        .then((endLogin) => {
          ssh = startSsh(args, stream, endLogin)
        })
        .then(() => done(), done),
    read: () => void ssh!.stdout.resume(),
    write: (chunk: Buffer, _encoding, done) => void ssh!.stdin.write(chunk, () => done()),
    final: (done) => void ssh!.stdin.end(() => done()),
    destroy(error, done) {
      ssh?.kill()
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

/** Starts ssh, and passes its output and its end on to `stream`. */
function startSsh(args: readonly string[], stream: Duplex, endLogin: () => void): ChildProcessWithoutNullStreams {
  const ssh = spawn('/bin/sh', ['-c', LOCAL_COMMAND, 'sh', ...args])
  let stderr = ''
  ssh.stderr.on('data', (b: Buffer) => {
    stderr = (stderr + b).slice(-4096)
    if (stderr.includes(LOGGED_IN)) endLogin()
  })
  ssh.stdout.once('data', endLogin).on('data', (b: Buffer) => stream.push(b) || ssh.stdout.pause())
  // A write fails only if ssh has exited, which is reported below.
  ssh.stdin.on('error', () => {})
  ssh.on('error', (e) => stream.destroy(new Error(`failed to run ssh: ${e.message}`)))
  ssh.on('close', (status, signal) => {
    endLogin()
    const output = stderr.replace(LOGGED_IN, '').trim()
    if (status === 0) stream.push(null)
    else stream.destroy(new Error(`ssh exited with ${signal ?? `status ${status}`}: ${output}`))
  })
  return ssh
}
