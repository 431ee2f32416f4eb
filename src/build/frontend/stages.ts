import { ShoalError } from '../../common/index.js'
import { didYouMean } from '../../common/suggest.js'
import { type ImagePlatform, parsePlatform } from '../../runtime/index.js'
import type { SourceRange } from '../graph.js'
import type { Instruction } from './instructions.js'
import { mountFrom } from './mounts.js'
import { type Dockerfile, parseTrigger, type Stage } from './parse.js'
import { platformLabel } from './platform.js'
import type { Scope } from './scope.js'
import { dockerfileError, within, withLocation } from './source-error.js'

/** An instruction with the stages, contexts and images that it reads. */
export interface BoundStep {
  readonly instruction: Instruction
  /** By the name that the instruction gives them. */
  readonly sources: ReadonlyMap<string, StageNode>
  readonly isTrigger: boolean
}

/** A stage, or an image or context that COPY or RUN names. */
export interface StageNode {
  /** Null if this is no stage. */
  readonly stage: Stage | null
  /** The stage's number; -1 if this is none. */
  readonly index: number
  /** The label in the progress; "" if none is needed. */
  readonly label: string
  readonly range: SourceRange
  /** The image or context that it begins with, if `base` is null. */
  readonly image: string
  /** The named context that replaces it. */
  readonly context: string | null
  readonly platform: ImagePlatform | null
  readonly base: StageNode | null
  steps: readonly BoundStep[]
  /** Whether the ONBUILD instructions of the base are among the steps. */
  hasTriggers: boolean
}

/** The stages of a build file, and which of them need which. */
export class StageGraph {
  readonly all: StageNode[] = []
  readonly #byName = new Map<string, StageNode>()
  readonly #others = new Map<string, StageNode>()

  constructor(
    private readonly dockerfile: Dockerfile,
    private readonly scope: Scope,
  ) {
    for (const stage of dockerfile.stages) {
      const { range } = stage.from
      within(dockerfile.file, range, () => this.#add(stage))
    }
    for (const node of this.all)
      if (node.context === null)
        node.steps = node.stage!.steps.map((instruction) => this.#bind(node, instruction, false))
  }

  #add(stage: Stage): void {
    const { from } = stage
    const image = this.scope.expandFrom(from, 'image')
    if (image === '') throw dockerfileError(`base name (${from.image}) should not be blank`)
    const context = from.name === '' ? null : this.scope.context(from.name)
    const base = context === null ? (this.#byName.get(image) ?? null) : null
    const index = this.all.length
    const platform = from.platform === '' ? null : this.#platform(stage)
    const name = this.dockerfile.stages.length === 1 ? '' : from.name || `stage-${index}`
    const label = [this.#platformLabel(platform, base), name].filter(Boolean).join(' ')
    const { range } = from
    const node = { stage, index, label, range, image, context, platform, base, steps: [], hasTriggers: false }
    this.all.push(node)
    if (from.name !== '') this.#byName.set(from.name, node)
  }

  /** "" if the build is for a single platform. */
  #platformLabel(own: ImagePlatform | null, base: StageNode | null): string {
    if (!this.scope.options.hasOtherPlatforms) return ''
    let platform = own
    for (let node = base; node && !platform; node = node.base) platform = node.platform
    return platformLabel(platform ?? this.scope.platform, this.scope.platform)
  }

  #platform({ from }: Stage): ImagePlatform {
    const text = this.scope.expandFrom(from, 'platform')
    const hint = this.scope.hintFor(from.platform)
    if (text === '') throw dockerfileError(`empty platform value from expression ${from.platform}${hint}`)
    try {
      return parsePlatform(text)!
    } catch (caught) {
      throw dockerfileError(`failed to parse platform ${from.platform}: ${ShoalError.from(caught).message}${hint}`)
    }
  }

  #bind(node: StageNode, instruction: Instruction, isTrigger: boolean): BoundStep {
    const { range } = instruction
    const names =
      instruction.kind === 'copy'
        ? [instruction.from]
        : instruction.kind === 'run'
          ? within(this.dockerfile.file, range, () => instruction.mounts.map(mountFrom))
          : []
    const sources = new Map<string, StageNode>()
    for (const name of names) if (name !== '') sources.set(name, this.#source(node, name, range))
    return { instruction, sources, isTrigger }
  }

  /** What --from means: a stage by its name or number, a named context, or an image. */
  #source(node: StageNode, name: string, range: SourceRange): StageNode {
    const refuse = (why: string): Error => withLocation(dockerfileError(why), this.dockerfile.file, range)
    const isNumber = /^\d+$/.test(name)
    const stage = isNumber ? this.all[Number(name)] : this.#byName.get(name.toLowerCase())
    if (stage === node) throw refuse(`circular dependency detected on stage: ${name}`)
    if (stage && stage.index > node.index) {
      const own = node.stage!.from.name || `stage-${node.index}`
      throw refuse(`cannot copy from stage "${name}", it needs to be defined before current stage "${own}"`)
    }
    if (stage) return stage
    if (isNumber) throw refuse(`invalid stage index ${name}`)
    if (name.includes('$'))
      throw refuse(
        'variable expansion is not supported for --from, define a new stage with FROM using ARG from global scope as a workaround',
      )
    return this.#others.getOrInsertComputed(name, () => ({
      ...{ stage: null, index: -1, label: '', range, image: name, context: null, platform: null, base: null },
      ...{ steps: [], hasTriggers: false },
    }))
  }

  /** @throws invalid `noTarget` */
  target(name: string): StageNode {
    if (name === '') return this.all.at(-1)!
    const node = /^\d+$/.test(name) ? this.all[Number(name)] : this.#byName.get(name.toLowerCase())
    if (node) return node
    const hint = didYouMean(name, this.#byName.keys())
    throw new ShoalError('invalid', 'noTarget', `target stage "${name}" could not be found${hint}`, { target: name })
  }

  /**
   * These nodes and everything that they need. The stages come first, in their order, which is right since each refers
   * only to earlier ones. Images and contexts follow.
   */
  needed(roots: readonly StageNode[]): StageNode[] {
    const found = new Set(roots)
    // The loop also visits what is added to the set while it runs.
    for (const node of found) {
      if (node.base) found.add(node.base)
      for (const step of node.steps) for (const source of step.sources.values()) found.add(source)
    }
    const place = ({ index }: StageNode): number => (index < 0 ? this.all.length : index)
    return [...found].sort((a, b) => place(a) - place(b))
  }

  /** Adds the ONBUILD instructions of the base before the stage's own. */
  addTriggers(node: StageNode, triggers: readonly string[]): void {
    if (node.hasTriggers) return
    node.hasTriggers = true
    const { file } = this.dockerfile
    const steps = triggers.map((text) =>
      this.#bind(
        node,
        within(file, node.range, () => parseTrigger(text, node.stage!.from)),
        true,
      ),
    )
    node.steps = [...steps, ...node.steps]
  }
}
