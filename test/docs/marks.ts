/**
 * What a fence of the manual says behind its language:
 *
 *     sh m1                    commands, run on that host of the lab; `client` is a machine beside the cluster
 *     sh m1 fails              the last command is refused
 *     console m1               commands behind "$ ", each with what it prints
 *     console m1 eventually    repeated until that is printed
 *     console m1 without-m3    while m3 is switched off
 *     sh lab, console lab      on the machine that runs a lab: readme.test.ts
 *     sh project               in the directory of the tutorial's project: deploy.test.ts
 *     yaml project             keys to add to its compose.shoal.yaml
 *     sh check                 needs a real host: only read by the programs' parsers
 *     yaml FILE, json FILE ... a file beside the commands that follow
 *     text                     neither
 */
import type { Block } from './pages.js'

export const HOSTS: readonly string[] = ['m1', 'm2', 'm3', 'client']

/** The mark of a block that shows what happens when a host is lost. */
export const WITHOUT_M3 = 'without-m3'

export type Kind = 'run' | 'check' | 'lab' | 'project' | 'file' | 'text'

/** Throws for a fence that says none of it. */
export function kindOf({ language, marks }: Block): Kind {
  const [first = '', ...more] = marks
  const known = { sh: ['fails'], console: ['eventually', 'fails', WITHOUT_M3] }[language]
  if (first === 'project' && more.length === 0 && ['sh', 'yaml'].includes(language)) return first
  if (known && more.every((m) => known.includes(m))) {
    if (first === 'check' || first === 'lab') return first
    if (HOSTS.includes(first)) return 'run'
  }
  if (language === 'text' && marks.length === 0) return 'text'
  if (!known && language !== '' && /^[\w.-]+$/.test(first) && more.length === 0) return 'file'
  throw new Error(`a fence "${[language, ...marks].join(' ')}": test/docs/marks.ts says what can stand there`)
}

export interface Step {
  readonly command: string
  /** null: whatever it prints is good. */
  readonly output: string | null
}

export function commandsOf({ language, text }: Block): Step[] {
  if (language !== 'console') return [{ command: text, output: null }]
  const steps: { command: string; output: string }[] = []
  let goesOn = false
  for (const line of text.split('\n')) {
    const last = steps.at(-1)
    if (goesOn && last) last.command += `\n${line}`
    else if (line.startsWith('$ ')) steps.push({ command: line.slice(2), output: '' })
    else if (last) last.output += `${line}\n`
    else throw new Error(`"${line}" stands before the first "$ "`)
    goesOn = (goesOn || line.startsWith('$ ')) && line.endsWith('\\')
  }
  return steps
}
