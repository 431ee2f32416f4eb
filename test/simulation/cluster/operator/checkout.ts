import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Simulation } from '../simulation.js'
import type { CommandOptions, CommandResult, RunningCommand } from './contract.js'

const TIMEOUT_MS = 300_000

/** A directory on a laptop, in which a script writes files and types commands. By default they go to m1. */
export class Checkout {
  readonly directory: string

  constructor(
    private readonly sim: Simulation,
    name: string,
    files: Readonly<Record<string, string>> = {},
    private readonly laptop = sim.laptop('ann'),
  ) {
    this.directory = `${laptop.home}/${name}`
    mkdirSync(this.directory, { recursive: true })
    this.write(files)
  }

  /** @param files by their relative paths */
  write(files: Readonly<Record<string, string>>): void {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(`${this.directory}/${path}`), { recursive: true })
      writeFileSync(`${this.directory}/${path}`, text)
    }
  }

  /** @param line the arguments of `shoal`, with spaces between them */
  start(line: string, options: Partial<CommandOptions> = {}): RunningCommand {
    return this.laptop.start(line.split(' '), { cwd: this.directory, host: this.sim.hosts[0]!.name, ...options })
  }

  /** Kills a command that takes too long. */
  run(line: string, options?: Partial<CommandOptions>): Promise<CommandResult> {
    const command = this.start(line, options)
    const timeout = this.sim.clock.after(TIMEOUT_MS, () => command.kill())
    return command.ended.finally(() => timeout.cancel())
  }

  /** Returns what the command has printed. @throws unless its status is 0 */
  async succeed(line: string, options?: Partial<CommandOptions>): Promise<string> {
    const { status, stdout, stderr } = await this.run(line, options)
    if (status !== 0) throw new Error(`shoal ${line}: status ${status}\n${stdout}${stderr}`)
    return stdout + stderr
  }
}
