import { posix } from 'node:path'
import { toLongForms } from './canonical.js'
import { deduplicate } from './deduplicate.js'
import { type Document, readDocuments } from './document.js'
import { parseEnvFile } from './dotenv.js'
import { type Lookup, limitExpansion, substitute, TemplateError } from './interpolation.js'
import { MAX_DEPTH, ProjectSize } from './limits.js'
import { mergeFiles, mergeService } from './merge.js'
import { checkResources, resolveEnvironment, setDefaults } from './normalize.js'
import { absolutePath, type Base, resolvePaths } from './paths.js'
import {
  changeEach,
  clone,
  composeError,
  DocumentPath,
  isMapping,
  locationText,
  type Mapping,
  mapping,
  noFile,
  put,
  type SourceLocation,
  same,
  type Tree,
} from './tree.js'

/** The files that can be read from here. All access to the disk goes through this. */
export interface Files {
  /** The content of a file; null if it does not exist. "-" is standard input. */
  read(path: string): Uint8Array | null
  /** The variables of an `env_file` whose values are known, so that its format does not matter. */
  readonly variablesOf?: ((path: string) => ReadonlyMap<string, string> | undefined) | undefined
  readonly home: string
}

/** How the files of a project are read. */
export interface LoadOptions {
  readonly interpolates: boolean
  readonly resolvesPaths: boolean
  readonly isStack: boolean
  readonly warn: (text: string) => void
}

/** The context in which a file is read: its directory and variables, and the files that include it. */
interface Scope {
  readonly directory: string
  readonly lookup: Lookup
  readonly chain: readonly string[]
}

type ResetPaths = Document['forgotten']

/** The file whose services are being extended, and the services that lead to it. */
interface Extending {
  readonly file: string
  readonly scope: Scope
  readonly chain: readonly string[]
  readonly forgotten: ResetPaths
}

/** A file that services extend, with the paths that have !reset or !override in it. */
interface BaseFile {
  readonly model: Mapping
  readonly forgotten: ResetPaths
}

/** Reads files, with those that they include and extend, into one document in long forms. */
export class Loader {
  readonly #documents = new Map<string, Document[]>()
  readonly #warned = new Set<string>()
  readonly #baseFiles = new Map<Lookup, Map<string, BaseFile>>()
  readonly #limited = limitExpansion()
  /** The sources of bind mounts, as absolute paths and as they were written. */
  readonly bindSources: (readonly [path: string, written: string])[] = []
  readonly size = new ProjectSize()

  constructor(
    readonly files: Files,
    readonly options: LoadOptions,
  ) {}

  /** Reports each text once. */
  warn = (text: string): void => {
    if (!this.#warned.has(text)) this.options.warn(text)
    this.#warned.add(text)
  }

  /** The documents of a file. Callers must not change them, as they are kept. */
  documents(file: string): readonly Document[] {
    const known = this.#documents.get(file)
    if (known) return known
    const bytes = this.files.read(file)
    if (!bytes) throw noFile(`${file}: no such file`)
    const read = readDocuments(bytes, file, this.warn)
    this.#documents.set(file, read)
    return read
  }

  /** Copies of a file's documents, which can be changed. */
  #copies(file: string): Document[] {
    return this.documents(file).map((d) => {
      this.size.addCopy(d.value, failAt(d.place))
      return { ...d, value: clone(d.value) }
    })
  }

  model(files: readonly string[], scope: Scope): Mapping {
    let model = mapping()
    for (const file of files) model = this.#file(file, scope, model)
    setDefaults(model, this.options.isStack)
    checkResources(model, DocumentPath.top)
    if (this.options.resolvesPaths) resolvePaths(model, this.#base(scope.directory), DocumentPath.top)
    resolveEnvironment(model, scope.lookup)
    return model
  }

  #base = (directory: string): Base => ({
    directory,
    home: this.files.home,
    onBindSource: (path, written) => this.bindSources.push([path, written]),
  })

  #file(file: string, scope: Scope, before: Mapping): Mapping {
    let model = before
    for (const { value, forgotten, place } of this.#copies(file)) {
      if (value === null) continue
      if (!isMapping(value))
        throw composeError(
          `${locationText(place)}: the file must be a mapping with services, not ${Array.isArray(value) ? 'a list' : 'a scalar'}`,
          place,
        )
      this.interpolate(value, scope.lookup, DocumentPath.top)
      this.#extend(value, { file, scope, chain: [], forgotten })
      this.#countPorts(value)
      applyResets(model, forgotten)
      this.#include(value, file, scope, forgotten)
      if ('version' in value) {
        this.warn(`${file}: the attribute \`version\` is obsolete: it is ignored and can be removed`)
        delete value.version
      }
      model = mergeFiles(model, value, DocumentPath.top)
      deduplicate(model, DocumentPath.top)
      toLongForms(model, DocumentPath.top, this.options.isStack)
      // A short form may have been a range of ports that includes one of an earlier file.
      deduplicate(model, DocumentPath.top)
    }
    return model
  }

  /** Substitutes variables in all strings of a value, in place. */
  interpolate(value: Tree, lookup: Lookup, at: DocumentPath): Tree {
    if (!this.options.interpolates) return value
    if (typeof value === 'string') {
      if (!value.includes('$')) return value
      try {
        return substitute(value, this.#limited(lookup), (name) =>
          this.warn(`The "${name}" variable is not set. Defaulting to a blank string.`),
        )
      } catch (e) {
        if (e instanceof TemplateError) at.fail(e.message)
        throw e
      }
    }
    changeEach(value, at, (v, inner) => this.interpolate(v, lookup, inner))
    return value
  }

  /** Counts the ports that ranges will become. */
  #countPorts({ services }: Mapping): void {
    if (!isMapping(services)) return
    for (const [name, s] of Object.entries(services)) {
      if (!isMapping(s) || !Array.isArray(s.ports)) continue
      const at = DocumentPath.top.down({}, 'services').down(services, name).down(s, 'ports')
      for (const port of s.ports) {
        const [, first, last] = (typeof port === 'string' && /(?:^|:)(\d{1,5})-(\d{1,5})(?:\/\w+)?$/.exec(port)) || []
        // A port takes as much memory as several values.
        if (first) this.size.add(3 * Math.max(0, Number(last) - Number(first)), 0, at)
      }
    }
  }

  #extend(model: Mapping, from: Extending): void {
    const { services } = model
    if (!isMapping(services)) return
    const at = DocumentPath.top.down(model, 'services')
    for (const name of Object.keys(services)) this.#extended(services, name, at, from)
  }

  #extended(services: Mapping, name: string, above: DocumentPath, from: Extending): Tree {
    const service = services[name]
    if (!isMapping(service) || service.extends === undefined || service.extends === null) return service ?? null
    const at = above.down(services, name).down(service, 'extends')
    const { extends: by } = service
    const base = isMapping(by) ? by.service : by
    if (typeof base !== 'string') return at.fail('must name a service')
    const id = `${from.file}: ${name}`
    if (from.chain.includes(id)) at.fail(`circular extends: ${[...from.chain, id].join(' -> ')}`)
    if (from.chain.length >= MAX_DEPTH) at.fail(`extends is nested more than ${MAX_DEPTH} deep`)
    const chain = [...from.chain, id]
    let next = { ...from, chain }
    let among = services
    let where = above
    const other = isMapping(by) ? by.file : undefined
    if (other !== undefined && other !== null) {
      if (typeof other !== 'string') return at.fail('file must be a path')
      const path = absolutePath(other, this.#base(from.scope.directory))
      const scope = { ...from.scope, directory: posix.dirname(path) }
      const read = this.#baseFile(path, scope, at)
      among = isMapping(read.model.services) ? read.model.services : at.fail(`${path} has no services`)
      where = DocumentPath.top.down(read.model, 'services')
      next = { file: path, scope, chain, forgotten: read.forgotten }
    }
    if (!(base in among))
      at.fail(`undefined service ${JSON.stringify(base)}${among === services ? '' : ` in ${next.file}`}`)
    const found = this.#extended(among, base, where, next)
    if (!isMapping(found)) {
      delete service.extends
      return service
    }
    this.size.addCopy(found, at)
    const source = clone(found)
    applyResets(mapping({ services: mapping({ [name]: source }) }), from.forgotten)
    const merged = mergeService(source, service, above.down(services, name))
    delete merged.extends
    services[name] = merged
    return merged
  }

  /**
   * Reads a file from which a service is extended. Its includes are ignored, and of its other services only those that
   * are needed are extended.
   */
  #baseFile(path: string, scope: Scope, at: DocumentPath): BaseFile {
    const cache = this.#baseFiles.getOrInsertComputed(scope.lookup, () => new Map<string, BaseFile>())
    const known = cache.get(path)
    if (known) return known
    if (!this.files.read(path)) at.fail(`no such file: ${path}`)
    const model = mapping()
    let forgotten: ResetPaths = []
    for (const document of this.#copies(path)) {
      if (!isMapping(document.value)) continue
      this.interpolate(document.value, scope.lookup, DocumentPath.top)
      this.#countPorts(document.value)
      applyResets(model, document.forgotten)
      mergeFiles(model, document.value, DocumentPath.top)
      forgotten = [...forgotten, ...document.forgotten]
    }
    deduplicate(model, DocumentPath.top)
    toLongForms(model, DocumentPath.top, this.options.isStack)
    resolvePaths(model, this.#base(scope.directory), DocumentPath.top)
    cache.set(path, { model, forgotten })
    return { model, forgotten }
  }

  /** Adds the included projects to a file's model. The file's own definitions are merged over theirs. */
  #include(model: Mapping, file: string, scope: Scope, forgotten: ResetPaths): void {
    const { include } = model
    delete model.include
    if (include === undefined || include === null) return
    const at = DocumentPath.top.down(model, 'include')
    if (!Array.isArray(include)) throw at.error('must be a list')
    const included = mapping()
    for (const [i, entry] of include.entries()) {
      const here = at.down(include, i)
      const one = isMapping(entry) ? entry : mapping({ path: entry })
      const paths = (v: Tree | undefined): string[] =>
        (Array.isArray(v) ? v : v === undefined || v === null ? [] : [v]).map((p) =>
          typeof p === 'string'
            ? absolutePath(p, this.#base(scope.directory))
            : here.fail('must be a path or a list of paths'),
        )
      const [first, ...overrides] = paths(one.path)
      if (!first) throw here.error('path must be given')
      const chain = [...scope.chain, file]
      if (chain.includes(first)) here.fail(`include cycle detected: ${[...chain, first].join(' -> ')}`)
      if (chain.length > MAX_DEPTH) here.fail(`include is nested more than ${MAX_DEPTH} deep`)
      // An included file costs as much time as many values.
      this.size.add(100, 0, here)
      for (const p of [first, ...overrides]) if (!this.files.read(p)) here.fail(`no such file: ${p}`)
      const directory = paths(one.project_directory)[0] ?? posix.dirname(first)
      const lookup = this.#includedVariables(paths(one.env_file), directory, scope.lookup, here)
      const imported = this.model([first, ...overrides], { directory, lookup, chain })
      for (const section of ['services', 'volumes', 'networks', 'secrets', 'configs'])
        importSection(included, imported, section, here)
    }
    applyResets(
      included,
      forgotten.filter((path) => path.length > 1),
    )
    Object.assign(model, mergeFiles(included, model, DocumentPath.top))
  }

  /** The variables for an included project. Those from here win over those of its own files. */
  #includedVariables(given: readonly string[], directory: string, outer: Lookup, at: DocumentPath): Lookup {
    const own = new Map<string, string>()
    const lookup: Lookup = (name, hasDefault) => outer(name, hasDefault || own.has(name)) ?? own.get(name)
    for (const path of given.length > 0 ? given : [posix.join(directory, '.env')]) {
      const bytes = this.files.read(path)
      if (!bytes && given.length > 0) at.fail(`no such file: ${path}`)
      if (bytes) for (const [k, v] of parseEnvFile(bytes, path, lookup, this.warn)) own.set(k, v)
    }
    return lookup
  }
}

const failAt = (place: SourceLocation): Pick<DocumentPath, 'fail'> => ({
  fail: (why) => {
    throw composeError(`${locationText(place)}: ${why}`, place)
  },
})

function importSection(model: Mapping, imported: Mapping, section: string, at: DocumentPath): void {
  const from = imported[section]
  if (!isMapping(from)) return
  const to = isMapping(model[section]) ? model[section] : mapping()
  for (const [name, v] of Object.entries(from)) {
    if (name in to && !same(to[name]!, v))
      at.fail(`${section}.${name} is defined differently in an earlier included project`)
    put(to, name, from, v)
  }
  model[section] = to
}

/** Removes the values for which a later file says !reset or !override. */
function applyResets(model: Mapping, forgotten: ResetPaths): void {
  for (const path of forgotten) {
    let at: Tree | undefined = model
    for (const key of path.slice(0, -1)) at = isMapping(at) ? at[key] : undefined
    if (isMapping(at)) delete at[path.at(-1)!]
  }
}
