import type { StatusResponse, VertexLog } from '#proto/buildkit'
import { WAITING_STATUS } from '../../common/api/builds.js'
import { withoutControls } from '../../common/printable.js'
import { humanSize } from '../format/units.js'
import type { BuildStep, BuildSteps, StepStatus } from './steps.js'

/** A duration as the progress of a build shows it: "1.5s". */
export const seconds = (ms: number): string => `${(Math.max(0, ms) / 1000).toFixed(1)}s`

/** A line such as "transferring context: 2.1kB / 4kB 0.1s done". */
export function statusText({ id, current, total, startedMs, endedMs }: StepStatus): string {
  const amount =
    total > 0 ? ` ${humanSize(current, 3)} / ${humanSize(total, 3)}` : current > 0 ? ` ${humanSize(current, 3)}` : ''
  return `${id}${amount}${endedMs === null ? '' : ` ${seconds(endedMs - startedMs)} done`}`
}

function endText({ error, isCached, startedMs, endedMs }: BuildStep): string {
  if (error.endsWith('context canceled')) return 'CANCELED'
  if (error !== '') return `ERROR: ${error}`
  return isCached ? 'CACHED' : `DONE ${seconds(endedMs! - (startedMs ?? endedMs!))}`
}

/** Shows a build as lines that are only appended, in the form of docker's `--progress=plain`. */
export class PlainProgress {
  readonly #printed = new Set<string>()
  readonly #partial = new Map<string, string>()
  #last = 0

  constructor(
    private readonly steps: BuildSteps,
    private readonly write: (text: string) => void,
  ) {}

  /** Prints a part of the progress, after `steps` has processed it. Lines of one step are kept together. */
  show(part: StatusResponse): void {
    const digests = [
      ...part.vertexes.map((v) => v.digest),
      ...part.statuses.map((x) => x.vertex),
      ...part.logs.map((l) => l.vertex),
    ]
    for (const vertex of new Set(digests)) {
      const step = this.steps.all.get(vertex)
      if (!step) continue
      this.#once(`name ${vertex}`, vertex, () => step.name)
      for (const s of step.statuses.values())
        if (s.endedMs !== null || s.id.startsWith(WAITING_STATUS))
          this.#once(`status ${vertex} ${s.id}`, vertex, () => statusText(s))
      for (const log of part.logs) if (log.vertex === vertex) this.#output(step, log)
      if (step.endedMs === null) continue
      const rest = this.#partial.get(vertex)
      if (rest) this.#line(vertex, rest)
      this.#partial.delete(vertex)
      this.#once(`end ${vertex}`, vertex, () => endText(step))
    }
  }

  #output(step: BuildStep, { vertex, message, timestamp }: VertexLog): void {
    const at = timestamp ? timestamp.seconds * 1000 + timestamp.nanos / 1e6 : 0
    const lines = ((this.#partial.get(vertex) ?? '') + Buffer.from(message).toString('utf8')).split('\n')
    this.#partial.set(vertex, lines.pop()!)
    for (const line of lines)
      this.#line(vertex, `${((at - (step.startedMs ?? at)) / 1000).toFixed(3)} ${line.replace(/\r$/, '')}`)
  }

  #once(key: string, vertex: string, text: () => string): void {
    if (this.#printed.has(key) || !this.steps.all.has(vertex)) return
    this.#printed.add(key)
    this.#line(vertex, withoutControls(text()))
  }

  /** Prints a line. An empty one separates it from the lines of another step. */
  #line(vertex: string, text: string): void {
    const number = this.steps.all.get(vertex)?.number ?? 0
    this.write(`${this.#last !== 0 && this.#last !== number ? '\n' : ''}#${number} ${text}\n`)
    this.#last = number
  }
}
