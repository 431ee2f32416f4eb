import { stripVTControlCharacters } from 'node:util'
import type { StatusResponse } from '#proto/buildkit'
import { Exit } from '../command.js'
import { PlainProgress } from './plain-progress.js'
import { type BuildStep, BuildSteps, lastLines } from './steps.js'
import { TerminalProgress } from './terminal-progress.js'

/** A display of a build's progress. */
export interface ProgressDisplay {
  readonly steps: BuildSteps
  show(part: StatusResponse): void
  /** Call it after the last part. */
  end(): void
}

const KINDS = ['auto', 'plain', 'tty', 'json', 'rawjson', 'quiet', 'none']
const DRAW_EVERY_MS = 100

/** Chooses the display for --progress. "" means auto: tty on a terminal, plain elsewhere. */
export function showBuild(kind: string, out: NodeJS.WriteStream): ProgressDisplay {
  const wanted = kind || process.env.BUILDKIT_PROGRESS || 'auto'
  if (!KINDS.includes(wanted)) throw new Exit(1, `invalid progress mode ${wanted}: use one of ${KINDS.join(', ')}`)
  const steps = new BuildSteps()
  if (wanted === 'tty' && !out.isTTY) throw new Exit(1, 'failed to get console: provided file is not a console')
  if (wanted === 'tty' || (wanted === 'auto' && out.isTTY)) {
    const terminal = new TerminalProgress(steps, out)
    const timer = setInterval(() => terminal.draw(false), DRAW_EVERY_MS)
    return {
      steps,
      show: (part) => steps.apply(part),
      end: () => {
        clearInterval(timer)
        terminal.draw(true)
      },
    }
  }
  const plain = wanted === 'plain' || wanted === 'auto' ? new PlainProgress(steps, (text) => out.write(text)) : null
  return {
    steps,
    show: (part) => {
      steps.apply(part)
      plain?.show(part)
      if (wanted.endsWith('json')) out.write(`${JSON.stringify(jsonOf(part))}\n`)
    },
    end: () => {},
  }
}

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64')

/** A status as `--progress=rawjson` prints it: empty fields omitted, bytes in base64. */
function jsonOf(part: StatusResponse): object {
  const time = (t: { seconds: number; nanos: number } | null): string | undefined =>
    t ? new Date(t.seconds * 1000 + t.nanos / 1e6).toISOString() : undefined
  const list = (all: object[]): object[] | undefined => (all.length > 0 ? all : undefined)
  return {
    vertexes: list(
      part.vertexes.map((v) => ({
        digest: v.digest,
        inputs: v.inputs.length > 0 ? v.inputs : undefined,
        name: v.name,
        started: time(v.started),
        completed: time(v.completed),
        cached: v.cached || undefined,
        error: v.error || undefined,
      })),
    ),
    statuses: list(
      part.statuses.map((s) => ({
        id: s.id,
        vertex: s.vertex,
        name: s.name || undefined,
        total: s.total || undefined,
        current: s.current,
        timestamp: time(s.timestamp),
        started: time(s.started),
        completed: time(s.completed),
      })),
    ),
    logs: list(
      part.logs.map((l) => ({
        vertex: l.vertex,
        stream: l.stream,
        data: text(l.message),
        timestamp: time(l.timestamp),
      })),
    ),
    warnings: list(
      part.warnings.map((w) => ({
        vertex: w.vertex,
        level: w.level,
        short: text(w.short),
        detail: w.detail.map(text),
        url: w.url || undefined,
      })),
    ),
  }
}

/** The last lines of a failed step, for a user who has not seen them go by. */
export function failedOutput(steps: BuildSteps): string {
  const failed = [...steps.all.values()].find((s: BuildStep) => s.error !== '' && !s.error.endsWith('context canceled'))
  const lines = failed ? lastLines(failed, Number.POSITIVE_INFINITY) : []
  if (!failed || lines.length === 0) return ''
  return `------\n > ${failed.name}:\n${lines.map((l) => `${stripVTControlCharacters(l)}\n`).join('')}------\n`
}
