import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { type AvaEvent, FileReport } from './report.js'

export interface TestRunOptions {
  /** A skip is a failure, except those that report.ts accepts. */
  readonly isStrict: boolean
  /** Gets all output of the tests and their daemons. */
  readonly logFile: string
  readonly env: NodeJS.ProcessEnv
  readonly cwd?: string
  /** Gets each failure as it happens. */
  readonly print: (text: string) => void
}

export interface Batch {
  /** Started in this order. The files of an inner list share a process, and have to be bundles. */
  readonly files: readonly (string | readonly string[])[]
  readonly concurrency: number
  /** The directory that `files` are relative to. */
  readonly root?: string
  /** Tells a second run of the same files from the first, in reports. */
  readonly label?: string
  readonly env?: NodeJS.ProcessEnv
  /** A file fails if none of its tests ends for this time, unless one has a longer `t.timeout`. */
  readonly timeoutMs?: number
}

const TIMEOUT_MS = 300_000
const AVA = fileURLToPath(new URL('../../../scripts/ava.mjs', import.meta.url))

/** Runs batches of test files with ava, also concurrently, and adds up their results. */
export class TestRun {
  readonly #reports = new Map<string, FileReport>()

  constructor(private readonly options: TestRunOptions) {
    writeFileSync(options.logFile, '')
  }

  get reports(): FileReport[] {
    return [...this.#reports.values()]
  }

  get isSuccess(): boolean {
    return this.reports.every((r) => r.failures.length === 0) && this.reports.some((r) => r.passed + r.skips.length > 0)
  }

  /** The last line of `npm test`. */
  get counts(): string {
    const sum = (count: (report: FileReport) => number): number => this.reports.reduce((n, r) => n + count(r), 0)
    const [passed, failed, skipped] = [sum((r) => r.passed), sum((r) => r.failures.length), sum((r) => r.skips.length)]
    return `${passed} passed, ${failed} failed, ${skipped} skipped`
  }

  async run(batch: Batch): Promise<void> {
    const { concurrency, root = '.', label, env, timeoutMs = TIMEOUT_MS } = batch
    const groups = batch.files.map((group) => [group].flat())
    const files = groups.flat()
    if (files.length === 0) return
    const reports = new Map(files.map((file) => [file, this.#newReport(label ? `${file} (${label})` : file)]))
    const flags = ['--concurrency', String(concurrency), '--timeout', String(timeoutMs), '--root', root]
    const args = [...flags, ...groups.map((group) => group.join(','))]
    const ava = spawn(process.execPath, [AVA, ...args], {
      cwd: this.options.cwd,
      env: { ...this.options.env, ...env, FORCE_COLOR: '0' },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    const closed = once(ava, 'close')
    let problems = ''
    ava.stderr.on('data', (chunk: Buffer) => (problems += chunk.toString()))
    let isComplete = false
    for await (const line of createInterface({ input: ava.stdout })) {
      const event: AvaEvent = line.startsWith('{') ? JSON.parse(line) : { type: 'text', error: { text: line } }
      const report = reports.get(event.file ?? '')
      if (report) this.#record(report, event)
      else if (event.type === 'run-finished') isComplete = true
      else if (event.type === 'timeout') problems += 'ava stopped its test processes: no test finished in time\n'
      else if (event.error) problems += `${event.error.text}\n`
    }
    const [code, signal] = await closed
    // A file that ends a shared process keeps those after it from starting.
    const unstarted = isComplete ? groups.map((group) => group.slice(1).filter((f) => !reports.get(f)!.isFinished)) : []
    for (const file of unstarted.flat()) reports.delete(file)
    for (const report of reports.values()) this.#record(report, { type: 'worker-finished' })
    if (problems) this.options.print(problems.trimEnd())
    const isExplained = [...reports.values()].some((r) => r.failures.length + r.skips.length > 0)
    if (!isComplete || (code !== 0 && !isExplained)) this.add('ava', `ava exited with ${signal ?? code}`)
    await this.run({ ...batch, files: unstarted.filter((group) => group.length > 0) })
  }

  /** Counts a check that is not an ava test: as failed if there is a `failure`. */
  add(name: string, failure?: string): void {
    const report = this.#reports.get(name) ?? this.#newReport(name)
    if (failure) report.fail(failure)
    else report.passed++
    report.finish()
  }

  summary(): string {
    const skips = this.reports.flatMap((r) => r.skips.map((skip) => `${r.file}: ${skip.detail}`))
    const lines = [
      ...[...new Set(skips)].map((skip) => `skipped ${skips.filter((s) => s === skip).length} in ${skip}`),
      ...this.reports.flatMap((r) => r.failures.map((failure) => `failed: ${r.file}: ${failure.title}`)),
    ]
    return [...lines, this.counts].join('\n')
  }

  #newReport(name: string): FileReport {
    const report = new FileReport(name, this.options.isStrict)
    this.#reports.set(name, report)
    return report
  }

  #record(report: FileReport, event: AvaEvent): void {
    const result = event.type === 'test-passed' || event.type === 'test-failed' ? `${event.type}: ${event.title}` : ''
    const text = event.output ?? [result, ...(event.logs ?? [])].join('\n')
    if (text.trim()) appendFileSync(this.options.logFile, `${text.trim().replace(/^/gm, () => `${report.file}: `)}\n`)
    const known = report.failures.length
    report.record(event)
    for (const { title, detail } of report.failures.slice(known))
      this.options.print(`FAILED: ${report.file}: ${title}\n${detail.replace(/^/gm, '    ')}`.trimEnd())
  }
}
