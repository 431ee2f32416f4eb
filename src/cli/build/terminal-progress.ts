import { seconds, statusText } from './plain-progress.js'
import { type BuildStep, type BuildSteps, lastLines } from './steps.js'

/** How many lines of output are shown for each running command. */
const OUTPUT_LINES = 6

const isDone = (s: BuildStep): boolean => s.endedMs !== null

/** A line with the time at its right end. A name that is too long is cut. */
function row(text: string, time: string, columns: number): string {
  const available = Math.max(10, columns - time.length - 2)
  const plain = text.replace(/\p{Cc}+/gu, ' ')
  return `${plain.length > available ? `${plain.slice(0, available - 3)}...` : plain.padEnd(available)} ${time}`
}

function stepRows(step: BuildStep, columns: number, nowMs: number): string[] {
  const time = seconds((step.endedMs ?? nowMs) - (step.startedMs ?? nowMs))
  const mark = step.error.endsWith('context canceled')
    ? 'CANCELED '
    : step.error !== ''
      ? 'ERROR '
      : step.isCached
        ? 'CACHED '
        : ''
  const rows = [row(` => ${mark}${step.name}`, time, columns)]
  for (const s of step.statuses.values())
    if (!isDone(step) || s.current > 0)
      rows.push(
        row(` => => ${statusText({ ...s, endedMs: null })}`, seconds((s.endedMs ?? nowMs) - s.startedMs), columns),
      )
  if (!isDone(step)) for (const line of lastLines(step, OUTPUT_LINES)) rows.push(row(` => => # ${line}`, '', columns))
  return rows
}

/**
 * Renders the step list within the terminal's height. Finished steps are dropped first, starting with the oldest; the
 * first line still counts them.
 */
export function drawSteps(
  steps: BuildSteps,
  o: {
    readonly columns: number
    readonly rows: number
    readonly beganMs: number
    readonly nowMs: number
    readonly isOver: boolean
  },
): string[] {
  const all = [...steps.all.values()].filter((s) => s.startedMs !== null)
  const done = all.filter(isDone).length
  const head = `[+] Building ${seconds(o.nowMs - o.beganMs)} (${done}/${all.length})${o.isOver ? ' FINISHED' : ''}`
  const drawn = all.map((step) => ({ step, rows: stepRows(step, o.columns, o.nowMs) }))
  const available = Math.max(1, o.rows - 2)
  let height = drawn.reduce((sum, d) => sum + d.rows.length, 0)
  const shown = drawn.filter(({ step, rows }) => {
    if (o.isOver || height <= available || !isDone(step)) return true
    height -= rows.length
    return false
  })
  const rows = shown.flatMap((d) => d.rows)
  return [head, ...(o.isOver ? rows : rows.slice(-available))]
}

const UP = (rows: number): string => (rows > 0 ? `\x1b[${rows}A\r` : '\r')
const CLEAR_BELOW = '\x1b[J'

/** Redraws the list in the same place of a terminal. */
export class TerminalProgress {
  #height = 0
  readonly #beganMs = Date.now()

  constructor(
    private readonly steps: BuildSteps,
    private readonly terminal: NodeJS.WriteStream,
  ) {}

  draw(isOver: boolean): void {
    // Some terminals do not report their size.
    const columns = this.terminal.columns || 80
    const rows = this.terminal.rows || 24
    const drawn = drawSteps(this.steps, { columns, rows, beganMs: this.#beganMs, nowMs: Date.now(), isOver })
    this.terminal.write(`${UP(this.#height)}${CLEAR_BELOW}${drawn.join('\n')}\n`)
    this.#height = drawn.length
  }
}
