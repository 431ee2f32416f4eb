import { spawn } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import type { Clock } from '../common/clock.js'
import { internal, isOutOfSpace, unavailable } from '../common/errors.js'

/** How often `onBytes` is called, in ms. */
const PROGRESS_MS = 500
const STDERR_CHARACTERS_MAX = 16 * 1024

/** How a tree is copied. */
export interface CopyOptions {
  readonly clock: Clock
  /** Ends the copying. The caller has to remove what was copied by then. */
  readonly signal?: AbortSignal
  /** Gets the number of bytes written so far, without blocks that are shared with the source. */
  readonly onBytes?: (bytes: number) => void
  /** Leaves out the flush to disk, for a copy that can be made again after a crash. */
  readonly skipsFlush?: boolean
}

/**
 * Copies the contents of a directory, and its own owner, mode, times and attributes, into another directory. This
 * includes hard links, holes, device nodes and the whiteouts of overlays. If the file system can, both share blocks
 * until one side is written to. Nobody else may write to either side meanwhile. The copy is on disk when this resolves.
 */
export async function copyTree(from: string, to: string, o: CopyOptions): Promise<void> {
  const preserve = '--preserve=mode,ownership,timestamps,links,xattr'
  await run('cp', ['-dR', preserve, '--reflink=auto', '--', `${from}/.`, `${to}/`], `cannot copy ${from}`, o)
  // This is one flush for many thousand files.
  if (!o.skipsFlush) await run('sync', ['-f', to], `cannot copy ${from}`, o)
}

/** Copies one file into a directory, in the same way. */
export async function copyFileInto(from: string, to: string, o: CopyOptions): Promise<void> {
  await run('cp', ['-p', '--reflink=auto', '--', from, `${to}/`], `cannot copy ${from}`, o)
}

async function run(program: string, args: readonly string[], what: string, o: CopyOptions): Promise<void> {
  const child = spawn(program, args, {
    stdio: ['ignore', 'ignore', 'pipe'],
    env: { ...process.env, LC_ALL: 'C' },
    ...(o.signal ? { signal: o.signal, killSignal: 'SIGKILL' } : {}),
  })
  let stderr = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr = (stderr + text).slice(0, STDERR_CHARACTERS_MAX)
  })
  using _timer = o.onBytes && o.clock.every(PROGRESS_MS, () => void written(child.pid).then(o.onBytes, () => {}))
  const status = await new Promise<number | string>((resolve, reject) => {
    child.on('close', (code, signal) => resolve(code ?? signal ?? ''))
    child.on('error', (e) => {
      // An abort kills the process, and "close" follows. A process that never ran has no "close".
      if (child.pid === undefined) reject(e)
    })
  })
  o.signal?.throwIfAborted()
  if (status === 0) return
  const reason = stderr.trim().split('\n')[0] || `${program} exited with ${status}`
  throw (isOutOfSpace(new Error(stderr)) ? unavailable : internal)('copyFailed', `${what}: ${reason}`)
}

/** Bytes that a process has written, as the kernel counts them (proc(5), /proc/PID/io). */
async function written(pid: number | undefined): Promise<number> {
  return Number(/^wchar: (\d+)$/m.exec(await readFile(`/proc/${pid}/io`, 'utf8'))?.[1] ?? 0)
}
