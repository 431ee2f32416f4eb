import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { Plan } from '../../../src/build/graph.js'
import type { CacheSource, ImageExport } from '../../../src/build/solver/index.js'
import { busyboxTar, EngineLab, whyNoEngine } from '../../engine/support/lab.js'
import { testProgram } from '../../support/test-program.js'
import type { BuildOutcome, ClientData, ScopeData } from './engine-host.js'

type Outcome = BuildOutcome & { readonly files: Readonly<Record<string, string>> }

export interface BuildOptions {
  /** For `cancel`. */
  readonly id?: string
  readonly client?: ClientData
  readonly image?: ImageExport
  readonly cacheFrom?: readonly (string | CacheSource)[]
  /** The daemon dies when so many events were told. */
  readonly killAt?: number
  readonly scope?: ScopeData
  /** Paths of the result whose contents are reported. */
  readonly files?: readonly string[]
}

/** A host of a test file's own, with an engine, a solver and the image `base:1`, which is busybox. */
export class SolverLab {
  host!: EngineLab

  async open(): Promise<void> {
    this.host = await EngineLab.open(testProgram('build/solver/engine-host.js'))
    await this.host.startDaemon()
    await this.host.call('importImage', busyboxTar(this.host.root), 'base:1', ['CMD ["sh"]'])
  }

  build(plan: Plan, options: BuildOptions = {}): Promise<Outcome> {
    return this.host.call('build', plan, options)
  }

  /** A directory of a client. */
  folder(name: string, files: Readonly<Record<string, string>>): string {
    const root = join(this.host.root, 'clients', name)
    mkdirSync(root, { recursive: true })
    for (const [file, text] of Object.entries(files)) {
      mkdirSync(join(root, file, '..'), { recursive: true })
      writeFileSync(join(root, file), text)
    }
    return root
  }
}

/** Call it once a file, at its beginning. Tests that need the lab are skipped where it cannot be. */
export function solverLab(): { readonly it: typeof test.serial; readonly lab: SolverLab } {
  const reason = whyNoEngine()
  if (reason) console.log(`skipped: ${reason}`)
  const lab = new SolverLab()
  test.before(async () => {
    if (!reason) await lab.open()
  })
  test.after.always(async () => {
    await lab.host?.close()
  })
  return { it: (reason ? test.serial.skip : test.serial) as typeof test.serial, lab }
}

/** Names of steps that were not found in the cache. */
export const ran = (o: BuildOutcome): string[] =>
  o.vertices.filter((v) => !v.isCached && !/^(?:\[internal\]|importing )/.test(v.name)).map((v) => v.name)

export const named = (...names: string[]): ImageExport => ({ names, epoch: null, hasInlineCache: false })
