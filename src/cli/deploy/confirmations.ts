// The questions of a deploy, and the refusals that replace them without a terminal.
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { checkUnattendedRemovals, confirm } from '../stack/confirm.js'
import { isInteractive } from '../stdin.js'
import { confirmCopies } from './data.js'
import { abortOnInterrupt } from './interrupt.js'
import type { PreparedDeploy } from './prepared-deploy.js'
import { confirmMissingCommits } from './stale-checkout.js'

/** Asks a person before a commit of another checkout is undone. A sealed copy is there to try any commit. @throws Exit */
export async function confirmCommits({ deploy, interrupt, definition, missingCommits }: PreparedDeploy): Promise<void> {
  const { allowStale, yes, dryRun } = deploy.flags
  if (allowStale || definition.copy || missingCommits.length === 0) return
  const ask = async (question: string): Promise<boolean> => dryRun || confirm(deploy, question)
  await abortOnInterrupt(interrupt, () => confirmMissingCommits(missingCommits, isInteractive() && !yes ? ask : null))
}

/**
 * Asks a person before a removal, the replacement of a value that `secret update` has set, a rehearsed deploy that could not
 * restore the data, and a large first copy. @throws Exit
 */
export function confirmPlan({ deploy, interrupt, plan, planned }: PreparedDeploy): Promise<void> {
  const overwritten = nameList(planned.files.flatMap(({ kind, name, warning }) => (warning ? `${kind} ${name}` : [])))
  const questions = [
    plan.Removals.length > 0 && 'Deploy with these removals?',
    overwritten && `Replace the value of ${overwritten}?`,
    plan.Warnings.some(({ Code }) => Code === 'restore_unavailable') &&
      'Deploy although a failure would not undo its writes?',
  ]
  return abortOnInterrupt(interrupt, async () => {
    if (!deploy.flags.yes && !isInteractive()) {
      checkUnattendedRemovals(plan.Removals, 'deploy')
      if (overwritten)
        throw new Exit(
          1,
          `the deploy would replace the value that a command has given ${overwritten}: put that value into the project's files, or add --yes`,
        )
    }
    for (const question of deploy.flags.yes || !isInteractive() ? [] : questions)
      if (question && !(await confirm(deploy, question))) throw new Exit(1, 'nothing was deployed')
    await confirmCopies(deploy, plan)
  })
}
