import { spawn } from 'node:child_process'
import { connect, isIP, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import type { Target } from './host.js'

/** How to reach a daemon. */
export interface Dialer {
  /** The value of the Host header. */
  readonly authority: string
  /** Opens a new connection. Failures are emitted as its `error` event. */
  dial(): Duplex
}

/** The path of the target's socket; null if it is not a unix socket. */
export const socketOf = (t: Target): string | null => /^unix:\/\/(.*)$/.exec(t.host)?.[1] ?? null

/** The dialer for a unix://, tcp:// or ssh:// host; null if the address is invalid. */
export function dialerFor(t: Target): Dialer | null {
  const path = socketOf(t)
  if (path !== null) return { authority: 'docker', dial: () => connect({ path }) }
  if (t.host.startsWith('ssh://')) {
    const args = sshArguments(t.host)
    return args && { authority: 'docker', dial: () => dialSsh(args) }
  }
  const [, host, given] = /^(?:tcp|http|https):\/\/\[?([^\]/]*?)\]?(?::(\d+))?\/?$/.exec(t.host) ?? []
  if (!host) return null
  const isTls = t.tls !== null || t.host.startsWith('https://')
  const port = Number(given ?? (isTls ? 2376 : 2375))
  return {
    authority: `${host.includes(':') ? `[${host}]` : host}:${port}`,
    dial: () =>
      (isTls
        ? connectTls({ host, port, servername: isIP(host) ? '' : host, ...t.tls })
        : connect({ host, port })
      ).setNoDelay(),
  }
}

const REMOTE_COMMAND = `sh -c 'command -v shoal >/dev/null && exec shoal "$@"; exec docker "$@"' sh`

/** The arguments of ssh for ssh://[USER@]HOST[:PORT][/SOCKET]. The path has no characters that a shell interprets. */
function sshArguments(url: string): string[] | null {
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

/** A connection over the standard input and output of ssh, with the socket methods that http.Agent calls. */
function dialSsh(args: readonly string[]): Duplex {
  const ssh = spawn('ssh', args)
  const stream = new Duplex({
    allowHalfOpen: false,
    read: () => void ssh.stdout.resume(),
    write: (chunk: Buffer, _encoding, done) => void ssh.stdin.write(chunk, () => done()),
    final: (done) => void ssh.stdin.end(() => done()),
    destroy(error, done) {
      ssh.kill()
      done(error)
    },
  })
  let stderr = ''
  ssh.stderr.on('data', (b: Buffer) => {
    stderr = (stderr + b).slice(-4096)
  })
  ssh.stdout.on('data', (b: Buffer) => stream.push(b) || ssh.stdout.pause())
  // A write fails only if ssh has exited, which is reported below.
  ssh.stdin.on('error', () => {})
  ssh.on('error', (e) => stream.destroy(new Error(`failed to run ssh: ${e.message}`)))
  ssh.on('close', (status, signal) => {
    if (status === 0) stream.push(null)
    else stream.destroy(new Error(`ssh exited with ${signal ?? `status ${status}`}: ${stderr.trim()}`))
  })
  const handles = [ssh, ssh.stdin as Socket, ssh.stdout as Socket, ssh.stderr as Socket]
  const forAll = (method: 'ref' | 'unref') => (): void => {
    for (const handle of handles) handle[method]()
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
