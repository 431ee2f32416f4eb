// Where the scripts of a preflight check run: over SSH, or on this machine if it is the manager.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'

export interface RunningProgram {
  readonly stdin: Writable
  readonly stdout: Readable
  /** Rejects with the program's error. */
  readonly done: Promise<void>
}

export interface Shell {
  start(script: string): RunningProgram
  /** Returns the name or address by which this machine reaches the host. */
  loginHost(): string
}

export const localShell: Shell = {
  loginHost: () => '127.0.0.1',
  start(script) {
    const child = spawn('/bin/sh', ['-c', script])
    // If the script does not read its input, its exit status says why.
    child.stdin.on('error', () => {})
    const done = Promise.all([once(child, 'close'), text(child.stderr)]).then(([[status], stderr]) => {
      if (status !== 0) throw new Error(stderr.trim())
    })
    return { stdin: child.stdin, stdout: child.stdout, done }
  },
}
