import { clipped } from './printable.js'

const LINES_AROUND = 2
const LINE_LENGTH_MAX = 1000

const RULE = '--------------------'

/** Shows the given lines of a build file, marked, with some lines around them. */
export function markedLines(name: string, text: string, ranges: readonly { start: number; end: number }[]): string {
  if (ranges.length === 0) return ''
  const lines = text.replace(/\n$/, '').split('\n')
  const first = Math.max(1, Math.min(...ranges.map((r) => r.start)) - LINES_AROUND)
  const last = Math.min(lines.length, Math.max(...ranges.map((r) => r.end)) + LINES_AROUND)
  const shown = lines.slice(first - 1, last).map((line, i) => {
    const number = first + i
    const isMeant = ranges.some((r) => r.start <= number && number <= r.end)
    return `${String(number).padStart(4)} | ${isMeant ? '>>>' : '   '} ${clipped(line.slice(0, 2 * LINE_LENGTH_MAX).replace(/\r$/, ''), LINE_LENGTH_MAX)}\n`
  })
  return `${name}:${ranges[0]!.start}\n${RULE}\n${shown.join('')}${RULE}\n`
}
