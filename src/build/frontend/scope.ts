import { posix } from 'node:path'
import { ignoreMatcher } from '../../common/index.js'
import { didYouMean } from '../../common/suggest.js'
import { familiarString, hostPlatform, type ImagePlatform, parsePlatform, parseReference } from '../../runtime/index.js'
import { Expander } from '../dockerfile/expand.js'
import { ExpansionBudget } from '../dockerfile/expansion-budget.js'
import type { BuildFile } from '../graph.js'
import type { Linter } from './checks/linter.js'
import type { FrontendOptions } from './contract.js'
import type { CopyInstruction, From } from './instructions.js'
import type { Dockerfile } from './parse.js'
import { normalPlatform, platformArgs, platformText } from './platform.js'
import { within } from './source-error.js'
import { StepList } from './step-list.js'

/** "docker.io/library/alpine:latest" and "alpine" are one name; null: no image can be called so. */
function familiar(name: string): string | null {
  try {
    return familiarString(parseReference(name)).replace(/:latest$/, '')
  } catch {
    return null
  }
}

/** The arguments from before the first FROM, with the given values or their defaults. */
function globalArgs(
  dockerfile: Dockerfile,
  known: ReadonlyMap<string, string>,
  given: Readonly<Record<string, string>>,
  expander: Expander,
): Map<string, string> {
  const values = new Map(known)
  for (const name of known.keys()) if (Object.hasOwn(given, name)) values.set(name, given[name]!)
  for (const { args, range } of dockerfile.globals)
    for (const { name, value } of args) {
      if (Object.hasOwn(given, name)) values.set(name, given[name]!)
      else if (value !== null)
        values.set(
          name,
          within(dockerfile.file, range, () => expander.expand(value, values).text),
        )
    }
  return values
}

/** What all stages of a build file share. */
export class Scope {
  readonly file: BuildFile
  readonly budget = new ExpansionBudget()
  readonly expander: Expander
  readonly steps = new StepList()
  readonly globals: ReadonlyMap<string, string>
  readonly platform: ImagePlatform
  readonly #declared: ReadonlySet<string>
  readonly #contexts: ReadonlyMap<string, string>
  #isIgnored: ((path: string) => boolean) | null = null

  constructor(
    readonly dockerfile: Dockerfile,
    readonly options: FrontendOptions,
    readonly linter: Linter,
  ) {
    this.file = dockerfile.file
    this.expander = new Expander(dockerfile.escapeWith, this.budget)
    this.platform = options.platform
    const target = options.target || dockerfile.stages.at(-1)!.from.name
    const known = platformArgs(options.buildPlatform ?? hostPlatform(), options.platform, target)
    this.globals = globalArgs(dockerfile, known, options.buildArgs, this.expander)
    this.#declared = new Set([...known.keys(), ...dockerfile.globals.flatMap((g) => g.args.map((a) => a.name))])
    this.#contexts = new Map(
      Object.entries(options.contexts).map(([name, value]) => {
        const [, own = name, platform = ''] = /^(.*?)(::.*)?$/s.exec(name) ?? []
        return [(familiar(own) ?? own) + platform, value]
      }),
    )
    this.#checkDefaults(known)
  }

  /** Checks whether images have names even if the client gives no arguments. */
  #checkDefaults(known: ReadonlyMap<string, string>): void {
    try {
      const defaults = globalArgs(this.dockerfile, known, {}, this.expander)
      for (const { from } of this.dockerfile.stages)
        if (familiar(this.expander.expand(from.image, defaults).text) === null)
          this.linter.warn('InvalidDefaultArgInFrom', from, from.image)
    } catch {
      // A required variable reports its own error: ${TAG:?needed}
    }
  }

  get stageNames(): readonly string[] {
    return this.dockerfile.stages.flatMap(({ from }) => from.name || [])
  }

  /** The named context that replaces an image or a stage; null if none does. */
  context(name: string, platform = this.platform): string | null {
    const key = familiar(name)
    if (key === null || key === 'scratch' || key === 'context') return null
    return this.#contexts.get(`${key}::${platformText(normalPlatform(platform))}`) ?? this.#contexts.get(key) ?? null
  }

  /** Expands a word of FROM. Only arguments from before the first FROM are known there. */
  expandFrom(from: From, part: 'image' | 'platform'): string {
    const { text, set, unset } = this.expander.expand(from[part], this.globals)
    for (const name of unset)
      if (!this.#declared.has(name))
        this.linter.warn('UndefinedArgInFrom', from, name, this.linter.hint(name, this.#declared))
    if (part === 'platform') this.#checkPlatform(from, text, set, unset)
    return text
  }

  /** " (did you mean X?)" for a word of FROM whose variable nobody declared. */
  hintFor(word: string): string {
    const { unset } = this.expander.expand(word, this.globals)
    return [...unset].map((name) => didYouMean(name, this.#declared)).find((hint) => hint !== '') ?? ''
  }

  #checkPlatform(from: From, text: string, set: ReadonlySet<string>, unset: ReadonlySet<string>): void {
    if (set.size === 1 && unset.size === 0 && set.has('TARGETPLATFORM') && text === this.globals.get('TARGETPLATFORM'))
      this.linter.warn('RedundantTargetPlatform', from, from.platform)
    if (set.size + unset.size > 0) return
    let platform: ImagePlatform | undefined
    try {
      platform = parsePlatform(text)
    } catch {
      return // it is refused where it is used
    }
    const isNamed = [platform?.os, platform?.architecture].some((part) => part && from.name.includes(part))
    if (!isNamed) this.linter.warn('FromPlatformFlagConstDisallowed', from, text)
  }

  /** Sets the context's .dockerignore patterns. It has to happen before the stages are planned. */
  setIgnored(patterns: readonly string[]): void {
    if (patterns.length === 0) return
    // A pattern that cannot be read is reported here, before the client gets it.
    const isIgnored = ignoreMatcher(patterns)
    // With exceptions, an ignored directory may still contain files that are not ignored.
    if (patterns.some((p) => p.startsWith('!'))) return
    const isAll = patterns.some((p) => ['*', '**', '**/*'].includes(p))
    this.#isIgnored = (path) => (path === '.' || path === '/' ? isAll : isIgnored(path.replace(/^\//, '')))
  }

  /** @param path As written in COPY or ADD, relative to the context. */
  checkIgnored(step: CopyInstruction, path: string): void {
    const clean = posix.normalize(path).replace(/(?<=.)\/$/, '')
    if (this.#isIgnored?.(clean)) this.linter.warn('CopyIgnoredFile', step, step.kind === 'add' ? 'Add' : 'Copy', clean)
  }

  /** @param asked By --platform; null: what the build is for. */
  checkImagePlatform(from: From, asked: ImagePlatform | null, got: ImagePlatform): void {
    const wanted = asked ?? this.platform
    if (wanted.os !== got.os || wanted.architecture !== got.architecture)
      this.linter.warn('InvalidBaseImagePlatform', from, from.image, platformText(wanted), platformText(got))
  }
}
