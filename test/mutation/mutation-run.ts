// Records which tests cover each mutant, and runs those until one fails.
import type { Mutant } from './mutants.js'
import type { Request, Response } from './test-process.js'
import { TestRunner } from './test-runner.js'

export interface TestFile {
  readonly name: string
  readonly bundle: string
  /** It starts real managers or changes the process. */
  readonly needsOwnProcess: boolean
}

/** A test that passes without a mutant. */
export interface BaselineTest {
  readonly file: TestFile
  readonly title: string
  readonly cpuMs: number
  /** The names of the mutants that would have changed the value of their condition. */
  readonly covered: readonly string[]
}

export interface Result {
  readonly status: 'killed' | 'survived' | 'no coverage'
  readonly detail: string
}

const BASELINE_LIMIT_MS = 900_000
const TIMEOUT_FACTOR = 5

export class MutationRun {
  readonly #shared: TestRunner
  /** By the mutant's name. */
  readonly #covering = new Map<string, BaselineTest[]>()

  /** A test times out after `timeoutMs` of CPU time plus five times that of its baseline. */
  constructor(
    private readonly mutants: readonly Mutant[],
    private readonly timeoutMs = 15_000,
  ) {
    this.#shared = new TestRunner(mutants.length)
  }

  async baseline(file: TestFile): Promise<{ tests: BaselineTest[]; failures: string[] }> {
    const { passed, failures } = await this.#run(file, {}, BASELINE_LIMIT_MS)
    const tests = passed.map((test) => ({ ...test, file, covered: test.covered.map((i) => this.mutants[i]!.name) }))
    return { tests, failures }
  }

  add(tests: readonly BaselineTest[]): void {
    for (const test of tests)
      for (const name of test.covered) {
        if (!this.#covering.has(name)) this.#covering.set(name, [])
        this.#covering.get(name)!.push(test)
      }
  }

  isCovered(mutant: Mutant): boolean {
    return this.#covering.has(mutant.name)
  }

  /** Starts no further test once those that ran have taken `budgetMs` of CPU time in the baseline. */
  async test(mutant: Mutant, budgetMs: number): Promise<Result> {
    const tests = this.#testsFor(mutant)
    if (tests.length === 0) return { status: 'no coverage', detail: `it is ${!mutant.value} in no test` }
    let spentMs = 0
    let count = 0
    for (const test of tests) {
      if (spentMs >= budgetMs) break
      const failure = await this.#failureOf(test, mutant)
      if (failure)
        return {
          status: 'killed',
          detail: `${test.file.name}: ${test.title}${failure === 'timeout' ? ' (timeout)' : ''}`,
        }
      spentMs += test.cpuMs
      count++
    }
    return { status: 'survived', detail: `ran ${count} of ${tests.length} covering tests` }
  }

  stop(): void {
    this.#shared.stop()
  }

  /** Cheap tests first, and those that are about the mutant's file: they cover parts of it that few others do. */
  #testsFor({ name, file }: Mutant): BaselineTest[] {
    const relevance = new Map<BaselineTest, number>()
    for (const [other, tests] of this.#covering)
      if (other.startsWith(`${file}:`))
        for (const test of tests) relevance.set(test, (relevance.get(test) ?? 0) + 1 / tests.length)
    const cost = (test: BaselineTest): number => test.cpuMs / relevance.get(test)!
    return (this.#covering.get(name) ?? []).toSorted((a, b) => cost(a) - cost(b))
  }

  /** A failure counts only if the test then passes without the mutant. With real timers, it also has to repeat. */
  async #failureOf({ file, title, cpuMs }: BaselineTest, mutant: Mutant): Promise<string | undefined> {
    const run = async (index?: number): Promise<string | undefined> =>
      (await this.#run(file, { title, mutant: index }, this.timeoutMs + TIMEOUT_FACTOR * cpuMs)).failures[0]
    const index = this.mutants.indexOf(mutant)
    const failure = await run(index)
    if (!failure) return undefined
    if (!(await run())) return file.needsOwnProcess ? run(index) : failure
    this.#shared.stop()
    return undefined
  }

  async #run(file: TestFile, request: Omit<Request, 'file'>, limitMs: number): Promise<Response> {
    const runner = file.needsOwnProcess ? new TestRunner(this.mutants.length) : this.#shared
    const response = await runner.run({ ...request, file: file.bundle }, limitMs)
    if (file.needsOwnProcess) runner.stop()
    return response
  }
}
