import { unlessAborted } from '../../common/index.js'

/** A caller that waits for the result of a run. All participants get its output. */
export interface Participant {
  readonly signal: AbortSignal
  readonly onOutput: (stream: 'stdout' | 'stderr', data: Uint8Array) => void
}

type Work<T> = (o: Participant) => Promise<T>

interface Run<T> {
  readonly result: Promise<T>
  readonly participants: Set<Participant>
  readonly stop: AbortController
  /** The signal of the participant that started it, whose client session it uses. */
  readonly starter: AbortSignal
  readonly said: Parameters<Participant['onOutput']>[]
  saidBytes: number
}

/** How much output of a run is buffered for participants that join later, in bytes. */
const SAID_BYTES_MAX = 1024 * 1024

/** Deduplicates work that several builds need concurrently. It is cancelled when the last of them is. */
export class SharedRuns<T> {
  readonly #runs = new Map<string, Run<T>>()

  async run(key: string, who: Participant, work: Work<T>): Promise<T> {
    for (;;) {
      who.signal.throwIfAborted()
      const there = this.#runs.get(key)
      const run = there ?? this.#start(key, who.signal, work)
      for (const [stream, data] of run.said) who.onOutput(stream, data)
      run.participants.add(who)
      try {
        return await unlessAborted(run.result, who.signal)
      } catch (caught) {
        // Another build had started the run and was cancelled, which took away its client, or the run was being stopped
        // already. It is started again.
        if (there && !who.signal.aborted && (run.stop.signal.aborted || run.starter.aborted)) continue
        throw caught
      } finally {
        run.participants.delete(who)
        if (run.participants.size === 0 && who.signal.aborted) {
          run.stop.abort(who.signal.reason)
          // A build that was cancelled must leave nothing running.
          await run.result.catch(() => {})
        }
      }
    }
  }

  #start(key: string, starter: AbortSignal, work: Work<T>): Run<T> {
    const stop = new AbortController()
    const run: Run<T> = {
      stop,
      starter,
      participants: new Set(),
      said: [],
      saidBytes: 0,
      result: Promise.resolve().then(() =>
        work({
          signal: stop.signal,
          onOutput: (stream, data) => {
            run.saidBytes += data.length
            if (run.saidBytes <= SAID_BYTES_MAX) run.said.push([stream, data])
            for (const p of run.participants) p.onOutput(stream, data)
          },
        }),
      ),
    }
    this.#runs.set(key, run)
    const done = (): void => void this.#runs.delete(key)
    run.result.then(done, done)
    return run
  }
}
