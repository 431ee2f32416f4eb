import type { VertexWarning } from '#proto/buildkit'
import { markedLines } from '../../common/source-lines.js'
import type { Cli } from '../command.js'

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('utf8')

/** Shows what build checks found, after the build. */
export function showWarnings(cli: Cli, warnings: readonly VertexWarning[]): void {
  if (warnings.length === 0) return
  cli.err(`\n${warnings.length} warning${warnings.length === 1 ? '' : 's'} found:\n`)
  for (const { short, detail, url, info, ranges } of warnings) {
    cli.err(`\n - ${text(short)}\n`)
    for (const line of detail) cli.err(`${text(line)}\n`)
    if (url) cli.err(`More info: ${url}\n`)
    const lines = ranges.map((r) => ({ start: r.start?.line ?? 1, end: r.end?.line ?? 1 }))
    if (info) cli.err(markedLines(info.filename, text(info.data), lines))
  }
}
