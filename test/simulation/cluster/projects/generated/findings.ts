// What the checks of one run have found, and the faults of the product that are known and not fixed.
import { readFileSync } from 'node:fs'
import type { Simulation } from '../../simulation.js'

export const KNOWN_FAULTS_FILE = 'test/simulation/cluster/projects/generated/known-faults.txt'

/** The checks of docs/internals/project-simulation.md, "Checks". */
export type CheckName =
  'rows' | 'schema' | 'writers' | 'isolation' | 'undo' | 'status' | 'outcome' | 'liveness' | 'twin' | 'holds' | 'jobs'

export interface Finding {
  readonly check: CheckName
  /** Facts from the store and the disks that tell its cause from others, such as the last operation. */
  readonly tags: readonly string[]
  readonly message: string
}

export interface KnownFault {
  readonly name: string
  /** A seed in which it occurs. */
  readonly seed: number
  /** A finding is this fault if it has the check and all of the tags. */
  readonly check: string
  readonly tags: readonly string[]
}

/** Parses the lines "NAME | SEED | CHECK | TAG, TAG | what should happen". */
export function parseKnownFaults(text: string): KnownFault[] {
  const lines = text.split('\n').filter((line) => line.trim() !== '' && !line.startsWith('#'))
  return lines.map((line) => {
    const [name, seed, check, tags, expected] = line.split('|').map((field) => field.trim())
    if (!name || !/^\d+$/.test(seed ?? '') || !check || !tags || !expected)
      throw new Error(`invalid known fault "${line}": write NAME | SEED | CHECK | TAG, TAG | what should happen`)
    return { name, seed: Number(seed), check, tags: tags.split(/, */) }
  })
}

export const readKnownFaults = (): KnownFault[] => parseKnownFaults(readFileSync(KNOWN_FAULTS_FILE, 'utf8'))

export const knownFaultOf = (faults: readonly KnownFault[], { check, tags }: Finding): KnownFault | undefined =>
  faults.find((fault) => fault.check === check && fault.tags.every((tag) => tags.includes(tag)))

/** Returns a message for each known fault that its seed has not met. `met` has the names of those that it has. */
export const fixedFaults = (faults: readonly KnownFault[], seed: number, met: ReadonlySet<string>): string[] =>
  faults
    .filter((fault) => fault.seed === seed && !met.has(fault.name))
    .map(({ name }) => `known fault ${name} no longer occurs in seed ${seed}: delete its line in ${KNOWN_FAULTS_FILE}`)

/** The findings of one run, for `sim.state`. */
export class Findings {
  knownFaults: readonly KnownFault[] = []
  /** The names of the known faults that the run has met. */
  readonly met = new Set<string>()
  /** The states that the run has reached, as in required-states.ts. */
  readonly reached = new Set<string>()

  constructor(private readonly sim: Simulation) {}

  /** Ends the run, unless the finding is a known fault. */
  report(finding: Finding): void {
    const known = knownFaultOf(this.knownFaults, finding)
    const text = `[${finding.tags.join(', ')}] ${finding.message}`
    if (known) {
      this.sim.log(`known fault ${known.name}: ${finding.check}: ${text}`)
      this.met.add(known.name)
    } else this.sim.fail(finding.check, text)
  }
}
