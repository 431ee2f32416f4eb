import type { ChildProcess } from 'node:child_process'
import { conflict } from '../../../src/common/index.js'
import { SHOAL } from '../../../src/lab/index.js'
import { netnsPath } from '../../../src/lab/kernel.js'
import { start } from '../../support/run.js'
import { call, clock, type Lab, type LabHost, type Result } from '../support.js'
import type { Declared } from './cluster-state.js'
import type { Command, Observations } from './observations.js'
import type { Timeline } from './timeline.js'

export const COMMAND_FAILED = 'shoalFailed'
const RETRY_DELAY_MS = 4000
const QUERY_TIMEOUT_MS = 10_000

export interface OperatorModules {
  readonly lab: Lab
  readonly declared: Declared
  readonly observations: Observations
  readonly timeline: Timeline
  /** Fires when the run ends. */
  readonly signal: AbortSignal
}

export interface CommandOptions {
  readonly input?: string
  /** By default the managers take turns, also those that are cut off. */
  readonly host?: LabHost
}

/** Runs `shoal` commands and reads the API, on a cluster in any state. */
export class Operator {
  readonly #running = new Set<ChildProcess>()
  #requests = 0

  constructor(private readonly modules: OperatorModules) {
    modules.signal.addEventListener('abort', () => {
      for (const child of this.#running) child.kill('SIGKILL')
    })
  }

  /** Runs a command to its end, however long that takes. */
  async run(args: readonly string[], { input, host = this.#nextManager() }: CommandOptions = {}): Promise<Result> {
    const { observations, timeline, signal } = this.modules
    signal.throwIfAborted()
    const line = `${host.name}: shoal ${args.join(' ').replace(/SWMTKN\S+/, 'TOKEN')}`
    const command: Command = { line, beganMs: Date.now(), endedMs: Infinity }
    observations.commands.push(command)
    timeline.add(`  ${line}`)
    const env = { PATH: process.env.PATH, DOCKER_HOST: `unix://${host.socket}`, DOCKER_CONFIG: '/nonexistent' }
    const { running, done } = start('nsenter', [`--net=${netnsPath(host.netns)}`, SHOAL, ...args], { env, input })
    this.#running.add(running)
    const result = await done.finally(() => this.#running.delete(running))
    command.endedMs = Date.now()
    const error = result.status === 0 ? '' : `: ${result.stderr.trim().split('\n').at(-1)}`
    timeline.add(`  ${line} exited with ${result.status}${error}`, result.stdout + result.stderr)
    signal.throwIfAborted()
    return result
  }

  /** Whether the command has exited with 0. */
  async succeeds(args: readonly string[], options?: CommandOptions): Promise<boolean> {
    return (await this.run(args, options)).status === 0
  }

  /** Returns the output. @throws conflict COMMAND_FAILED unless the command exits with 0 */
  async require(args: readonly string[], options?: CommandOptions): Promise<string> {
    const { status, stdout, stderr } = await this.run(args, options)
    if (status !== 0) throw conflict(COMMAND_FAILED, stderr)
    return stdout
  }

  /** Repeats a command until it exits with 0. */
  async repeat(args: readonly string[], options?: CommandOptions): Promise<void> {
    await this.until(() => this.succeeds(args, options))
  }

  /** Repeats an attempt until it returns true. The run ends it if that takes too long after the last fault. */
  async until(attempt: () => Promise<boolean>): Promise<void> {
    while (!(await attempt())) await clock.sleep(RETRY_DELAY_MS, this.modules.signal)
  }

  /** The first answer that any manager, or the given host, returns. */
  async get<T>(path: string, host?: LabHost): Promise<T> {
    for (; ; await clock.sleep(1000, this.modules.signal)) {
      const answer = await this.tryGet<T>(path, { host })
      if (answer !== null) return answer
    }
  }

  /** Null if the request fails. */
  tryGet<T>(
    path: string,
    { host = this.#nextManager(), timeoutMs = QUERY_TIMEOUT_MS }: { host?: LabHost; timeoutMs?: number } = {},
  ): Promise<T | null> {
    return call<T>(host.socket, 'GET', path, { timeoutMs }).catch(() => null)
  }

  /** Sends a signal to the command that has started last. False if none runs. */
  kill(signal: NodeJS.Signals): boolean {
    return [...this.#running].at(-1)?.kill(signal) ?? false
  }

  #nextManager(): LabHost {
    const { lab, declared } = this.modules
    const managers = lab.plan.hosts.filter((host) => declared.roles[host.name] === 'manager')
    const responsive = managers.filter((host) => lab.isResponsive(host))
    const candidates = responsive.length > 0 ? responsive : managers
    return candidates[this.#requests++ % candidates.length]!
  }
}
