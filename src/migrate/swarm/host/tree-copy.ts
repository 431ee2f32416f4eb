import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Clock } from '../../../common/clock.js'
import { unavailable } from '../../../common/errors.js'
import { LIVE_PASSES_MAX, SHORT_PASS_MS } from '../options.js'

/**
 * Copies a directory into an empty one with `shoal-layer send` and `receive`, as `volume move` does. They keep the hashes
 * of all blocks in memory, so a later pass transfers only what has changed (docs/internals/volumes.md).
 */
export class TreeCopy {
  readonly #sender: ChildProcess
  readonly #receiver: ChildProcess
  readonly #progress: AsyncIterator<string>
  /** Resolves when both programs have exited, with the error if one has failed. */
  readonly #ended: Promise<Error | null>

  constructor(
    private readonly clock: Clock,
    { tool, from, to }: { readonly tool: string; readonly from: string; readonly to: string },
  ) {
    this.#receiver = spawn(tool, ['receive', '--root', to])
    this.#sender = spawn(tool, ['send', '--root', from], { stdio: ['pipe', this.#receiver.stdin!, 'pipe'] })
    // Only the sender may have the pipe open, or the receiver would not notice its end.
    this.#receiver.stdin!.destroy()
    this.#sender.stdin!.on('error', () => {}) // its exit status says why
    this.#progress = createInterface({ input: this.#receiver.stdout! })[Symbol.asyncIterator]()
    this.#ended = Promise.all([this.#receiver, this.#sender].map(failureOf)).then((failures) => {
      const found = failures.filter((failure) => failure !== null)
      // One program's failure breaks the other's pipe.
      const cause = found.find((failure) => !failure.includes('EPIPE')) ?? found[0]
      return cause ? unavailable('copyFailed', `failed to copy ${from}: ${messageOf(cause)}`) : null
    })
  }

  /** Copies while the source is in use, until a pass is short. */
  async catchUp(): Promise<void> {
    for (let passes = 0; passes < LIVE_PASSES_MAX; passes++) {
      const begunMs = this.clock.monotonic()
      this.#sender.stdin!.write('p')
      for (;;) {
        const line = await this.#progress.next()
        if (line.done) throw (await this.abort()) ?? unavailable('copyFailed', 'the copy has ended early')
        if (line.value.includes(' ')) break
      }
      if (this.clock.monotonic() - begunMs <= SHORT_PASS_MS) return
    }
  }

  /** The last pass, when nothing writes to the source. Resolves when the copy is verified and on disk. */
  async finish(): Promise<void> {
    this.#sender.stdin!.end('f')
    while (!(await this.#progress.next()).done);
    const error = await this.#ended
    if (error) throw error
  }

  abort(): Promise<Error | null> {
    this.#receiver.kill()
    this.#sender.stdin!.destroy()
    return this.#ended
  }
}

/** The last line of standard error if the program fails, and otherwise null. */
function failureOf(child: ChildProcess): Promise<string | null> {
  let text = ''
  child.stderr!.setEncoding('utf8').on('data', (chunk: string) => {
    text += chunk
  })
  return new Promise((resolve) => {
    child.on('error', (caught) => resolve(caught.message))
    child.on('close', (status, signal) =>
      resolve(status === 0 ? null : text.trim().split('\n').at(-1) || `${signal === 'SIGPIPE' ? 'EPIPE' : signal}`),
    )
  })
}

function messageOf(failure: string): string {
  try {
    return (JSON.parse(failure) as { message: string }).message
  } catch {
    return failure
  }
}
