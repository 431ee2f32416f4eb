import type { CheckJson, ChecklistJson, CheckResult } from '../../common/api/checklist.js'
import { ShoalOnlyError } from '../../common/api/engine-client.js'
import { printable } from '../../common/printable.js'
import { ApiError } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { notesText } from './status-text.js'

const RESULT_TEXTS: Readonly<Record<CheckResult, string>> = {
  passed: 'ok',
  failed: 'FAILED',
  unknown: 'unknown',
  skipped: 'skipped',
}
const INDENT = ' '.repeat(10)

/** Registers `shoal check`, which goes through the checklist for a cluster that runs unattended. */
export function registerChecklist(parent: Command, cli: Cli): void {
  parent
    .command('check')
    .description('Check whether the swarm or a stack can run unattended; exits with status 1 if a check fails')
    .argument('[stack]')
    .option('--json', 'print the checks as JSON')
    .action(async (stack: string | undefined, f: { json?: boolean }) => {
      if (stack?.trim() === '') throw new Exit(1, 'invalid stack name: it is empty')
      const api = await cli.api()
      const list = await api.get<ChecklistJson>('/shoal/check', { stack }).catch((e: unknown) => {
        const isUnknownRoute = e instanceof ApiError && e.status === 404 && !e.message.includes('shoal stack ls')
        if (!isUnknownRoute || e instanceof ShoalOnlyError) throw e
        throw new Exit(1, `the daemon at ${api.host} is too old for this command: upgrade it, or use another manager`)
      })
      cli.out(f.json ? `${JSON.stringify(list)}\n` : checklistText(list))
      if (!list.Passed) throw new Exit(1)
    })
}

/** Formats the checks with their findings, and a summary. Pure. */
export function checklistText({ Checks, Notes }: ChecklistJson): string {
  const count = (result: CheckResult): number => Checks.filter(({ Result }) => Result === result).length
  const summary = `${count('passed')} passed, ${count('failed')} failed, ${count('unknown')} to check by hand.`
  const checks = Checks.flatMap(checkLines).map((line) => `${printable(line)}\n`)
  return [checks.join(''), notesText(Notes), `${summary}\n`].filter(Boolean).join('\n')
}

/** Findings that have the same remedy share it. */
function checkLines({ Title, Result, Findings }: CheckJson): string[] {
  const causes = new Map<string, string[]>()
  for (const { Cause, Remedy } of Findings) causes.getOrInsert(Remedy, []).push(INDENT + Cause)
  return [
    RESULT_TEXTS[Result].padEnd(INDENT.length - 2) + Title,
    ...[...causes].flatMap(([remedy, lines]) => [...lines, `${INDENT}  remedy: ${remedy}`]),
  ]
}
