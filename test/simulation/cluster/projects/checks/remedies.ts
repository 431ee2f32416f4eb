// Finds the commands that Shoal prints as remedies, and checks what happens if a person types one.
import type { Command } from '../terminal.js'
import { lastLines } from '../terminal.js'
import { Violation } from '../violation.js'

/** A problem of `status --json`. */
export interface Problem {
  readonly Kind: string
  readonly Subject: { readonly Name: string }
  readonly Cause: string
  readonly Remedy: string
}

export interface Remedy {
  /** The command line, without "shoal". */
  readonly line: string
  /** The line of the output that has it. */
  readonly text: string
  /** The command that has printed it, or the last one if `status` has. */
  readonly after: Command
  readonly problem?: Problem
}

const QUOTED = /[`"]shoal ([^`"]+)[`"]/g
const AT_END = /[:;] shoal ([^;`"]+)/g
/** The commands whose effects the model knows, and those that have none. */
const CHANGING =
  /^(deploy(?!.*--copy-of)|compose (-p \S+ )?(up|down|rm|create)|stack (rollback|rm|cancel|allow|quota)|service (rollback|restart|scale)|backup (run|cancel)|volume (restore|adopt|move|prune|failover|rm|abandon)|gateway enable)\b/
const READING =
  /^(status|stack (history|wait|ps)|service (explain|ps|inspect)|volume (cp|files|points|ls|inspect)|node what-if)\b/
/** The commands that ask for confirmation on a terminal. */
const ASKING = /--with-data|^volume (restore|adopt|prune|failover|abandon)/
const USAGE_ERROR =
  /unknown (flag|command|shorthand)|requires .* argument|accepts no argument|invalid argument|^Usage: /m

export function findRemedies(text: string, after: Command, problem?: Problem): Remedy[] {
  return text.split('\n').flatMap((row) =>
    [...row.matchAll(QUOTED), ...row.matchAll(AT_END)].flatMap(({ 1: found = '', index }) => {
      // A later step of a remedy needs the earlier ones, and a forecast names what a failure would need.
      if (/, then |would wait for/.test(row.slice(0, index))) return []
      const line = found.trim().replace(/\.$/, '').replace('DIRECTORY', 'downloads')
      // Text such as "restore a backup with `shoal volume restore`" names a command, and leaves the arguments to the reader.
      const isTemplate =
        /\b[A-Z]{2,}\b|\.\.\./.test(line) ||
        /^(volume (?!ls|prune)|service |stack (quota )?|node (?!ls))[a-z]+( --\S+)*$/.test(line)
      return isTemplate ? [] : { line, text: row.trim(), after, ...(problem && { problem }) }
    }),
  )
}

/** The line to type. Of a command that the simulation lacks, only the name and the flags are checked. */
export function typedLine({ line }: Remedy): string {
  if (!CHANGING.test(line) && !READING.test(line)) return `${line} --help`
  return ASKING.test(line) && !line.includes('--force') ? line.replace(/^\S+ \S+/, '$& --force') : line
}

/** The command without which tasks wait for their data, as the output has said. Null if they do not. */
export function requiredCommand({ output }: Command): string | null {
  const undo = /To undo the adoption: shoal volume adopt (.*)/.exec(output)
  if (undo) return `volume adopt --force ${undo[1]}`
  if (/No service was removed or changed|was rolled back/.test(output)) return null
  const [, volume, host] =
    /volume (\S+) is on \w+, which cannot take the task \(.*?node\.hostname==(\w+)/.exec(output) ??
    /bring them together with `shoal volume move (\S+) (\w+)`/.exec(output) ??
    /also mounts volume (\S+), which would stay behind[\s\S]*? is on (\w+); the old copy/.exec(output) ??
    []
  return volume ? `volume move --force ${volume} ${host}` : null
}

export const changesState = (remedy: Remedy): boolean => CHANGING.test(remedy.line)

/**
 * Checks that a printed remedy has run. `mayFail` says whether the user's own release may be the reason for a failure.
 */
export function checkRemedyRuns(remedy: Remedy, { line, status, output, checkout }: Command, mayFail: boolean): void {
  // A text that only names a flag leaves its value to the reader. The flag may have taken --help for that.
  if (status === 0 || /"--help"|flag needs an argument/.test(output)) return
  const fail = (what: string): Violation =>
    new Violation(
      'remedy',
      `shoal ${line} ${what}: ${lastLines(output)}. It was printed as: ${remedy.text}`,
      checkout.project.name,
    )
  if (USAGE_ERROR.test(output)) throw fail('does not parse')
  const reportsFailure = /^(status|stack wait|service explain|node what-if)/.test(line)
  // A refusal with a remedy of its own is a further step.
  const hasNext =
    output.includes('use --data copy') ||
    findRemedies(output, remedy.after).some((next) => next.line !== remedy.line && changesState(next))
  // Compose's commands need all files of the checkout.
  const lacksFile = line.startsWith('compose ') && output.includes('bind source path does not exist')
  // A deploy can find that before its plan, and so before the model has its release.
  const lacksImage =
    Object.values(checkout.project.services).some(({ tag }) => tag === 'missing') &&
    output.includes(':missing not found')
  // A warning's remedy does not apply to the error that has ended the same command.
  const errorOf = (text: string): string | undefined => /^Error response from daemon: .*/m.exec(text)?.[0]
  const hasSameError =
    remedy.text.startsWith('WARNING') && errorOf(output) && errorOf(output) === errorOf(remedy.after.output)
  if (!mayFail && !reportsFailure && !hasNext && !lacksFile && !lacksImage && !hasSameError) throw fail('fails')
}

export const isSameProblem = (a: Problem, b: Problem): boolean => a.Kind === b.Kind && a.Subject.Name === b.Subject.Name
