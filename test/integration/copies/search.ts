// The command line, the loop over batches and the report, which the soak and its simulated form share.
import { parseArgs } from 'node:util'
import { soakSeed } from '../../support/seed.js'
import type { BatchObserver, Failure } from './batch.js'
import { generateBatch, parseSequence, type Sequence, sequenceText } from './sequence.js'
import { shrink } from './shrink.js'

export interface SearchOptions {
  readonly sequences: number
  readonly batchSize: number
  /** Of the first batch. Each further batch has the next number. */
  readonly seed: number
  /** Runs in place of random sequences. */
  readonly only: Sequence | null
  /** Whether the search ends at the first failure, and shrinks it. */
  readonly shrinks: boolean
  readonly isShort: boolean
  readonly traces: boolean
}

/** Runs a batch on a new cluster. */
export type BatchRunner = (
  sequences: readonly Sequence[],
  observer: BatchObserver,
) => Promise<readonly (Failure | null)[]>

/** Reads the command line. Exits with 2 if it is invalid. */
export function readOptions(defaults: Pick<SearchOptions, 'sequences' | 'batchSize'>): SearchOptions {
  try {
    const { values, positionals } = parseArgs({
      options: {
        seed: { type: 'string' },
        batch: { type: 'string' },
        sequence: { type: 'string' },
        'no-shrink': { type: 'boolean' },
        short: { type: 'boolean' },
        trace: { type: 'boolean' },
      },
      allowPositionals: true,
    })
    const only = values.sequence === undefined ? null : parseSequence(values.sequence)
    if (only && (positionals.length > 0 || values.batch || values.short))
      throw new Error('--sequence excludes SEQUENCES, --batch and --short')
    return {
      sequences: only ? 1 : positive('SEQUENCES', positionals.join(' ') || String(defaults.sequences)),
      batchSize: positive('--batch', values.batch ?? String(defaults.batchSize)),
      seed: soakSeed(values.seed),
      only,
      shrinks: !values['no-shrink'],
      isShort: values.short ?? false,
      traces: values.trace ?? false,
    }
  } catch (error) {
    console.error((error as Error).message)
    process.exit(2)
  }
}

function positive(name: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`invalid ${name} "${text}": give a whole number above 0`)
  return Number(text)
}

/** Runs the sequences, and prints their failures and how often each action ran. Returns whether all have passed. */
export async function search(options: SearchOptions, runBatch: BatchRunner): Promise<boolean> {
  const counts = new Map<string, { ran: number; succeeded: number }>()
  const observer: BatchObserver = {
    count(name, ok) {
      const { ran = 0, succeeded = 0 } = counts.get(name) ?? {}
      counts.set(name, { ran: ran + 1, succeeded: succeeded + Number(ok) })
    },
    ...(options.traces && { log: console.log }),
  }
  const failures: Failure[] = []
  let done = 0
  for (let { seed } = options; done < options.sequences && !(options.shrinks && failures.length > 0); seed++) {
    const size = Math.min(options.batchSize, options.sequences - done)
    const results = await runBatch(options.only ? [options.only] : generateBatch(seed, size, options), observer)
    for (const failure of results.filter((result) => result !== null)) {
      failures.push(failure)
      printFailure('FAILED', failure)
    }
    done += size
    console.log(`seed ${seed}: ${done} sequences have run, and ${failures.length} have failed`)
  }
  console.table(Object.fromEntries([...counts].sort(([a], [b]) => a.localeCompare(b))))
  if (options.shrinks && failures[0])
    printFailure('SHRUNK', await shrink(failures[0], (sequences) => runBatch(sequences, {})))
  return failures.length === 0
}

function printFailure(title: string, { check, sequence, transcript }: Failure): void {
  console.log(`${title} ${check}: --sequence '${sequenceText(sequence)}'\n${transcript.join('\n')}\n`)
}
