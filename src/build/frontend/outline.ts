import type { BuildFile, SourceRange } from '../graph.js'
import { Linter } from './checks/linter.js'
import type { Outline, Target } from './contract.js'
import type { ArgDefinition, ArgInstruction } from './instructions.js'
import { parseDockerfile } from './parse.js'
import type { Planner } from './planner.js'
import type { Scope } from './scope.js'
import type { StageGraph, StageNode } from './stages.js'
import { readStatements } from './statements.js'

/** A build file that was read. */
export interface ParsedFile {
  readonly linter: Linter
  readonly scope: Scope
  readonly graph: StageGraph
  readonly planner: Planner
}

/** What can be built from a build file. */
export function targetsOf(file: BuildFile): readonly Target[] {
  const { stages } = parseDockerfile(file, readStatements(file), new Linter())
  return stages.map(({ from }, i) => ({
    name: from.name,
    description: from.description,
    base: from.image,
    platform: from.platform,
    isDefault: i === stages.length - 1,
    range: from.range,
  }))
}

/** What the target takes from the caller of the build. */
export async function outlineOf({ scope, graph, planner }: ParsedFile): Promise<Outline> {
  const target = graph.target(scope.options.target)
  const { steps } = await planner.plan(target, [target])
  const mounts = steps.flatMap((s) =>
    s.kind === 'run' && !s.file ? s.mounts.map((m) => ({ ...m, range: s.range! })) : [],
  )
  const mountsOfType = (type: 'secret' | 'ssh'): Outline['secrets'] =>
    firstOfEach(
      mounts.flatMap((m) => (m.type === type ? [{ name: m.id, isRequired: m.isRequired, range: m.range }] : [])),
    )
  return {
    target: { name: target.stage!.from.name, description: target.stage!.from.description },
    args: new Arguments(scope).collect(graph.needed([target]), (node) => planner.argsOf(node)),
    secrets: mountsOfType('secret'),
    ssh: mountsOfType('ssh'),
  }
}

/** In the order of their lines. */
function firstOfEach<T extends { readonly name: string; readonly range: SourceRange }>(all: readonly T[]): T[] {
  const found = new Map<string, T>()
  for (const one of [...all].sort((a, b) => a.range.start - b.range.start))
    if (!found.has(one.name)) found.set(one.name, one)
  return [...found.values()]
}

type Argument = Outline['args'][number]

/** The arguments that change a target: those of its stages, and those before the first FROM that its stages use. */
class Arguments {
  readonly #globals = new Map<string, { readonly definition: ArgDefinition; readonly range: SourceRange }>()
  readonly #found: Argument[] = []
  readonly #taken = new Set<string>()

  constructor(private readonly scope: Scope) {
    for (const { args, range } of scope.dockerfile.globals)
      for (const definition of args) this.#globals.set(definition.name, { definition, range })
  }

  collect(
    nodes: readonly StageNode[],
    valuesOf: (node: StageNode) => ReadonlyMap<string, string>,
  ): readonly Argument[] {
    for (const node of nodes) {
      if (!node.stage) continue
      const { image, platform } = node.stage.from
      for (const word of [image, platform]) this.#takeGlobals(word)
      if (node.context !== null) continue
      for (const { instruction: i } of node.steps) if (i.kind === 'arg') this.#addOwn(i, valuesOf(node))
    }
    return firstOfEach(this.#found)
  }

  #addOwn({ args, range }: ArgInstruction, values: ReadonlyMap<string, string>): void {
    for (const { name, value, description } of args)
      if (value === null && this.#globals.has(name)) this.#take(name)
      else this.#found.push({ name, description, value: values.get(name) ?? '', range })
  }

  /** Adds the arguments that a word names, and those that their defaults name. */
  #takeGlobals(word: string): void {
    for (const name of this.scope.expander.expand(word, this.scope.globals).set) this.#take(name)
  }

  #take(name: string): void {
    const known = this.#globals.get(name)
    if (!known || this.#taken.has(name)) return
    this.#taken.add(name)
    const { definition, range } = known
    this.#found.push({ name, description: definition.description, value: this.scope.globals.get(name) ?? '', range })
    if (definition.value !== null) this.#takeGlobals(definition.value)
  }
}
