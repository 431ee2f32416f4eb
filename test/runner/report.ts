/** One line of scripts/ava.mjs: a state change of ava. */
export interface AvaEvent {
  readonly type: string
  readonly file?: string
  readonly title?: string
  readonly skip?: boolean
  readonly logs?: readonly string[]
  readonly error?: { readonly text: string; readonly skipReason?: string }
  readonly output?: string
  readonly exit?: number | string
}

export interface Outcome {
  readonly title: string
  /** The error of a failure, or the reason for a skip. */
  readonly detail: string
}

/** The skips that CI accepts, since no package that it could install would prevent them. */
const ACCEPTED_SKIP = /^(missing kernel feature|no reference data: SHOAL_SHARED=none$)/

/** The results of one test file. Every test that the file declares ends up as passed, failed or skipped. */
export class FileReport {
  passed = 0
  readonly failures: Outcome[] = []
  readonly skips: Outcome[] = []
  isStarted = false
  isFinished = false
  /** Declared tests without a result. */
  readonly #pending = new Set<string>()
  /** Set when a `before` hook threw a skip: no test runs, and the `after` hooks find nothing to clean up. */
  #fileSkipReason: string | undefined

  /** With `isStrict` (CI), a skip is a failure unless ACCEPTED_SKIP matches its reason. */
  constructor(
    readonly file: string,
    private readonly isStrict: boolean,
  ) {}

  record(event: AvaEvent): void {
    const { type, title = '', error } = event
    const detail = [error?.text ?? '', ...(event.logs ?? [])].join('\n').trim()
    this.isStarted = true
    switch (type) {
      case 'selected-test':
        if (event.skip) this.#skip(title, 'skipped by the test file')
        else this.#pending.add(title)
        break
      case 'test-passed': {
        this.#pending.delete(title)
        const reason = event.logs?.map((line) => /^SKIPPED: (.*)/.exec(line)?.[1]).find(Boolean)
        if (reason) this.#skip(title, reason)
        else this.passed++
        break
      }
      case 'test-failed':
        this.#pending.delete(title)
        if (error?.skipReason) this.#skip(title, error.skipReason)
        else this.fail(title, detail)
        break
      case 'hook-failed':
        this.#fileSkipReason ??= error?.skipReason
        if (!this.#fileSkipReason) this.fail(title, detail)
        break
      case 'uncaught-exception':
      case 'unhandled-rejection':
      case 'internal-error':
      case 'missing-ava-import':
      case 'process-exit':
      case 'hung':
        this.fail(type, detail)
        break
      case 'worker-failed':
        this.fail(`the test process exited with ${event.exit ?? 'an error'}`, detail)
        this.finish()
        break
      case 'worker-finished':
        this.finish()
        break
    }
  }

  fail(title: string, detail = ''): void {
    this.failures.push({ title, detail })
  }

  /** Accounts for tests that never reported a result. Idempotent. */
  finish(): void {
    if (this.isFinished) return
    this.isFinished = true
    if (this.#fileSkipReason) for (const title of this.#pending) this.#skip(title, this.#fileSkipReason)
    else if (this.#pending.size > 0) this.fail(`${this.#pending.size} did not finish`, [...this.#pending].join('\n'))
    if (this.passed + this.failures.length + this.skips.length === 0) this.fail('no test ran')
  }

  #skip(title: string, reason: string): void {
    if (this.isStrict && !ACCEPTED_SKIP.test(reason)) this.fail(title, `skipped in CI: ${reason}`)
    else this.skips.push({ title, detail: reason })
  }
}
