import { unlessAborted } from './abort.js'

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
  readonly output: Parameters<Participant['onOutput']>[]
  outputBytes: number
}

/** How much output of a run is buffered for participants that join later, in bytes. */
const REPLAY_BYTES_MAX = 1024 * 1024

/** Deduplicates work that several builds or tasks need concurrently. It is cancelled when the last of them is. */
export class SingleFlight<T> {
  readonly #runs = new Map<string, Run<T>>()

  async run(key: string, participant: Participant, work: Work<T>): Promise<T> {
    for (;;) {
      participant.signal.throwIfAborted()
      const existing = this.#runs.get(key)
      const run = existing ?? this.#start(key, participant.signal, work)
      for (const [stream, data] of run.output) participant.onOutput(stream, data)
      run.participants.add(participant)
      try {
        return await unlessAborted(run.result, participant.signal)
      } catch (caught) {
        // Another caller had started the run and was cancelled, which takes away a build's client, or the run was being stopped
        // already. It is started again.
        if (existing && !participant.signal.aborted && (run.stop.signal.aborted || run.starter.aborted)) continue
        throw caught
      } finally {
        run.participants.delete(participant)
        if (run.participants.size === 0 && participant.signal.aborted) {
          run.stop.abort(participant.signal.reason)
          // A caller that was cancelled must leave nothing running.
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
      output: [],
      outputBytes: 0,
      result: Promise.resolve().then(() =>
        work({
          signal: stop.signal,
          onOutput: (stream, data) => {
            run.outputBytes += data.length
            if (run.outputBytes <= REPLAY_BYTES_MAX) run.output.push([stream, data])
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
