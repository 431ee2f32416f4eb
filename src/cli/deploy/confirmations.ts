// The questions of a deploy, and the refusals that replace them without a terminal.
import { shellWord } from '../../common/shell-word.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { checkUnattendedRemovals, confirm } from '../stack/confirm.js'
import { isInteractive } from '../stdin.js'
import type { DeployContext } from './contract.js'
import { confirmCopies } from './data.js'
import { abortOnInterrupt } from './interrupt.js'
import { changedLocalValues } from './local-values.js'
import { type LaidOutProject, type Output, PlanAgain, type PreparedDeploy } from './prepared-deploy.js'
import { confirmMissingCommits } from './stale-checkout.js'

const canAsk = ({ flags }: DeployContext): boolean => isInteractive() && !flags.yes

/**
 * Asks a person whether a first deploy reads the local Compose files and profiles. A takeover reads all, since its containers
 * have them. @throws PlanAgain without those that were declined
 */
export async function confirmLocalSettings(laidOut: LaidOutProject, { answers }: Output): Promise<void> {
  const { deploy, interrupt, checkout, settings, definition, layout } = laidOut
  const { declined, dryRun } = deploy.flags
  if (checkout.role !== 'first' || layout.Takeover || definition.copy || declined || dryRun || !canAsk(deploy)) return
  const declinedOf = async (names: readonly string[], questionOf: (name: string) => string): Promise<string[]> => {
    for (const question of names.map(questionOf))
      if (!answers.has(question))
        answers.set(question, await abortOnInterrupt(interrupt, () => confirm(deploy, question)))
    return names.filter((name) => !answers.get(questionOf(name)))
  }
  const used = Object.values(definition.project.services).flatMap(({ profiles = [] }) => profiles)
  const files = await declinedOf(settings.local.files, (path) => `Deploy the settings of the local file ${path} too?`)
  const profiles = await declinedOf(
    settings.local.profiles.filter((name) => used.includes(name) || (name === '*' && used.length > 0)),
    (name) => `Deploy the services of profile ${name} from COMPOSE_PROFILES too?`,
  )
  if (files.length + profiles.length > 0) throw new PlanAgain({ declined: { files, profiles } })
}

/** Asks a person before the stack loses a .env* file that an earlier deploy has sent. @throws Exit */
export async function confirmLostFiles({ deploy, interrupt, inputs: { lost } }: PreparedDeploy): Promise<void> {
  if (lost.length === 0) return
  const cause = `the stack has ${nameList(lost)} from an earlier deploy, and this one sends no such file that git ignores or that is missing here`
  const flags = lost.map((name) => `--allow-missing ${shellWord(name)}`).join(' ')
  const remedy = `to send one, add !NAME to .dockerignore. If the stored variables replace it: shoal deploy ${flags}`
  if (!canAsk(deploy)) throw new Exit(1, `${cause}: ${remedy}`)
  deploy.context.warn(cause)
  if (
    deploy.flags.dryRun ||
    (await abortOnInterrupt(interrupt, () => confirm(deploy, `Deploy without ${nameList(lost)}?`)))
  )
    return
  throw new Exit(1, `nothing was deployed: ${remedy}`)
}

/** Asks a person before a commit of another checkout is undone. A sealed copy is there to try any commit. @throws Exit */
export async function confirmCommits({ deploy, interrupt, definition, missingCommits }: PreparedDeploy): Promise<void> {
  const { allowStale, dryRun } = deploy.flags
  if (allowStale || definition.copy || missingCommits.length === 0) return
  const ask = async (question: string): Promise<boolean> => dryRun || confirm(deploy, question)
  await abortOnInterrupt(interrupt, () => confirmMissingCommits(missingCommits, canAsk(deploy) ? ask : null))
}

/**
 * Asks a person before a removal, the replacement of a value that `secret update` or another checkout has set, and a large first
 * copy. @throws Exit
 */
export function confirmPlan(prepared: PreparedDeploy): Promise<void> {
  const { deploy, interrupt, checkout, definition, plan, planned } = prepared
  const values = canAsk(deploy) && checkout.role === 'other' && !definition.copy ? changedLocalValues(prepared) : []
  const overwritten = nameList(planned.files.flatMap(({ kind, name, warning }) => (warning ? `${kind} ${name}` : [])))
  const questions = [
    plan.Removals.length > 0 && 'Deploy with these removals?',
    overwritten && `Replace the value of ${overwritten}?`,
    values.length > 0 && `Another checkout has deployed last. Deploy this machine's values of ${nameList(values)}?`,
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
    for (const question of canAsk(deploy) ? questions : [])
      if (question && !(await confirm(deploy, question))) throw new Exit(1, 'nothing was deployed')
    await confirmCopies(deploy, plan)
  })
}
