import { normalize } from 'node:path'
import type { CommandOptions, Laptop, RunningCommand } from '../../operator/contract.js'
import type { Simulation } from '../../simulation.js'
import { Command } from './command.js'

export class SimulatedLaptop implements Laptop {
  readonly home: string
  /** For each checkout of `GitCheckout`, the real directory that has its repository. */
  readonly repositories = new Map<string, string>()
  readonly #directory: string

  constructor(
    readonly sim: Simulation,
    readonly name: string,
  ) {
    this.#directory = `${sim.directory}/laptops/${name}`
    this.home = `${this.#directory}/home`
    for (const path of [this.home, this.pathOf('/tmp')]) sim.files.makeDirectory(path)
  }

  start(args: readonly string[], options: CommandOptions): RunningCommand {
    return new Command(this, args, options)
  }

  /** Where the run has an absolute path of this laptop. Its commands see neither the real machine nor the hosts. */
  pathOf(path: string): string {
    const directory = `${normalize(path).replace(/\/$/, '')}/`
    const isOwn = directory.startsWith(`${this.#directory}/`) || this.#directory.startsWith(directory)
    return isOwn ? path : `${this.#directory}/root${normalize(path)}`
  }
}
