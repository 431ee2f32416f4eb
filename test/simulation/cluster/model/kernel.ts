// What the daemons' volume code asks of Linux beside files: programs, the table of mounts, and the time that a flush takes.
import childProcess from 'node:child_process'
import { EventEmitter } from 'node:events'
import { basename } from 'node:path'
import { PassThrough, type Readable, type Writable } from 'node:stream'
import { intBetween } from '../../../../src/common/index.js'
import type { Simulation } from '../simulation.js'
import type { Disk } from './disk.js'
import type { FileSystem } from './file-system.js'
import { type FileHooks, type Replace, replaceFs } from './node-fs.js'
import type { Process } from './process.js'
import { PROGRAMS } from './programs.js'

/** The longest that a flush, or a step of a program, takes. */
const STEP_MS_MAX = 4
/** The daemon looks for these before it creates a volume with a size. */
const HOST_FILES = ['/dev/btrfs-control', '/dev/loop-control', '/usr/local/sbin/btrfs', '/usr/local/sbin/mkfs.btrfs']
const PROCESS_ROOT = /^\/proc\/\d+(?=\/)/
const DAEMON_ROOT = /^.*?\/daemon-\d+(?=\/|$)/

/** One run of a program. */
export interface Invocation {
  readonly sim: Simulation
  readonly files: FileSystem
  readonly disk: Disk
  readonly pid: number
  readonly args: readonly string[]
  readonly stdin: Readable
  readonly stdout: Writable
  /** Lets time pass. It never resolves if the program or its daemon is killed. */
  step(ms?: number): Promise<void>
}

/** Returns what it prints on its standard error. It fails by throwing an error with a `code`. */
export type Program = (invocation: Invocation) => Promise<string | undefined>

interface DaemonRoot {
  readonly process: Process
  readonly disk: Disk
}

/** Each daemon has its host's files under a path of its own. So a path tells whose operation it is. */
export class Kernel implements FileHooks {
  readonly #roots = new Map<string, DaemonRoot>()
  /** The daemon that has started each program, by the program's directory in /proc. */
  readonly #parents = new Map<string, DaemonRoot>()
  readonly #running = new Map<string, Disk>()

  constructor(private readonly sim: Simulation) {
    for (const path of HOST_FILES) sim.files.writeFile(path, '')
    for (const path of ['/sys/fs/btrfs', '/proc/self']) sim.files.makeDirectory(path)
  }

  replaceIo(replace: Replace): void {
    replaceFs(replace, this.sim.files, this)
    replace(childProcess, 'spawn', () => (file, args, options) => this.#spawn(file, args, options?.signal))
  }

  /** Returns the path under which a process has the root directory of a disk. */
  mountFor(process: Process, disk: Disk): string {
    const { directory, files } = this.sim
    const path = `${directory}/${process.host.name}/daemon-${this.sim.next('daemon')}`
    files.makeDirectory(path).mounted = disk.root
    this.#roots.set(path, { process, disk })
    this.#running.set(path, disk)
    process.exited.on(() => this.#running.delete(path))
    return path
  }

  #rootOf(path: string): DaemonRoot | undefined {
    return this.#roots.get(DAEMON_ROOT.exec(path)?.[0] ?? '')
  }

  delay(call: string, path: string): Promise<void> | null {
    const process = this.#rootOf(path)?.process
    const waits = process && (call === 'fsync' || !process.isAlive || process.isFrozen)
    return waits ? process.sleep(intBetween(this.sim.rng, 1, STEP_MS_MAX)) : null
  }

  generate(path: string): string | null {
    if (path === '/proc/sys/kernel/random/boot_id') return 'simulated'
    if (path !== '/proc/self/mountinfo') return null
    let table = ''
    for (const [root, { loopMounts }] of this.#running)
      for (const [point, { id }] of loopMounts)
        table += `${id} 1 0:${id} / ${root}${point.path} rw - btrfs /dev/loop${id} rw\n`
    return table
  }

  /** Returns the part of a ChildProcess that the product uses. */
  #spawn(file: string, args: readonly string[], signal?: AbortSignal): EventEmitter {
    const { sim } = this
    const program = PROGRAMS[basename(file)]
    const owner = [file, ...args]
      .map((path) => this.#rootOf(path) ?? this.#parents.get(PROCESS_ROOT.exec(path)?.[0] ?? ''))
      .find(Boolean)
    if (!program || !owner) throw new TypeError(`${file} ${args.join(' ')} is not simulated`)
    const { process, disk } = owner
    const [stdin, stdout, pid] = [new PassThrough(), new PassThrough(), sim.next('pid')]
    const stderr = Object.assign(new EventEmitter(), { setEncoding: () => stderr })
    this.#parents.set(`/proc/${pid}`, owner)
    let hasExited = false
    const exit = (code: number | null, message = ''): void => {
      if (hasExited) return
      hasExited = true
      signal?.removeEventListener('abort', kill)
      stdin.destroy()
      stdout.end()
      stderr.emit('data', message)
      process.after(0, () => child.emit('close', code, code === null ? 'SIGKILL' : null))
    }
    const kill = (): void => exit(null)
    const child = Object.assign(new EventEmitter(), { pid, stdin, stdout, stderr, kill })
    const step = (ms = intBetween(sim.rng, 1, STEP_MS_MAX)): Promise<void> =>
      new Promise((resolve) => process.after(ms, () => hasExited || resolve()))
    step()
      .then(() => program({ sim, files: sim.files, disk, pid, args, stdin, stdout, step }))
      .then(
        (message) => exit(0, message),
        (error: NodeJS.ErrnoException) => (error.code ? exit(1, error.message) : sim.crash(error)),
      )
    if (signal?.aborted) kill()
    else signal?.addEventListener('abort', kill)
    return child
  }
}
