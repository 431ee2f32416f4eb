// Remembers with which code and data each test file last passed, for `npm run test:fast -- --changed`.
import { createHash } from 'node:crypto'
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import type { ImportGraph } from './import-graph.js'

/** Hashes by path. */
type Hashes = Record<string, string>

export interface PassedTestsOptions {
  readonly stateFile: string
  /** A hash of what all results depend on. Results from another environment do not count. */
  readonly environment: string
  readonly graph: ImportGraph
  /** The hash of each module. */
  readonly hashes: ReadonlyMap<string, string>
  /** The current hash of a data file. */
  readonly hashOfPath: (path: string) => string
}

interface State {
  readonly environment: string
  /** By test file: a hash of the modules that it used, and the data files that it read. */
  readonly files: Record<string, { code: string; inputs: Hashes }>
  /** The modules that a passing file has loaded. */
  readonly loaded: Hashes
}

export class PassedTests {
  readonly #state: State

  constructor(private readonly options: PassedTestsOptions) {
    const { stateFile, environment } = options
    const saved = readState(stateFile)
    this.#state = saved?.environment === environment ? saved : { environment, files: {}, loaded: {} }
  }

  /** The files that have to run, in the given order. */
  changedAmong(files: readonly string[]): string[] {
    const { graph, hashes } = this.options
    const changed = new Set(files.filter((file) => !this.#hasPassed(file)))
    // A module that no file uses can still throw when it is loaded, so one of the files that load it runs.
    const covered = new Set([...changed].flatMap((file) => [...graph.loadedBy(file)]))
    for (const file of files) {
      const loaded = [...graph.loadedBy(file)]
      if (loaded.every((path) => covered.has(path) || this.#state.loaded[path] === hashes.get(path))) continue
      changed.add(file)
      for (const path of loaded) covered.add(path)
    }
    return files.filter((file) => changed.has(file))
  }

  /** Call it before the files run, so that they run again after a failure or an interruption. */
  forget(files: readonly string[]): void {
    for (const file of files) delete this.#state.files[file]
    this.#save()
  }

  /** Takes the files that have passed, each with the data files that it read. */
  record(passed: ReadonlyMap<string, Hashes>): void {
    for (const [file, inputs] of passed) {
      this.#state.files[file] = { code: this.#hashOfCode(file), inputs }
      for (const path of this.options.graph.loadedBy(file)) this.#state.loaded[path] = this.options.hashes.get(path)!
    }
    this.#save()
  }

  #hasPassed(file: string): boolean {
    const last = this.#state.files[file]
    if (last?.code !== this.#hashOfCode(file)) return false
    return Object.entries(last.inputs).every(([path, hash]) => this.options.hashOfPath(path) === hash)
  }

  #hashOfCode(file: string): string {
    const used = [...this.options.graph.usedBy(file)].map((path) => `${path} ${this.options.hashes.get(path)}`)
    return createHash('sha256').update(used.join('\n')).digest('hex')
  }

  #save(): void {
    const { stateFile } = this.options
    writeFileSync(`${stateFile}.new`, JSON.stringify(this.#state))
    renameSync(`${stateFile}.new`, stateFile)
  }
}

function readState(file: string): State | undefined {
  try {
    return JSON.parse(readFileSync(file, 'utf8'))
  } catch {
    return undefined // missing or damaged: all files run
  }
}
