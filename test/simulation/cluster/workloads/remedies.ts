// An operator who runs the commands that `shoal status --json` gives as remedies.
import type { ProblemJson, RemedyStepJson } from '../../../../src/common/api/status.js'
import { unavailable } from '../../../../src/common/index.js'
import type { Workload } from '../contract.js'
import { Checkout } from '../operator/checkout.js'

/** The commands that change nothing. Others would undo what the other workloads expect, so only scripts run them. */
const READS = /^(service (explain|logs|ps)|volume ls|backup runs|gateway (ls|inspect)|domain explain|node what-if)\b/
/** What the command prints if it cannot parse its arguments. */
const USAGE = /unknown (flag|command|shorthand)|requires (at|exactly)|accepts no|--help/

const lineOf = ({ Command }: RemedyStepJson): string => Command!.slice(1).join(' ')

export async function reportedProblems(checkout: Checkout): Promise<ProblemJson[]> {
  const { stdout, stderr } = await checkout.run('status --json')
  if (stdout === '') throw unavailable('noStatus', stderr)
  return JSON.parse(stdout).Problems
}

/** Runs the commands of the remedy for the problem of this kind, in their order, and returns them. */
export async function followRemedy(checkout: Checkout, kind: string, { acceptsLoss = false } = {}): Promise<string[]> {
  const problem = (await reportedProblems(checkout)).find(({ Kind }) => Kind === kind)
  if (!problem) throw new Error(`there is no problem ${kind}`)
  const steps = problem.RemedySteps!.filter((s) => s.Command && !s.HasPlaceholder && (acceptsLoss || !s.Discards))
  for (const step of steps) await checkout.succeed(lineOf(step), step.Host ? { host: step.Host } : {})
  return steps.map(lineOf)
}

export const remedies: Workload = {
  actions: [
    {
      name: 'follow remedies',
      async run({ sim }) {
        const checkout = new Checkout(sim, 'remedies')
        for (const { Kind, RemedySteps = [] } of await reportedProblems(checkout)) {
          if (RemedySteps[0]?.Discards) sim.fail('remedy', `the remedy for ${Kind} begins with a loss`)
          for (const line of RemedySteps.flatMap((step) => (step.Command ? lineOf(step) : []))) {
            const stderr = READS.test(line) ? (await checkout.run(line)).stderr : ''
            if (USAGE.test(stderr)) sim.fail('remedy', `shoal ${line}, the remedy for ${Kind}: ${stderr}`)
          }
        }
      },
    },
  ],
}
