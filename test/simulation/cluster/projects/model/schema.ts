// Whether the jobs, the servers and the schema of a project have to belong to one release.
import type { Command } from '../terminal.js'
import { namedServices } from './parts.js'
import type { StackModel } from './stack.js'

/**
 * What the commands so far have promised:
 * - `one release`: all three have the same release;
 * - `job with data`: a rollback has left the data, and the job that has completed on it;
 * - `migrated`: a deploy has succeeded, so the schema is that of the servers, unless these are older;
 * - `nothing`: a command has said otherwise, or its result is open.
 */
export type SchemaPromise = 'one release' | 'job with data' | 'migrated' | 'nothing'

/** The commands that exchange data, or change single services. */
const SEPARATING = /^(volume (restore|adopt|failover|rm|abandon)|stack (rm|cancel)|service rollback|compose (up|run))/
/** The verdicts of a rehearsed deploy that has changed nothing. */
export const isUndone = ({ output }: Command): boolean =>
  /Production was not changed|The data is as before the deploy/.test(output)

/** The revision that `stack rollback` has returned to, by its arguments and its output. */
export function rollbackTarget({ history }: StackModel, { args, stderr }: Command): number | undefined {
  const number = /^\d+$/.test(args.at(-1)!) ? args.at(-1) : /returning to revision (\d+)/.exec(stderr)?.[1]
  return number ? Number(number) : history.at(-2)?.Revision
}

/** Whether a rollback has said that it restores the whole group, to the only point of its revision. */
export const restoresGroup = ({ group }: StackModel, { stdout, stderr }: Command): boolean =>
  stdout.includes(`Volume ${group} returns to `) && !/^WARNING.*(schema|times|earlier)/im.test(stderr)

export function promiseAfter(stack: StackModel, command: Command): SchemaPromise {
  const { args, line, status, isDisturbed, output } = command
  const before = stack.schemaPromise
  if (args.includes('--dry-run')) return before
  if (SEPARATING.test(line)) return 'nothing'
  const isRollback = line.startsWith('stack rollback')
  if (!isRollback && args[0] !== 'deploy') return before
  if (isUndone(command) || command.hangsIn === 'rehearsal') return before
  if (isDisturbed || /--no-start|--detach/.test(line) || output.includes('Takeover from')) return 'nothing'
  if (status === 1 && !/^ ?(Service \S+ +(?!Buil| )|Volume )/m.test(output)) return before
  if (isRollback && status === 0 && args.includes('--with-data'))
    return (restoresGroup(stack, command) && stack.schemaPromises.get(rollbackTarget(stack, command) ?? 0)) || 'nothing'
  if (isRollback ? status === 0 : output.includes('the deploy failed and was rolled back'))
    return before === 'one release' || before === 'job with data' ? 'job with data' : 'nothing'
  return status === 0 && before !== 'nothing' && namedServices(command).length === 0 ? 'migrated' : 'nothing'
}

/** Notes the revision on which rehearsed deploys were tried and undone, until anything else may have made a revision. */
export function noteAttempt(stack: StackModel, command: Command): void {
  const last = stack.history.at(-1)
  if (isUndone(command)) stack.attemptedOn ??= last?.Outcome === 'succeeded' ? last.Revision : null
  else if (/^(deploy|stack (rollback|rm|wait)|service (update|rollback|scale))/.test(command.line))
    stack.attemptedOn = null
}
