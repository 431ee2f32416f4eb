import { isCurrent, isStopped, type Row, type RunTable, serviceOf } from '../../compose/executor/run-table.js'
import { type Plan, type Project, scaleOf, selectServices } from '../../compose/index.js'
import { Exit } from '../command.js'
import { shortName } from './log-lines.js'

/** The flags that decide when an attached `up` ends, and with which status. */
export interface PolicyFlags {
  readonly abortOnContainerExit?: boolean
  readonly abortOnContainerFailure?: boolean
  readonly exitCodeFrom?: string
  readonly attach?: string[]
  readonly noAttach?: string[]
  readonly attachDependencies?: boolean
  readonly watch?: boolean
}

/** What the flags mean for a project and its plan. */
export interface UpPolicy {
  readonly flags: PolicyFlags
  readonly project: Project
  /** The services whose output is shown. */
  readonly shown: ReadonlySet<string>
  /** The services that must complete before the one of --exit-code-from can start. */
  readonly prerequisites: ReadonlySet<string>
  /** The ids of the existing containers that the plan removes, replaces or starts. */
  readonly changed: ReadonlySet<string | undefined>
}

/** How far the command's own requests are. */
export type Phase = 'starting' | 'started' | 'stopping' | 'stopped'

/** `stop`: stop all containers. `lost`: events may have been missed, so there is no result. */
export type Decision = 'continue' | 'stop' | 'lost' | { readonly status: number; readonly message?: string }

/** `named` are the command's arguments. @throws Exit if the flags name a service that will not run */
export function upPolicy(project: Project, plan: Plan, named: readonly string[], flags: PolicyFlags): UpPolicy {
  const { exitCodeFrom: from, attach, noAttach, attachDependencies } = flags
  for (const s of [from, ...(attach ?? [])])
    if (s && !(s in project.services)) throw new Exit(1, `no such service: ${s}`)
  if (from && scaleOf(project.services[from]!) === 0)
    throw new Exit(1, noExitCode(from, 'start', 'it has no container to start'))
  const isSelected = (s: string): boolean =>
    project.services[s]!.attach !== false && (named.length === 0 || named.includes(s) || attachDependencies === true)
  const shown = (attach ?? Object.keys(project.services).filter(isSelected)).filter((s) => !noAttach?.includes(s))
  const prerequisites = Object.values(from ? selectServices(project, [from]).services : {})
    .flatMap((s) => Object.entries(s.depends_on ?? {}))
    .flatMap(([name, d]) => (d.condition === 'service_completed_successfully' ? [name] : []))
  const changed = plan.steps.map((s) => {
    if (s.do === 'create') return s.replaces?.Id
    return 'container' in s && s.do !== 'rename' ? s.container?.Id : undefined
  })
  return { flags, project, shown: new Set(shown), prerequisites: new Set(prerequisites), changed: new Set(changed) }
}

/** The containers whose exits count. There are none before there is a plan. */
export const ownRows = ({ rows }: RunTable, p: UpPolicy | null): Row[] =>
  [...rows.values()].filter((r) => p && (r.isRequested || (serviceOf(r) in p.project.services && !p.changed.has(r.id))))

/** What an attached `up` does next. `interrupts` counts Ctrl-C. */
export function decide(table: RunTable, policy: UpPolicy | null, phase: Phase, interrupts: number): Decision {
  if (interrupts >= 3) return { status: 130 }
  if (table.coverage === 'lost') return 'lost'
  if (phase === 'stopping') return 'continue'
  const { abortOnContainerExit, abortOnContainerFailure, exitCodeFrom, watch } = policy?.flags ?? {}
  const rows = ownRows(table, policy)
  const exits = rows.flatMap((row) => row.exits.map((e) => ({ ...e, row }))).sort((a, b) => a.order - b.order)
  const cause = exits.find(({ code, row }) => {
    if (abortOnContainerFailure || policy?.prerequisites.has(serviceOf(row))) return code !== 0
    return abortOnContainerExit || exitCodeFrom
  })
  if (phase !== 'stopped') {
    if (cause || interrupts > 0) return 'stop'
    // With --watch the command goes on, since the next change of a file can bring containers back.
    if (phase === 'starting' || watch) return 'continue'
    // Containers that are not shown, such as those of dependencies, keep running when the command ends.
    const isAwaited = (s: string): boolean => !policy?.shown.size || policy.shown.has(s) || s === exitCodeFrom
    if (rows.some((row) => isAwaited(serviceOf(row)) && !isStopped(row))) return 'continue'
  }
  if (!rows.every(isCurrent)) return 'continue'
  if (interrupts > 0) return { status: 130 }
  const exit = exitCodeFrom ? [cause, ...exits].find((e) => e && serviceOf(e.row) === exitCodeFrom) : cause
  if (exit?.code === null) return { status: 1, message: exitText(exit.row.name, null) }
  if (exit || !exitCodeFrom) return { status: exit?.code ?? 0 }
  const isRunning = rows.some((row) => serviceOf(row) === exitCodeFrom && row.run === 'running')
  const reason = cause
    ? `${exitText(shortName(policy!.project.name, cause.row.name), cause.code)} first`
    : 'its container was stopped or removed'
  return { status: 1, message: noExitCode(exitCodeFrom, isRunning ? 'stop' : 'start', reason) }
}

export const exitText = (container: string, code: number | null): string =>
  code === null ? `${container} ended without an exit code` : `${container} exited with code ${code}`

const noExitCode = (service: string, verb: string, reason: string): string =>
  `service ${service} did not ${verb}, so --exit-code-from has no exit code: ${reason}`
