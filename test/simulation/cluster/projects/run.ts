// Runs the scripted scenarios, which model/ and checks/ judge. generated/ has the simulation that draws its own steps.
import { simulate } from '../run.js'
import { Operator } from './operator.js'
import type { Scenario, Step } from './steps.js'
import type { Command } from './terminal.js'
import { Violation } from './violation.js'

export interface Result {
  readonly violation: Violation | null
  /** The commands of the first project's stack, with their output. */
  readonly output: string
}

export type Perform = (step: Step) => Promise<Command | boolean>

/** Runs a script on a new cluster, until it ends or a check fails. */
export async function runScript(
  { seed, hosts }: Omit<Scenario, 'steps'>,
  script: (perform: Perform, operator: Operator) => Promise<void>,
): Promise<Result> {
  const steps: Step[] = []
  let operator = null as Operator | null
  let violation = null as Violation | null
  const perform: Perform = (step) => {
    steps.push(step)
    return operator!.perform(step)
  }
  // Ended tasks keep their containers, which still refer to volumes and images.
  const cluster = { taskHistoryRetentionLimit: seed % 5 === 0 ? 1 : 5 }
  await simulate({ seed, hosts: hosts.split(' '), cluster, workloads: [], hasStacks: false }, async (sim) => {
    operator = new Operator(sim)
    await script(perform, operator).catch((error: unknown) => {
      if (!(error instanceof Violation)) throw error
      violation = error
    })
  }).catch((error: Error) => {
    violation = new Violation(error.message.slice(0, error.message.indexOf(':')), error.message)
  })
  const output = operator?.transcript.textOf(steps.find((step) => 'compose' in step)?.name ?? '') ?? ''
  return { violation, output }
}

export const runScenario = (scenario: Scenario): Promise<Result> =>
  runScript(scenario, async (perform) => {
    for (const step of scenario.steps) await perform(step)
  })
