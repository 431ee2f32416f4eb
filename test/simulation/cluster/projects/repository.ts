// A real git repository of the project "shop", whose checkouts deploy to a simulated cluster.
import { hash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Checkout } from '../operator/checkout.js'
import type { CommandOptions } from '../operator/contract.js'
import { GitCheckout } from '../operator/git-checkout.js'
import type { Simulation } from '../simulation.js'
import { REPOSITORY } from './project.js'

type Files = Readonly<Record<string, string>>

/** A command polls the cluster during the monitor period of each update, so a short one saves CPU time. */
export const SERVER = { image: `${REPOSITORY}:1`, restart: 'always', deploy: { update_config: { monitor: '1s' } } }
/** The tests' git has no LFS filter, so a checkout has the pointer only if a test writes it. */
export const LFS_ATTRIBUTES = { '.gitattributes': '*.jpg filter=lfs -text' }

export const lfsPointer = (text: string): string =>
  `version https://git-lfs.github.com/spec/v1\noid sha256:${hash('sha256', text)}\nsize ${text.length}\n`

export const composeFile = (services: object): Files => ({ 'compose.yaml': JSON.stringify({ name: 'shop', services }) })

/** Reads a file in the container of `web`. */
export const fileOf = (sim: Simulation, path: string): string | null => sim.containers('shop_web')[0]!.files.read(path)

/** Returns the standard error of a command that exits with 1, or else its status. */
export async function refusal(checkout: Checkout, line: string, options?: Partial<CommandOptions>): Promise<string> {
  const { status, stdout, stderr } = await checkout.run(line, options)
  return status === 1 ? stderr : `exit status ${status} with ${stdout.length + stderr.length} characters`
}

const top = mkdtempSync(join(tmpdir(), 'shoal-git-'))
process.on('exit', () => rmSync(top, { recursive: true }))
let checkouts = 0

export class Repository {
  /** The checkout that has made the first commit. */
  readonly laptop: GitCheckout

  constructor(
    private readonly sim: Simulation,
    files: Files,
  ) {
    this.laptop = this.#newCheckout()
    this.laptop.commit(files)
  }

  /** Returns a new clone. `flags` are those of `git clone`. */
  clone(...flags: string[]): GitCheckout {
    const clone = this.#newCheckout()
    clone.git('clone', ...flags, `file://${this.laptop.repository}`, '.')
    return clone
  }

  /** Commits a new submodule, which has the file "index". */
  addSubmodule(path: string): void {
    const other = this.#newCheckout()
    other.commit({ index: path })
    this.laptop.git('submodule', 'add', other.repository, path)
    this.laptop.commit({})
  }

  #newCheckout(): GitCheckout {
    const name = `checkout-${++checkouts}`
    return new GitCheckout(this.sim, name, join(top, name))
  }
}
