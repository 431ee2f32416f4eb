import { unlessAborted } from '../../common/abort.js'
import { readLine } from '../command.js'
import type { DeployContext } from './contract.js'

/** Asks a question on the terminal, and returns whether the answer is yes. */
export async function confirm(
  { context, progress, signal }: Pick<DeployContext, 'context' | 'progress'> & Partial<DeployContext>,
  question: string,
): Promise<boolean> {
  progress.close()
  context.cli.err(`${question} [y/N] `)
  return /^y(es)?$/i.test((await (signal ? unlessAborted(readLine(), signal) : readLine())).trim())
}

/** Whether a person can see a question, and answer it. */
export const isInteractive = (): boolean => Boolean(process.stdin.isTTY && process.stderr.isTTY)
