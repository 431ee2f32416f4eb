// The progress of one service in a deployment.
import type { StepJson } from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import type { Progress } from '../compose/progress.js'
import { elapsedText, NOTICE_DELAY_MS, SILENCE_MAX_MS, Stopwatch } from '../polling.js'

const APPLYING = { keep: '', create: 'Creating', update: 'Updating', replace: 'Replacing', remove: 'Removing' }
/** The last state of a service whose tasks are not awaited. */
export const APPLIED = { keep: '', create: 'Created', update: 'Updated', replace: 'Replaced', remove: '' }
/** How long after a service's last line of progress a new line of its task's log is shown, in ms. */
const LOG_LINE_DELAY_MS = { live: 5000, plain: 20_000, quiet: 20_000 } as const

export type RowProgress = Pick<Progress, 'report' | 'warn'> & Partial<Pick<Progress, 'style'>>

export const isWritten = ({ State }: StepJson): boolean =>
  State === 'applied' || State === 'converged' || State === 'failed'

/** Reports the changes of one service. Unless the row changes in place, no text is shown twice. */
export class ServiceRow {
  blockedMs = 0
  last: StepJson | null = null
  readonly #blocked = new Stopwatch()
  readonly #stalled = new Stopwatch()
  readonly #shown = new Set<string>()
  #text = ''
  #logLine = ''
  #firstMs = 0
  #shownMs = 0

  constructor(
    private readonly progress: RowProgress,
    private readonly style: { readonly stack: string } & Record<'isRollback' | 'showsWrites' | 'showsTasks', boolean>,
  ) {}

  show(step: StepJson, nowMs: number): void {
    const { Action, State, DependsOn, Message, Condition } = step
    const { stack, isRollback, showsWrites, showsTasks } = this.style
    const { last } = this
    this.last = step
    if (State === 'pending' && Message) this.#report(printable(Message), nowMs)
    if (last?.State === State && State !== 'applied') return
    if (last?.State !== State) this.#firstMs = this.#shownMs = nowMs
    const report = (text: string): void => this.#report(text, nowMs)
    if (!last && DependsOn.length > 0 && Action !== 'keep' && (showsWrites || State === 'pending'))
      report(`Waiting for ${DependsOn.map((name) => name.replace(`${stack}_`, '')).join(', ')}`)
    if (State === 'releasing') report('Releasing host ports')
    if (State === 'skipped' && Message) report('Error')
    if (!isWritten(step)) return
    if (showsWrites && !(last && isWritten(last))) report(isRollback ? 'Rolling back' : APPLYING[Action])
    if (showsWrites && !showsTasks && State !== 'failed') report(APPLIED[Action])
    if (State !== 'failed' && Message && Message !== last?.Message) this.progress.warn(printable(Message))
    if (showsTasks && Condition && Condition.Reason !== 'stopped') report(this.#tasksText(step, nowMs))
    if (State !== 'converged') return
    if (isRollback || Action === 'remove') report(isRollback ? 'Rolled back' : 'Removed')
    else if (showsTasks)
      report(Condition?.Reason === 'stopped' ? 'Stopped' : Action === 'keep' && showsWrites ? 'Unchanged' : 'Converged')
  }

  /** Says that the service is still awaited: after a minute of silence, or sooner if its task has logged a new line. */
  remind(nowMs: number, logLine = ''): void {
    const { Name, Condition } = this.last!
    // While the error rate is monitored, the task has started, and its log has only requests.
    const isMonitored = Condition?.Message?.startsWith('monitoring ') ?? false
    const isNew = logLine !== '' && logLine !== this.#logLine && !isMonitored
    if (nowMs - this.#shownMs < (isNew ? LOG_LINE_DELAY_MS[this.progress.style ?? 'plain'] : SILENCE_MAX_MS)) return
    // A project's service that is up only waits for the others.
    if (Condition?.Reason === 'stable') return
    const why = printable(Condition?.Message || Condition?.LastError || '')
    const elapsed = `after ${elapsedText(nowMs - this.#firstMs)}`
    const text =
      isMonitored || why.startsWith('waiting ')
        ? `Still ${why}, ${elapsed}`
        : `Still waiting ${elapsed}${why && `: ${why}`}`
    this.progress.report(`Service ${Name}`, isNew ? `${text}; its last line: ${logLine}` : text)
    this.#logLine = logLine || this.#logLine
    this.#shownMs = nowMs
  }

  #report(text: string, nowMs: number): void {
    const isRepeated = this.progress.style === 'live' ? text === this.#text : this.#shown.has(text)
    this.#text = text
    if (text === '' || isRepeated) return
    this.progress.report(`Service ${this.last!.Name}`, text)
    // The counts alone say nothing new after a line that has them with a reason.
    this.#shown.add(text).add(text.split(': ')[0]!)
    this.#shownMs = nowMs
  }

  #tasksText({ Action, Condition }: StepJson, nowMs: number): string {
    const { State, Reason, Message, LastError, Running, Completed, Desired } = Condition!
    this.blockedMs = this.#blocked.elapsedMs(State === 'blocked' ? String(Running) : '', nowMs)
    const isStalled =
      this.#stalled.elapsedMs(`${Running} ${Message}`, nowMs) >= NOTICE_DELAY_MS && Reason !== 'monitoring'
    const why = printable(State === 'progressing' ? LastError || (isStalled ? Message : '') : Message)
    if (Action === 'keep' && !why) return ''
    if (Reason === 'scheduled' || Reason === 'completed') return Reason === 'scheduled' ? 'Scheduled' : 'Complete'
    const isUndone = Reason === 'rolling_back' || Reason === 'rolled_back'
    const verb = isUndone
      ? 'rolled back'
      : Action === 'update' && !this.style.isRollback
        ? 'running the new spec'
        : 'running'
    return (
      (Reason === 'job_running' ? `${Completed}/${Desired} complete` : `${Running}/${Desired} ${verb}`) +
      (why && `: ${why}`)
    )
  }
}
