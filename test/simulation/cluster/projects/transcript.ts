// What has happened in a run.
import type { Row } from './application.js'
import type { CloneStep, CommandStep, ExitStep, FaultStep, PublishStep, WaitStep } from './steps.js'
import type { Command } from './terminal.js'

export type Line =
  | CloneStep
  | FaultStep
  | WaitStep
  | ExitStep
  | PublishStep
  | { readonly checkout: string; readonly path: string; readonly text: string | null }
  | { readonly stack: string; readonly row: Row }
  | CommandLine

export interface CommandLine {
  readonly stack: string
  readonly step: CommandStep
  command?: Command
}

export class Transcript {
  readonly #lines: Line[] = []

  add<T extends Line>(line: T): T {
    this.#lines.push(line)
    return line
  }

  /** The commands of one stack, each as "$ shoal LINE" with its output, and "$ write TARGET" for a write. */
  textOf(stack: string): string {
    const own = this.#lines.filter((line) => 'stack' in line && line.stack === stack)
    return own
      .map((line) => {
        if ('publish' in line) return `$ publish ${line.publish}${line.platform ? ` for ${line.platform}` : ''}\n`
        if (!('step' in line)) return 'row' in line ? `$ write ${line.row.target}\n` : ''
        const { shoal, api, as, on = 'm1' } = line.step
        return `$ shoal ${shoal} # on ${on}${as ? ` as ${as}` : ''}${api ? ` with API ${api}` : ''}\n${line.command?.output ?? ''}`
      })
      .join('')
  }
}
