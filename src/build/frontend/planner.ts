import type { Plan, Tree } from '../graph.js'
import type { Contexts, LazyOrigin } from './contexts.js'
import { planCopy } from './plan-copy.js'
import { planMetadata } from './plan-metadata.js'
import { planRun } from './plan-run.js'
import { normalPlatform } from './platform.js'
import type { Scope } from './scope.js'
import { dockerfileError, within, withLocation } from './source-error.js'
import { StagePlan, stepPrefix } from './stage-plan.js'
import { StageState } from './stage-state.js'
import type { BoundStep, StageGraph, StageNode } from './stages.js'

/** Makes the steps of the stages that a target needs. */
export class Planner {
  readonly #origins = new Map<StageNode, LazyOrigin>()
  readonly #states = new Map<StageNode, StageState>()

  constructor(
    private readonly scope: Scope,
    private readonly graph: StageGraph,
    private readonly contexts: Contexts,
  ) {}

  /** `target`: the stage whose files and configuration the image gets. The other roots are only checked. */
  async plan(target: StageNode, roots: readonly StageNode[]): Promise<Plan> {
    const needed = await this.#resolve(roots)
    if (needed.some((node) => node.steps.some(readsContext))) await this.contexts.readIgnored()
    // Images and contexts that COPY names are begun where they are named.
    for (const node of needed) if (node.stage) this.#stateOf(node)
    const { options, steps, file } = this.scope
    const state = this.#stateOf(target)
    for (const name of Object.keys(options.labels).sort()) state.image.labels.set(name, options.labels[name]!)
    const platform = normalPlatform((options.hasBasePlatform && state.basePlatform) || options.platform)
    const epoch = this.#epoch()
    const plan = { ...steps.finish(state.tree), config: state.imageConfig(platform), platform, file }
    return epoch === null ? plan : { ...plan, epoch }
  }

  /** Gets images and contexts, and what their ONBUILD instructions name in turn. */
  async #resolve(roots: readonly StageNode[]): Promise<readonly StageNode[]> {
    for (;;) {
      const needed = this.graph.needed(roots)
      const open = needed.filter((node) => node.base === null && !this.#origins.has(node))
      await Promise.all(open.map(async (node) => this.#origins.set(node, await this.#resolveOrigin(node))))
      const count = needed.filter((node) => this.#addTriggers(node)).length
      if (count === 0) return needed
    }
  }

  async #resolveOrigin(node: StageNode): Promise<LazyOrigin> {
    const platform = node.platform ?? this.scope.platform
    const value = node.context ?? this.scope.context(node.image, platform)
    try {
      if (value !== null)
        return await this.contexts.named(node.context ? node.stage!.from.name : node.image, value, platform)
      return await this.contexts.image(node.image, platform, () =>
        node.stage ? `${stepPrefix(node, 1)} FROM` : 'FROM',
      )
    } catch (caught) {
      throw withLocation(caught, this.scope.file, node.range)
    }
  }

  #addTriggers(node: StageNode): boolean {
    if (node.stage === null || node.context !== null || node.hasTriggers) return false
    const triggers = node.base
      ? node.base.steps.flatMap(({ instruction }) => (instruction.kind === 'onbuild' ? [instruction.trigger] : []))
      : this.#origins.get(node)!.triggers
    this.graph.addTriggers(node, triggers)
    return triggers.length > 0
  }

  /** Values of ARG at the end of a stage, when that was planned. */
  argsOf(node: StageNode): ReadonlyMap<string, string> {
    return this.#stateOf(node).args
  }

  #stateOf(node: StageNode): StageState {
    return this.#states.getOrInsertComputed(node, () => this.#begin(node))
  }

  #begin(node: StageNode): StageState {
    const { scope } = this
    const state = within(scope.file, node.range, () => {
      if (node.base) return this.#stateOf(node.base).next()
      const origin = this.#origins.get(node)!.open()
      if (node.stage && origin.image) scope.checkImagePlatform(node.stage.from, node.platform, origin.platform)
      return StageState.fromOrigin(origin, scope.budget)
    })
    if (node.stage === null || node.context !== null) return state
    const plan = new StagePlan(scope, node, state, (source) => this.#treeOf(source))
    for (const step of node.steps)
      within(scope.file, step.instruction.range, () => {
        plan.begin(step)
        dispatch(plan, step)
      })
    return state
  }

  #treeOf(source: StageNode | null): Tree {
    return source === null ? this.contexts.main() : this.#stateOf(source).tree
  }

  /** SOURCE_DATE_EPOCH, in seconds. */
  #epoch(): number | null {
    const name = 'SOURCE_DATE_EPOCH'
    const { options, globals, dockerfile, file } = this.scope
    const text = options.buildArgs[name] ?? globals.get(name) ?? ''
    if (text === '') return null
    if (/^-?\d{1,15}$/.test(text)) return Number(text)
    const error = dockerfileError(`invalid ${name}: ${text}; use seconds since 1970`)
    const place = dockerfile.globals.find((g) => g.args.some((a) => a.name === name))
    throw place ? withLocation(error, file, place.range) : error
  }
}

const HAS_NO_FILES = /(?:^|,)(?:from=[^,]|type=(?:cache|tmpfs|secret|ssh)(?:,|$))/i

/** Whether an instruction may read files of the build's context. */
function readsContext({ instruction }: BoundStep): boolean {
  if (instruction.kind === 'run') return instruction.mounts.some((mount) => !HAS_NO_FILES.test(mount))
  return (instruction.kind === 'copy' || instruction.kind === 'add') && instruction.from === ''
}

function dispatch(plan: StagePlan, { instruction: i }: BoundStep): void {
  if (i.kind === 'arg') plan.declare(i)
  else if (i.kind === 'workdir') plan.changeDirectory(i)
  else if (i.kind === 'run') planRun(plan, i)
  else if ('destination' in i) planCopy(plan, i)
  else {
    const createdBy = planMetadata(plan, i)
    if (createdBy !== null) plan.state.addHistory(`${i.kind.toUpperCase()} ${createdBy}`, false)
  }
}
