import { appendFileSync } from 'node:fs'
import { timeOfDay } from './observations.js'

const SUMMARY_LINES = 30
const SUMMARY_WIDTH = 200

/** What a run has done. The file has all details. */
export class Timeline {
  readonly #entries: { readonly atMs: number; readonly line: string }[] = []

  constructor(readonly file: string) {}

  add(text: string, details = ''): void {
    const atMs = Date.now()
    const line = `${timeOfDay(atMs)} ${text}`
    this.#entries.push({ atMs, line })
    const indented = details.trim() === '' ? [] : details.trim().split('\n')
    appendFileSync(this.file, `${[line, ...indented].join('\n           ')}\n`)
  }

  /** The last entries up to a time. */
  summary(untilMs: number): string[] {
    const entries = this.#entries.filter(({ atMs }) => atMs <= untilMs)
    return entries.slice(-SUMMARY_LINES).map(({ line }) => line.slice(0, SUMMARY_WIDTH))
  }
}
