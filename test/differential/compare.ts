import { lineOf, type Step } from './sequence.js'

/** What a step did on one engine. `message` is its standard error, which is shown and not compared. */
export interface Outcome {
  readonly status: number
  readonly lines: readonly string[]
  readonly message: string
  /** What is wrong in Shoal's outcome even if dockerd's is the same. */
  readonly violations?: readonly string[]
}

/** A step with two outcomes. Each has only the lines that the other one lacks. */
export interface Difference {
  readonly index: number
  readonly line: string
  /** The commands before it. */
  readonly history: string
  /** Those of them that have failed. */
  readonly failures: string
  readonly docker: Outcome
  readonly shoal: Outcome
}

/** A row of the manual's table, and how the soak recognizes it. */
export interface DeliberateDifference {
  readonly docker: string
  readonly shoal: string
  /** Whether it is the reason for a line that only one engine has printed. */
  readonly explainsLine?: (line: string, engine: 'docker' | 'shoal', difference: Difference) => boolean
  /** Whether it is the reason for the whole difference. */
  readonly explains?: (difference: Difference) => boolean
}

export interface Comparison {
  /** The first difference that is not deliberate. */
  readonly difference: Difference | null
  readonly deliberate: ReadonlySet<DeliberateDifference>
  readonly comparedSteps: number
}

const READS_ONLY = /^(copy_out|changes|exported|inside|ports|reach|remaining|inspect|list)\b/

function without({ lines, ...rest }: Outcome, other: Outcome): Outcome {
  const left = [...lines]
  for (const line of other.lines) if (left.includes(line)) left.splice(left.indexOf(line), 1)
  return { ...rest, lines: left }
}

/** Compares step by step. It ends at a deliberate difference after which the engines have different states. */
export function compare(
  steps: readonly Step[],
  outcomes: Readonly<Record<'docker' | 'shoal', readonly Outcome[]>>,
  list: readonly DeliberateDifference[],
): Comparison {
  const deliberate = new Set<DeliberateDifference>()
  const isListed = (matches: (entry: DeliberateDifference) => boolean | undefined): boolean => {
    const entry = list.find(matches)
    if (entry) deliberate.add(entry)
    return entry !== undefined
  }
  const script = steps.map(lineOf)
  for (const [index, line] of script.entries()) {
    const [docker, shoal] = [outcomes.docker[index]!, outcomes.shoal[index]!]
    const history = script.slice(0, index).join('\n')
    const failures = script.filter((_, i) => i < index && outcomes.docker[i]!.status !== 0).join('\n')
    const whole = { index, line, history, failures, docker: without(docker, shoal), shoal: without(shoal, docker) }
    const unexplained = (engine: 'docker' | 'shoal'): Outcome => ({
      ...whole[engine],
      lines: whole[engine].lines.filter((text) => !isListed((entry) => entry.explainsLine?.(text, engine, whole))),
    })
    const difference = { ...whole, docker: unexplained('docker'), shoal: unexplained('shoal') }
    if (shoal.violations?.length) return { difference, deliberate, comparedSteps: index + 1 }
    const isEqual =
      docker.status === shoal.status && difference.docker.lines.length + difference.shoal.lines.length === 0
    const readsOnly = READS_ONLY.test(line)
    if (isEqual && readsOnly) continue
    // A step can change different things, and have the same outcome.
    const isDeliberate = isListed((entry) => entry.explains?.(difference))
    if (isDeliberate && !readsOnly) return { difference: null, deliberate, comparedSteps: index + 1 }
    if (!isDeliberate && !isEqual) return { difference, deliberate, comparedSteps: index + 1 }
  }
  return { difference: null, deliberate, comparedSteps: steps.length }
}
