import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { commitAll, git } from '../../../support/git.js'
import type { SimulatedLaptop } from '../model/laptop/laptop.js'
import type { Simulation } from '../simulation.js'
import { Checkout } from './checkout.js'

type Files = Readonly<Record<string, string>>

/** A checkout of a real repository. Git cannot read the simulation's files, so it runs in a directory that has the same ones. */
export class GitCheckout extends Checkout {
  /** @param repository a real directory, which the caller removes */
  constructor(
    sim: Simulation,
    name: string,
    readonly repository: string,
  ) {
    super(sim, name)
    mkdirSync(repository, { recursive: true })
    ;(sim.laptop('ann') as SimulatedLaptop).repositories.set(this.directory, repository)
  }

  git(...args: string[]): void {
    git(this.repository, ...args)
    this.#copy()
  }

  /** Changes the working tree. */
  edit(files: Files, ...deleted: string[]): void {
    for (const path of deleted) rmSync(join(this.repository, path), { recursive: true })
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.repository, path)), { recursive: true })
      writeFileSync(join(this.repository, path), text)
    }
    this.#copy()
  }

  /** Changes the working tree, and commits all of it. */
  commit(files: Files, ...deleted: string[]): void {
    this.edit(files, ...deleted)
    commitAll(this.repository)
    this.#copy()
  }

  /** Gives the laptop the working tree, with an empty file for each `.git`. */
  #copy(path = ''): void {
    const [from, to] = [join(this.repository, path), join(this.directory, path)]
    mkdirSync(to, { recursive: true })
    const entries = readdirSync(from, { withFileTypes: true })
    for (const name of readdirSync(to))
      if (!entries.some((entry) => entry.name === name)) rmSync(join(to, name), { recursive: true })
    for (const entry of entries)
      if (entry.name === '.git') writeFileSync(join(to, entry.name), '')
      else if (entry.isDirectory()) this.#copy(join(path, entry.name))
      else writeFileSync(join(to, entry.name), readFileSync(join(from, entry.name)))
  }
}
