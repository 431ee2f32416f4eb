import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import type { Duplex } from 'node:stream'
import { demux } from '../common/api/engine-client.js'
import { Exit } from './command.js'
import { readOptionalConfig } from './config-file.js'

export { demux }

/** A connection to a container's streams. */
export interface AttachedStreams {
  readonly socket: Duplex
  readonly tty: boolean
  readonly stdin: boolean
  /** The keys that detach: "ctrl-p,ctrl-q"; "" for the configured or default ones. */
  readonly detachKeys: string
}

/** The bytes of detach keys such as "ctrl-p,ctrl-q" or "a,b". */
export function detachBytes(keys: string): number[] {
  return keys.split(',').map((k) => {
    const ctrl = /^ctrl-([a-z@[\\\]^_])$/.exec(k)
    if (ctrl) return ctrl[1]!.toUpperCase().charCodeAt(0) - 64
    if (k.length === 1 && k.charCodeAt(0) < 128) return k.charCodeAt(0)
    throw new Exit(125, `invalid detach keys (${keys}) provided: Unknown character: '${k}'`)
  })
}

/**
 * Passes typed bytes on and watches for the detach keys. Bytes that may begin them are held back until it is clear
 * whether they do.
 */
export function detachWatch(keys: readonly number[]): (typed: Buffer) => { pass: Buffer; detached: boolean } {
  let matched = 0
  return (typed) => {
    const pass: number[] = []
    for (const byte of typed) {
      if (byte === keys[matched]) {
        matched++
        if (matched === keys.length) return { pass: Buffer.from(pass), detached: true }
        continue
      }
      pass.push(...keys.slice(0, matched))
      matched = 0
      if (byte === keys[0] && keys.length > 1) matched = 1
      else pass.push(byte)
    }
    return { pass: Buffer.from(pass), detached: false }
  }
}

/**
 * Connects this terminal with a container's streams, until the other side ends or the detach keys are typed. With a
 * tty, the terminal is put into raw mode and the container's terminal follows its size.
 */
export async function streamTerminal(
  s: AttachedStreams,
  resize: (width: number, height: number) => Promise<unknown>,
): Promise<'ended' | 'detached'> {
  const keys = detachBytes(s.detachKeys || readOptionalConfig().detachKeys || 'ctrl-p,ctrl-q')
  const raw = s.tty && s.stdin && process.stdin.isTTY === true
  if (raw) {
    process.stdin.setRawMode(true)
    // Node leaves the translation of line ends on, but the container's terminal has already done it. Without stty the
    // output only looks odd.
    spawnSync('stty', ['-opost'], { stdio: ['inherit', 'ignore', 'ignore'] })
  }
  const resized = (): void => {
    const { columns, rows } = process.stdout
    if (columns && rows) resize(columns, rows).catch(() => {}) // if the process is gone, its end is reported elsewhere
  }
  if (s.tty && process.stdout.isTTY) {
    resized()
    process.stdout.on('resize', resized)
  }
  const watch = s.tty ? detachWatch(keys) : null
  let detach = (): void => {}
  const detached = new Promise<'detached'>((resolve) => {
    detach = () => resolve('detached')
  })
  const typed = (chunk: Buffer): void => {
    const { pass, detached: left } = watch ? watch(chunk) : { pass: chunk, detached: false }
    if (pass.length > 0 && !s.socket.write(pass)) {
      process.stdin.pause()
      s.socket.once('drain', () => process.stdin.resume())
    }
    // What was typed before the keys is sent first.
    if (left) s.socket.write('', () => detach())
  }
  const typedAll = (): void => void s.socket.end()
  // An earlier question has paused the input.
  if (s.stdin) process.stdin.on('data', typed).once('end', typedAll).once('error', typedAll).resume()
  // A reset after the last byte is a normal end, since the exit status is asked for separately.
  s.socket.on('error', () => {})
  const output = (async (): Promise<'ended'> => {
    if (s.tty) {
      for await (const chunk of s.socket) if (!process.stdout.write(chunk)) await once(process.stdout, 'drain')
    } else await demux(s.socket, process.stdout, process.stderr)
    return 'ended'
  })().catch((e: NodeJS.ErrnoException): 'ended' => {
    if (e.code === 'ERR_STREAM_PREMATURE_CLOSE' || e.code === 'ECONNRESET' || e.code === 'EPIPE') return 'ended'
    throw e
  })
  try {
    return await Promise.race([output, detached])
  } finally {
    process.stdout.off('resize', resized)
    if (raw) process.stdin.setRawMode(false)
    if (s.stdin) {
      process.stdin.off('data', typed)
      process.stdin.pause()
    }
  }
}

/** Passes the signals that this program gets to the container (--sig-proxy). The returned function stops that. */
export function proxySignals(kill: (signal: string) => Promise<unknown>): () => void {
  const passed = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGCONT', 'SIGALRM'] as const
  const handlers = passed.map((signal) => {
    const handler = (): void => {
      kill(signal).catch(() => {}) // it ended before the signal arrived
    }
    process.on(signal, handler)
    return () => process.off(signal, handler)
  })
  return () => {
    for (const off of handlers) off()
  }
}
