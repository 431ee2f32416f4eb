import { simulate } from '../run.js'
import { type KnownFault, knownFaultOf } from './known-faults.js'
import { Operator } from './operator.js'
import type { Scenario, Step } from './steps.js'
import type { Command } from './terminal.js'
import { Violation } from './violation.js'

export interface RunOptions {
  /** After one of these, the stack is removed and the run goes on. */
  readonly knownFaults?: readonly KnownFault[]
  readonly trace?: ((line: string) => void) | undefined
}

export interface Result {
  /** The steps that were run. */
  readonly scenario: Scenario
  readonly violation: Violation | null
  /** The commands of the violation's stack, with their output. */
  readonly commands: string
  /** The same for the stack of the first project, with or without a violation. */
  readonly output: string
  /** The names of the known faults that the run has met. */
  readonly known: readonly string[]
  /** The run as files and commands for a lab. */
  readonly script: string
}

/** Runs one step. It returns false after a known fault. */
export type Perform = (step: Step) => Promise<Command | boolean>

/** Runs a script on a new cluster, until it ends or a check fails. */
export async function runScript(
  { seed, hosts }: Omit<Scenario, 'steps'>,
  script: (perform: Perform, operator: Operator) => Promise<void>,
  { knownFaults = [], trace }: RunOptions = {},
): Promise<Result> {
  const steps: Step[] = []
  const known: string[] = []
  const abandoned = new Set<string>()
  let operator = null as Operator | null
  let violation = null as Violation | null
  const perform: Perform = async (step) => {
    if ('compose' in step && abandoned.has(step.name)) return false
    steps.push(step)
    try {
      return await operator!.perform(step)
    } catch (error) {
      if (!(error instanceof Violation)) throw error
      const fault = knownFaultOf(knownFaults, error, operator!.transcript.textOf(error.stackName))
      if (!fault) throw error
      known.push(fault.name)
      abandoned.add(error.stackName)
      await operator!.abandon(error.stackName)
      return false
    }
  }
  // Ended tasks keep their containers, which still refer to volumes and images.
  const cluster = { taskHistoryRetentionLimit: seed % 5 === 0 ? 1 : 5 }
  await simulate({ seed, hosts: hosts.split(' '), cluster, workloads: [], trace, hasStacks: !!trace }, async (sim) => {
    operator = new Operator(sim)
    await script(perform, operator).catch((error: unknown) => {
      if (!(error instanceof Violation)) throw error
      violation = error
    })
  }).catch((error: Error) => {
    violation = new Violation(error.message.slice(0, error.message.indexOf(':')), error.message)
  })
  const commands = operator?.transcript.textOf(violation?.stackName ?? '') ?? ''
  const output = operator?.transcript.textOf(steps.find((step) => 'compose' in step)?.name ?? '') ?? ''
  return {
    scenario: { seed, hosts, steps },
    violation,
    commands,
    output,
    known,
    script: operator?.transcript.script() ?? '',
  }
}

export const runScenario = (scenario: Scenario, options?: RunOptions): Promise<Result> =>
  runScript(
    scenario,
    async (perform) => {
      for (const step of scenario.steps) await perform(step)
    },
    options,
  )
