// Which modules a test file loads, and which of them it uses. An index.js loads its whole package, so an imported name is
// followed through the re-exports to the module that declares it.
import { dirname, join } from 'node:path'

/** Stands for all exports of a module. */
const ALL = '*'
// These match the output of esbuild, which starts each statement on a new line and has no type imports.
const FROM = /^(import|export)\s*([\w$\s,{}*]*?)\s*(?:from\s*)?"(\.\.?\/[^"]+)"/gm
const DYNAMIC_IMPORT = /\bimport\(\s*"(\.\.?\/[^"]+)"/g
const DECLARATION = /^export (?:async )?(?:const|let|var|class|function\*?) ([\w$]+)/gm

interface Binding {
  readonly path: string
  readonly name: string
}

interface Module {
  readonly loads: string[]
  readonly imports: Binding[]
  readonly declared: Set<string>
  /** By the exported name. */
  readonly reExports: Map<string, Binding>
  /** The paths of `export * from`. */
  readonly stars: string[]
}

export class ImportGraph {
  readonly #modules = new Map<string, Module>()
  readonly #origins = new Map<string, Binding[]>()

  /** `code` has the compiled modules by path. A module that it lacks imports nothing. */
  constructor(private readonly code: ReadonlyMap<string, string>) {}

  /** The file and all modules that it imports, directly or not. */
  loadedBy(file: string): Set<string> {
    const paths = new Set([file])
    for (const path of paths) for (const loaded of this.#module(path).loads) paths.add(loaded)
    return paths
  }

  /** The file, the modules whose exports it can reach, and those that re-export them on the way. */
  usedBy(file: string): Set<string> {
    const used = new Set<string>()
    const entered = new Set<string>()
    const seen = new Set<Binding>([{ path: file, name: ALL }])
    for (const binding of seen) {
      const { path, name } = binding
      used.add(path)
      const origins = this.#originsOf(binding)
      for (const origin of origins) seen.add(origin)
      if ((origins.length > 0 && name !== ALL) || entered.has(path)) continue
      entered.add(path)
      for (const imported of this.#module(path).imports) seen.add(imported)
    }
    return used
  }

  /** The exports of other modules that a binding stands for: none if its own module declares it. */
  #originsOf({ path, name }: Binding): Binding[] {
    const key = `${name} ${path}`
    let origins = this.#origins.get(key)
    if (origins) return origins
    const { declared, reExports, stars } = this.#module(path)
    if (name === ALL) origins = [...reExports.values(), ...stars.map((star) => ({ path: star, name }))]
    else if (reExports.has(name)) origins = [reExports.get(name)!]
    else if (declared.has(name) || stars.length === 0) origins = []
    else {
      const star = stars.find((star) => this.#exports(star, name))
      // A declaration that DECLARATION does not match can be anywhere.
      origins = [star ? { path: star, name } : { path, name: ALL }]
    }
    this.#origins.set(key, origins)
    return origins
  }

  #exports(start: string, name: string): boolean {
    const paths = new Set([start])
    for (const path of paths) {
      const { declared, reExports, stars } = this.#module(path)
      if (declared.has(name) || reExports.has(name)) return true
      for (const star of stars) paths.add(star)
    }
    return false
  }

  #module(path: string): Module {
    if (!this.#modules.has(path)) this.#modules.set(path, parse(path, this.code.get(path) ?? ''))
    return this.#modules.get(path)!
  }
}

function parse(file: string, code: string): Module {
  const declared = new Set([...code.matchAll(DECLARATION)].map((match) => match[1]!))
  const module: Module = { loads: [], imports: [], declared, reExports: new Map(), stars: [] }
  const statements = [
    ...[...code.matchAll(FROM)].map((match) => match.slice(1)),
    ...[...code.matchAll(DYNAMIC_IMPORT)].map((match) => ['import', ALL, match[1]]),
  ]
  for (const [keyword, clause, specifier] of statements as [string, string, string][]) {
    const path = join(dirname(file), specifier)
    module.loads.push(path)
    // `import { type A }` compiles to `import {}`, which loads the module and uses nothing.
    const list = clause.startsWith('{') ? (clause.slice(1, -1).match(/[^,\s][^,]*/g) ?? []) : [clause]
    for (const entry of list) {
      const [imported, exported = imported] = entry.trim().split(' as ') as [string, string?]
      const name = clause.startsWith('{') ? imported : ALL
      if (keyword === 'import') module.imports.push({ path, name })
      else if (exported === ALL) module.stars.push(path)
      else module.reExports.set(exported, { path, name })
    }
  }
  return module
}
