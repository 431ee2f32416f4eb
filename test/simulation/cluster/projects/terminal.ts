import { PhaseState } from '#proto'
import { unavailable } from '../../../../src/common/index.js'
import type { CommandOptions, CommandResult, RunningCommand } from '../operator/contract.js'
import { runStep } from '../run.js'
import type { Simulation } from '../simulation.js'
import type { Checkout } from './checkout.js'
import { JobRuns } from './migrations.js'
import type { CommandStep, Disturbance, Fault } from './steps.js'
import { Violation } from './violation.js'

/** A command that has not ended by then waits without a limit. In ms. */
const COMMAND_LIMIT_MS = 20 * 60_000
/** The commands that wait for a migration without a limit. */
const WAITS_FOR_MIGRATION =
  /^(deploy|stack wait|compose (up|start|restart)|service (update|rollback))(?!.*--wait-timeout)/
/** How long a person watches a migration that hangs before they kill the command, in ms. */
export const PATIENCE_MS = 15_000

/** A command that has ended. */
export interface Command extends CommandResult {
  readonly line: string
  readonly args: readonly string[]
  readonly checkout: Checkout
  readonly host: string
  readonly user: string | undefined
  /** The standard output and the standard error together. */
  readonly output: string
  readonly beganMs: number
  readonly requests: number
  /** Whether a signal, a fault or another command has come in between. */
  readonly isDisturbed: boolean
  /** How many rows the application has written meanwhile. */
  readonly rows: number
  /** The place where a migration hangs, if the command has been killed for that. */
  readonly hangsIn: 'production' | 'rehearsal' | null
}

/** The violation of a command that was killed because it did not end. */
export class CommandTimeout extends Violation {
  constructor(readonly command: Command) {
    const { line, output, checkout } = command
    const message = `shoal ${line} has not ended after ${COMMAND_LIMIT_MS / 60_000} minutes: ${lastLines(output)}`
    super('command-end', message, checkout.project.name)
  }
}

type Options = Pick<CommandStep, 'on' | 'as' | 'api' | 'meanwhile'> & {
  /** Carries out `meanwhile.publish`. */
  readonly publish?: (release: string) => Promise<unknown>
  /** Whether it runs during another command. */
  readonly isConcurrent?: boolean
}

/** Runs command lines on laptops. */
export class Terminal {
  /** The faults and commands that have begun during a command. */
  readonly #concurrent: Promise<unknown>[] = []

  constructor(private readonly sim: Simulation) {}

  start(
    line: string,
    checkout: Checkout,
    { on = 'm1', as, api }: Options,
    onRequest?: CommandOptions['onRequest'],
  ): RunningCommand {
    return checkout.laptop.start(confirmed(line).split(' '), {
      cwd: checkout.directory,
      host: on,
      ...(as && { user: as }),
      ...(api && { apiVersion: api }),
      ...(onRequest && { onRequest }),
    })
  }

  /** Runs a command in a checkout. @throws CommandTimeout if the command does not end */
  async run(line: string, checkout: Checkout, options: Options = {}): Promise<Command> {
    const { clock } = this.sim
    const { meanwhile, on: host = 'm1', as: user } = options
    const beganMs = clock.now()
    let requests = 0
    let isDisturbed = false
    const disturb = (): void => {
      if (isDisturbed || !meanwhile) return
      isDisturbed = true
      if (meanwhile.afterMs) this.#concurrent.push(clock.sleep(meanwhile.afterMs).then(() => act(meanwhile)))
      else act(meanwhile)
    }
    const act = (meanwhile: Disturbance): void => {
      const home =
        meanwhile.homeOffSeconds &&
        this.sim.host(this.sim.view().byName('volume', `${checkout.project.name}_data.group`)?.home)
      if (home) this.#concurrent.push(home.powerOff(meanwhile.homeOffSeconds! * 1000))
      if (meanwhile.registryOffSeconds) this.#concurrent.push(this.#limitRegistry(meanwhile.registryOffSeconds))
      if (meanwhile.signal) running[meanwhile.signal === 'INT' ? 'interrupt' : 'kill']()
      if (meanwhile.fault) this.beginFault(meanwhile.fault)
      if (meanwhile.shoal)
        this.#concurrent.push(this.run(meanwhile.shoal, checkout, { isConcurrent: true }).catch((error) => error))
    }
    const isInPhase = (): boolean =>
      this.sim
        .view()
        .list('deployment')
        .some(
          ({ stack, project }) =>
            stack === checkout.project.name &&
            project?.phases.some(({ name, state }) => name === meanwhile?.phase && state === PhaseState.PHASE_RUNNING),
        )
    const running: RunningCommand = this.start(line, checkout, options, (route) => {
      requests++
      if (meanwhile?.publish) {
        if (isDisturbed || (requests !== meanwhile.request && !/^POST .*\/deployments$/.test(route))) return null
        isDisturbed = true
        const update = options.publish?.(meanwhile.publish).catch((error) => error)
        if (update) this.#concurrent.push(update)
        return update
      }
      return (requests === meanwhile?.request || (meanwhile?.phase && isInPhase())) && disturb()
    })
    let isLate = false
    const timer = clock.after(COMMAND_LIMIT_MS, () => {
      isLate = true
      running.kill()
    })
    let hangsIn: Command['hangsIn'] = null
    const watch = clock.every(PATIENCE_MS, () => {
      const stack = /(?:-p|wait) (\S+)/.exec(line)?.[1] ?? checkout.project.name
      // A backup that a deploy has interrupted is repeated after that deploy.
      const waits = WAITS_FOR_MIGRATION.test(line) || (options.isConcurrent && line.startsWith('backup run'))
      hangsIn = waits ? this.sim.state(JobRuns).hangsIn(stack) : null
      if (!hangsIn) return
      isDisturbed = true
      running.kill()
    })
    const result = await running.ended
    timer.cancel()
    watch.cancel()
    const output = result.stdout + result.stderr
    const command = {
      ...result,
      line,
      args: line.split(' '),
      checkout,
      host,
      user,
      output,
      beganMs,
      requests,
      isDisturbed,
      rows: 0,
      hangsIn,
    }
    if (isLate) throw new CommandTimeout(command)
    return command
  }

  /** Runs a command that prints a JSON value on each line, or one in all. Returns none if it prints nothing. */
  async query<T>(line: string, checkout: Checkout): Promise<T[]> {
    const { stdout } = await this.run(line, checkout)
    if (/^[[{]\n/.test(stdout)) return [JSON.parse(stdout)].flat()
    return stdout.split('\n').flatMap((text) => (text ? JSON.parse(text) : []))
  }

  async #limitRegistry(seconds: number): Promise<void> {
    this.sim.registry.failure = unavailable('tooManyRequests', 'toomanyrequests: too many requests')
    await this.sim.clock.sleep(seconds * 1000)
    this.sim.registry.failure = null
  }

  beginFault({ name, seconds, victim, seed }: Fault): void {
    this.#concurrent.push(runStep(this.sim, { name, durationS: seconds, victim, seed }))
  }

  /** Waits for the end of the faults and commands that have begun during commands. @throws like `run` */
  async awaitConcurrent(): Promise<void> {
    const error = (await Promise.all(this.#concurrent.splice(0))).find((result) => result instanceof Error)
    if (error) throw error
    // A delayed disturbance begins its fault only now.
    if (this.#concurrent.length > 0) await this.awaitConcurrent()
  }
}

/** Adds the flag that answers a command's question, since the simulation has no terminal. */
const confirmed = (line: string): string =>
  line.replace(/^(deploy|compose run)\b/, '$& --yes').replace(/^stack rollback(?!.*--(with-data|force))/, '$& --force')

export const lastLines = (output: string): string => output.trim().split('\n').slice(-3).join(' | ')
