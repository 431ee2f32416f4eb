// The host's programs that work on a volume's file system.
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { conflict } from '../../common/index.js'

const PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin']
const STDERR_CHARS_MAX = 4096

export interface Program {
  readonly stdin: Writable
  readonly stdout: Readable
  /** @throws conflict `programFailed` */
  readonly done: Promise<void>
  /** Resolves when it has exited. */
  kill(): Promise<void>
}

export const hasProgram = (name: string): boolean => PATH.some((dir) => existsSync(join(dir, name)))

export function startProgram(name: string, args: readonly string[], signal?: AbortSignal): Program {
  const child = spawn(name, args, { env: { PATH: PATH.join(':'), LC_ALL: 'C' }, signal, killSignal: 'SIGKILL' })
  let stderr = ''
  const note = (more: string): void => {
    stderr = (stderr + more).slice(0, STDERR_CHARS_MAX)
  }
  child.stderr.setEncoding('utf8').on('data', note)
  child.on('error', (error) => note(hasProgram(name) ? error.message : 'it is not installed'))
  // EPIPE: it has exited, and `done` says why.
  child.stdin.on('error', () => {})
  const done = new Promise<void>((resolve, reject) => {
    child.on('close', (code, killedBy) => {
      if (code === 0) return resolve()
      const reason = /^ERROR: .*/m.exec(stderr)?.[0] ?? stderr.trim().split('\n')[0]
      reject(conflict('programFailed', `${name} failed: ${reason || killedBy || `status ${code}`}`))
    })
  })
  const exited = done.catch(() => {})
  const kill = (): Promise<void> => {
    child.kill('SIGKILL')
    child.stdout.destroy()
    return exited
  }
  return { stdin: child.stdin, stdout: child.stdout, done, kill }
}

/** Returns its output. @throws conflict `programFailed` */
export async function run(name: string, ...args: string[]): Promise<string> {
  const { stdout, done } = startProgram(name, args)
  const [output] = await Promise.all([text(stdout), done])
  return output
}
