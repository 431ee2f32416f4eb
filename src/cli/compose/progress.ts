import { printable } from '../../common/printable.js'
import type { Cli } from '../command.js'
import { hasColour } from './terminal.js'

/** States that are final. All others lead to one of them. */
const DONE =
  /^(?:Created|Recreated|Updated|Replaced|Started|Restarted|Running|Stopped|Removed|Healthy|Exited|Killed|Paused|Unpaused|Built|Pulled|Pushed|Renamed|Skipped|Complete|Scheduled|Converged|Unchanged|Rolled back)/
const FAILED = /^Error/

/** A network, volume, image or container with its state. Times are in milliseconds. */
export interface ProgressRow {
  readonly resource: string
  readonly state: string
  readonly since: number
  readonly end: number
}

/** The size of a terminal, and whether it shows colours. */
export interface Screen {
  readonly columns: number
  readonly rows: number
  readonly hasColour: boolean
}

/** On a terminal with fewer columns than this, the elapsed time is omitted. */
const NARROW = 40

const cut = (text: string, length: number): string =>
  text.length > length ? `${text.slice(0, Math.max(length - 1, 0))}…` : text

/** The lines of the live view at a given time. They fit on the screen in both directions. */
export function frame(
  all: readonly ProgressRow[],
  { columns, rows, hasColour: colours }: Screen,
  now: number,
): string[] {
  // Some terminals begin a new line after one that fills the whole width.
  const width = Math.max(columns - 1, 1)
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)}s`
  const done = all.filter((r) => DONE.test(r.state)).length
  const most = Math.max(rows - 2, 1)
  const shown = all.length > most ? all.filter((r) => !DONE.test(r.state)).slice(0, most) : all
  const start = Math.min(now, ...all.map((r) => r.since))
  const lines = shown.map((r) => {
    const isDone = DONE.test(r.state)
    const [mark, colour] = FAILED.test(r.state) ? ['✘', 31] : isDone ? ['✔', 32] : ['⠿', 33]
    const time = width < NARROW ? '' : seconds((isDone ? r.end : now) - r.since)
    const available = time ? width - time.length - 1 : width
    const text = ` ${mark} ${cut(printable(r.resource), available - r.state.length - 5)}  ${r.state}`.slice(
      0,
      available,
    )
    const coloured = colours ? `\u001b[${colour}m${text}\u001b[0m` : text
    return time ? `${coloured}${' '.repeat(available - text.length + 1)}${time}` : coloured
  })
  return [`[+] ${done}/${all.length} in ${seconds(now - start)}`.slice(0, width), ...lines]
}

/**
 * Shows the progress of networks, volumes, images and containers: on a terminal as rows that change in place, elsewhere
 * as one line for each change.
 */
export class Progress {
  readonly #rows = new Map<string, ProgressRow>()
  #drawn = 0
  #isMute = false
  #hasRows: boolean
  #timer: NodeJS.Timeout | null = null
  /** Printed by `close`, below all progress. */
  lastWarning = ''

  constructor(
    readonly cli: Cli,
    readonly style: 'live' | 'plain' | 'quiet',
  ) {
    this.#hasRows = style === 'live'
  }

  /** Shows a new state. `resource` is a kind and a name: "Container web-1". */
  report(resource: string, state: string): void {
    this.reportAll([resource], state)
  }

  warn(text: string): void {
    this.cli.err(`WARNING: ${text}\n`)
  }

  reportAll(resources: readonly string[], state: string): void {
    if (this.style === 'quiet' || this.#isMute || resources.length === 0) return
    if (!this.#hasRows) {
      this.cli.err(resources.map((resource) => ` ${resource}  ${state}\n`).join(''))
      return
    }
    const now = performance.now()
    for (const resource of resources)
      this.#rows.set(resource, { resource, state, since: this.#rows.get(resource)?.since ?? now, end: now })
    // Changes within a short time are drawn together.
    this.#timer ??= setTimeout(() => this.#draw(), 40)
  }

  /**
   * Draws the rows a last time and shows nothing more until `resume`, because rows that change in place would mix with
   * the output of containers.
   */
  suspend(): void {
    if (!this.#hasRows) return
    this.close()
    this.#hasRows = false
    this.#isMute = true
  }

  /** Shows progress again, now with one line for each change. */
  resume(): void {
    this.#isMute = false
  }

  /** Ends the live view. The last state stays on the screen. */
  close(): void {
    if (this.#timer) clearTimeout(this.#timer)
    if (this.#rows.size > 0) this.#draw()
    this.#rows.clear()
    this.#drawn = 0
    if (this.lastWarning) this.warn(this.lastWarning)
    this.lastWarning = ''
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #draw(): void {
    this.#timer = null
    const { columns = 80, rows = 24 } = process.stderr
    const screen = { columns: columns || 80, rows: rows || 24, hasColour: hasColour(process.stderr, 'always') }
    const lines = frame([...this.#rows.values()], screen, performance.now())
    const up = this.#drawn > 0 ? `\u001b[${this.#drawn}A\r\u001b[J` : ''
    this.cli.err(`${up}${lines.map((l) => `${l}\n`).join('')}`, 'raw')
    this.#drawn = lines.length
  }
}
