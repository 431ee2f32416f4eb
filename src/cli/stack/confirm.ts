import { unlessAborted } from '../../common/abort.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { readLine } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'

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
  return /^y(es)?$/i.test((await (signal ? unlessAborted(readLine(), signal) : readLine())).trim())
}

export const removalLines = ({ Removals }: PlanJson): string[] => Removals.map(({ Message }) => `Remove ${Message}`)
