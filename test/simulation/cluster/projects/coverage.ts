// Measures which lines of src have run, with V8's block coverage.
import { readdirSync, readFileSync } from 'node:fs'
import { type Profiler, Session } from 'node:inspector/promises'
import { fileURLToPath } from 'node:url'

/** A line with nothing to run: a comment, an import, or only brackets. */
const NO_CODE = /^\s*(\/\/|\/\*|\*|import |export \{|[\])}]+[,;)]*\s*$|$)/

/** Counts the compiled lines. Create it before importing the code, or V8 reports whole functions only. */
export class Coverage {
  readonly #inspector = new Session()
  /** By path below src, without its extension: the numbers of the lines with code, and whether each has run. */
  readonly #files = new Map<string, Map<number, boolean>>()

  async start(): Promise<void> {
    this.#inspector.connect()
    await this.#inspector.post('Profiler.enable')
    await this.#inspector.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true })
  }

  /** Adds what has run since the last call. The command runs as a bundle, in which a comment names each module. */
  async collect(bundle: { readonly url: string; readonly source: string }): Promise<void> {
    const { result } = await this.#inspector.post('Profiler.takePreciseCoverage')
    for (const script of result) {
      const file = /^file:.*\/build\/src\/(.*)\.js$/.exec(script.url)?.[1]
      if (script.url === bundle.url) this.#add(script, bundle.source, null)
      else if (file && !file.startsWith('cli/'))
        this.#add(script, readFileSync(fileURLToPath(script.url), 'utf8'), file)
    }
  }

  #add({ functions }: Profiler.ScriptCoverage, source: string, only: string | null): void {
    const hasRun = new Uint8Array(source.length)
    const ranges = functions
      .flatMap((f) => f.ranges)
      .sort((a, b) => b.endOffset - b.startOffset - (a.endOffset - a.startOffset))
    for (const { startOffset, endOffset, count } of ranges) hasRun.fill(count > 0 ? 1 : 0, startOffset, endOffset)
    let [file, offset] = [only, 0]
    for (const [number, line] of source.split('\n').entries()) {
      // Other packages are counted in the daemons only.
      if (!only && /^\s*\/\/ \S+\.[cm]?js$/.test(line))
        file = /src\/(cli\/.*|compose\/.*)\.js$/.exec(line.includes('node_modules') ? '' : line)?.[1] ?? null
      if (file && !NO_CODE.test(line) && !(only && file.startsWith('compose/'))) {
        if (!this.#files.has(file)) this.#files.set(file, new Map())
        const lines = this.#files.get(file)!
        lines.set(number, lines.get(number) || hasRun[offset + line.search(/\S/)] === 1)
      }
      offset += line.length + 1
    }
  }

  /** The lines that have run and all lines, of the files whose paths below src match. */
  share(pattern: RegExp): [run: number, all: number] {
    const files = (readdirSync('build/src', { recursive: true }) as string[]).filter((path) => path.endsWith('.js'))
    const lines = files
      .map((path) => path.slice(0, -'.js'.length))
      .filter((file) => pattern.test(file))
      .flatMap((file) => [...(this.#files.get(file)?.values() ?? unloadedLines(file))])
    return [lines.filter(Boolean).length, lines.length]
  }

  /** The folders of src, down to the second level. */
  get folders(): string[] {
    const folders = [...this.#files.keys()].map((file) => file.split('/').slice(0, -1).slice(0, 2).join('/'))
    return [...new Set(folders)].filter(Boolean).sort()
  }

  get files(): string[] {
    return [...this.#files.keys()].sort()
  }
}

const unloadedLines = (file: string): boolean[] =>
  readFileSync(`build/src/${file}.js`, 'utf8')
    .split('\n')
    .flatMap((line) => (NO_CODE.test(line) ? [] : false))
