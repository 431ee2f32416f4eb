import { posix } from 'node:path'
import type { ExpandOptions } from '../dockerfile/shell-lexer.js'
import type { Step, Tree } from '../graph.js'
import type { RuleName } from './checks/rules.js'
import type { ArgInstruction, Instruction } from './instructions.js'
import type { Scope } from './scope.js'
import type { StageState } from './stage-state.js'
import type { BoundStep, StageNode } from './stages.js'

const SECRET = /(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|secret|token)(?:_|$)/i
const NO_SECRET = /(?:_|^)(?:public|file|version)(?:_|$)/i

/** Whether an argument or variable of this name is likely to hold a secret. */
export const isSecretName = (name: string): boolean => SECRET.test(name) && !NO_SECRET.test(name)

const MAKES_STEP: readonly string[] = ['add', 'copy', 'run', 'workdir']

const beginsWithImage = (node: StageNode): boolean => node.base === null && node.image !== 'scratch'

const countOf = (node: StageNode): number =>
  node.steps.filter((s) => MAKES_STEP.includes(s.instruction.kind)).length + (beginsWithImage(node) ? 1 : 0)

/** A step's prefix, such as "[build 2/5]". FROM counts as a step if it names an image. */
export const stepPrefix = (node: StageNode, count: number, total = countOf(node)): string =>
  `[${node.label === '' ? '' : `${node.label} `}${String(count).padStart(String(total).length)}/${total}]`

/**
 * A stage whose instructions are being made into steps. It has the stage's state, and what instructions need of the
 * whole build.
 */
export class StagePlan {
  readonly ignoreCache: boolean
  readonly #total: number
  readonly #once = new Map<string, Instruction>()
  #count = 0
  #step: BoundStep | null = null

  constructor(
    readonly scope: Scope,
    readonly node: StageNode,
    readonly state: StageState,
    /** The files of a stage, context or image that the instruction names; null for those of the build's context. */
    private readonly treeOf: (source: StageNode | null) => Tree,
  ) {
    this.#total = countOf(node)
    this.#count = beginsWithImage(node) ? 1 : 0
    const { noCache } = scope.options
    const name = node.stage?.from.name ?? ''
    this.ignoreCache = noCache === true || (noCache !== false && noCache.some((n) => n.toLowerCase() === name))
  }

  /** Begins an instruction. Everything up to the next call belongs to it. */
  begin(step: BoundStep): void {
    this.#step = step
  }

  get #instruction(): Instruction {
    return this.#step!.instruction
  }

  warn(rule: RuleName, ...words: string[]): void {
    this.scope.linter.warn(rule, this.#instruction, ...words)
  }

  warnIfSecret(command: string, name: string): void {
    if (isSecretName(name)) this.warn('SecretsUsedInArgOrEnv', command, name)
  }

  /**
   * Warns if an earlier instruction of this kind has no effect, since only the last CMD, ENTRYPOINT and the like
   * counts.
   */
  noteOnce(instruction: Instruction): void {
    const before = this.#once.get(instruction.kind)
    if (before) this.scope.linter.warn('MultipleInstructionsDisallowed', before, instruction.written)
    this.#once.set(instruction.kind, instruction)
  }

  has(kind: Instruction['kind']): boolean {
    return this.#once.has(kind)
  }

  expand(text: string, options: ExpandOptions = {}): string {
    const expanded = this.scope.expander.expand(text, this.state.env, options)
    this.#warnUndefined(expanded.unset)
    return expanded.text
  }

  expandWords(text: string): readonly string[] {
    return this.scope.expander.expand(text, this.state.env, { asWords: true }).words
  }

  #warnUndefined(names: ReadonlySet<string>): void {
    for (const name of names)
      if (!this.state.args.has(name))
        this.warn('UndefinedVar', name, this.scope.linter.hint(name, this.state.env.keys()))
  }

  /** Declares an ARG. Its value is the client's, otherwise the default, otherwise that from before the first FROM. */
  declare({ args }: ArgInstruction): void {
    const shown = args.map(({ name, value }) => {
      this.warnIfSecret('ARG', name)
      const { buildArgs } = this.scope.options
      const isGiven = Object.hasOwn(buildArgs, name)
      const own = value === null ? null : isGiven ? this.#tryExpand(value) : this.expand(value)
      const used = isGiven ? buildArgs[name]! : (own ?? this.scope.globals.get(name))
      if (used !== undefined) this.state.setVariable(name, used)
      this.state.args.set(name, used ?? '')
      this.state.ownArgs.push(name)
      return own === null ? name : `${name}=${own}`
    })
    this.state.addHistory(`ARG ${shown.join(' ')}`, false)
  }

  /** Changes the working directory, and makes it if it is missing. */
  changeDirectory(step: { readonly value: string }): void {
    const { state } = this
    const path = this.expand(step.value)
    if (!state.hasWorkdir && !posix.isAbsolute(path)) this.warn('WorkdirRelativePath', path)
    state.hasWorkdir = true
    const folder = posix.resolve('/', state.workingDir, path)
    // An absolute path stays as it is written, as in docker's images.
    const shown = posix.isAbsolute(path) ? path : folder
    state.settings.WorkingDir = shown
    const isNew = folder !== '/'
    if (isNew) this.add((base) => ({ kind: 'workdir', ...base, path: folder, user: state.settings.User ?? '' }))
    state.addHistory(`WORKDIR ${shown}`, isNew)
  }

  /** Files of `from` (a name that the instruction has; "": the build's context), of which `path` is read. */
  tree(from: string, path: string): Tree {
    const tree = this.treeOf(from === '' ? null : this.#step!.sources.get(from)!)
    this.scope.steps.read(tree, path)
    return tree
  }

  /** Adds a step on the stage's files. Its result then is the stage's files. */
  add(make: (base: Pick<Step, 'name' | 'range' | 'ignoreCache'> & { base: Tree }) => Step, name?: string): void {
    const { state, ignoreCache } = this
    const common = { name: this.stepName(name), range: this.#instruction.range, ignoreCache }
    state.tree = this.scope.steps.add(make({ ...common, base: state.tree }))
    this.#count++
  }

  /** The text with its variables replaced. If that fails, it is shown as it is. */
  #tryExpand(text: string): string {
    try {
      return this.scope.expander.expand(text, this.state.env).text
    } catch {
      return text
    }
  }

  /** "[build 2/5] RUN make" for the next step. */
  stepName(text = this.#tryExpand(this.#instruction.code)): string {
    const command = text.replace(/^\S+/, (word) => word.toUpperCase())
    const place = stepPrefix(this.node, this.#count + 1, this.#total)
    return `${place} ${this.#step!.isTrigger ? 'ONBUILD ' : ''}${command}`
  }
}
