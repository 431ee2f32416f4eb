import { unlessAborted } from '../../common/abort.js'
import type { PlanJson, Removal } from '../../common/api/project-plan.js'
import { listOf } from '../../common/list-of.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { readTerminalLine } from '../stdin.js'

/** Asks a question on the terminal, and returns whether the answer is yes. */
export async function confirm(
  {
    context,
    progress,
    signal,
  }: { readonly context: Context; readonly progress: Progress; readonly signal?: AbortSignal },
  question: string,
): Promise<boolean> {
  progress.close()
  context.cli.err(`${question} [y/N] `)
  return /^y(es)?$/i.test((await (signal ? unlessAborted(readTerminalLine(), signal) : readTerminalLine())).trim())
}

export const removalLines = ({ Removals }: PlanJson): string[] => Removals.map(({ Message }) => `Remove ${Message}`)

/** How a refusal names each kind of removal that needs a confirmation. The removal of a domain loses and exposes nothing. */
const CONFIRMED_REMOVALS: Readonly<Record<Removal['Kind'], string | null>> = {
  backup: 'backups',
  dump: 'a dump',
  restore_points: 'restore points',
  standby: 'a standby',
  failover: 'an automatic failover',
  access_rule: 'an access rule',
  data: 'a mount of data',
  domain: null,
}

const REMOVAL_REMEDIES = {
  deploy: "restore that in the project's files, or add --yes",
  rollback: 'choose another revision, or add --force',
} as const

/** Checks the removals of a command that has no terminal. @throws Exit if one of them needs a confirmation */
export function checkUnattendedRemovals(removals: readonly Removal[], command: keyof typeof REMOVAL_REMEDIES): void {
  const names = removals.flatMap(({ Kind, IsRequested }) => (IsRequested ? [] : (CONFIRMED_REMOVALS[Kind] ?? [])))
  if (names.length > 0)
    throw new Exit(
      1,
      `the ${command} would remove ${listOf([...new Set(names)])}, and there is no terminal to confirm it: ${REMOVAL_REMEDIES[command]}`,
    )
}
