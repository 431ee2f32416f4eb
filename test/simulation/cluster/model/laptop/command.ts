import { EventEmitter } from 'node:events'
import { constants } from 'node:os'
import { Readable, Writable } from 'node:stream'
import type { Timer } from '../../../../../src/common/index.js'
import type { CommandOptions, CommandResult, RunningCommand } from '../../operator/contract.js'
import { OUTSIDE } from '../network.js'
import { Process } from '../process.js'
import { commandBundle } from './command-bundle.js'
import type { SimulatedLaptop } from './laptop.js'
import { requireFor } from './node-modules.js'

type Signal = keyof typeof constants.signals
type Callback = (...args: unknown[]) => void

/** One process of `shoal`. */
export class Command implements RunningCommand {
  readonly ended: Promise<CommandResult>
  readonly process: Process
  /** What its code sees as `process`. */
  readonly nodeProcess: EventEmitter & { exitCode?: number }
  readonly timers = {
    setTimeout: (fn: Callback, ms = 1, ...args: unknown[]) => timeout(this.process.after(ms, () => fn(...args))),
    setInterval: (fn: Callback, ms = 1, ...args: unknown[]) => timeout(this.process.every(ms, () => fn(...args))),
    clearTimeout: (timer?: Timer | null) => timer?.cancel(),
    clearInterval: (timer?: Timer | null) => timer?.cancel(),
  }
  readonly #output = { stdout: [] as Buffer[], stderr: [] as Buffer[] }
  #resolve: (result: CommandResult) => void = () => {}

  constructor(
    readonly laptop: SimulatedLaptop,
    args: readonly string[],
    readonly options: CommandOptions,
  ) {
    const { sim } = laptop
    this.process = new Process(sim.time, { name: OUTSIDE, clockOffsetMs: 0 })
    this.ended = new Promise((resolve) => {
      this.#resolve = resolve
    })
    this.nodeProcess = this.#createNodeProcess(args)
    sim.log(`${laptop.name}: shoal ${args.join(' ')}`)
    this.process.after(0, () =>
      commandBundle().run({
        ...this.timers,
        require: requireFor(this),
        process: this.nodeProcess,
        performance: { now: () => this.process.monotonic() },
      }),
    )
  }

  interrupt(): void {
    this.process.after(0, () => this.#signal('SIGINT'))
  }

  kill(): void {
    this.#end(128 + constants.signals.SIGKILL)
  }

  #signal(signal: Signal): void {
    if (this.process.isAlive && !this.nodeProcess.emit(signal, signal)) this.#end(128 + constants.signals[signal])
  }

  #end(status: number): void {
    if (!this.process.isAlive) return
    this.process.kill()
    const [stdout, stderr] = Object.values(this.#output).map((chunks) => Buffer.concat(chunks).toString())
    this.laptop.sim.log(`${this.laptop.name}: status ${status}\n${stdout}${stderr}`.trimEnd())
    this.#resolve({ status, stdout: stdout!, stderr: stderr! })
  }

  #createNodeProcess(args: readonly string[]): EventEmitter {
    const { cwd, host, env, answers } = this.options
    const isTTY = answers !== undefined
    const outputTo = (chunks: Buffer[]): Writable =>
      new Writable({
        write(chunk: Buffer, _, done) {
          chunks.push(chunk)
          done()
        },
      })
    return Object.assign(new EventEmitter(), {
      argv: ['node', 'shoal', ...args],
      env: {
        HOME: this.laptop.home,
        SHOAL_HOST: `tcp://${host}:2375`,
        // The sessions of BuildKit need HTTP/2, which the simulation lacks.
        DOCKER_BUILDKIT: '0',
        ...env,
      },
      // On Linux, the command would look for the containers of a local engine in /proc.
      ...{ platform: 'darwin', arch: 'x64', pid: 1000, version: process.version, versions: process.versions },
      stdin: Object.assign(
        Readable.from(
          (answers ?? []).map((line) => Buffer.from(`${line}\n`)),
          { objectMode: isTTY },
        ),
        { isTTY },
      ),
      stdout: outputTo(this.#output.stdout),
      stderr: Object.assign(outputTo(this.#output.stderr), { isTTY }),
      cwd: () => cwd,
      getuid: () => 1000,
      getgid: () => 1000,
      umask: () => 0o022,
      nextTick: (fn: Callback, ...rest: unknown[]) => process.nextTick(fn, ...rest),
      kill: (_pid: number, signal: Signal) => this.#signal(signal),
      exit: (status = this.nodeProcess.exitCode ?? 0) => {
        if (this.process.isAlive) this.nodeProcess.emit('exit', status)
        this.#end(status)
      },
    })
  }
}

/** A timer with the methods that Node's have. */
function timeout(timer: Timer): Timer {
  return Object.assign(timer, { ref: () => timer, unref: () => timer })
}
