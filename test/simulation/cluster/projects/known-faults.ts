// The faults of the product that are known and not fixed. Each is a scenario in known-faults/, with a signature.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { parse } from 'yaml'
import { parseScenario, type Scenario } from './steps.js'
import type { Violation } from './violation.js'

const DIRECTORY = 'test/simulation/cluster/projects/known-faults'

export interface KnownFault {
  readonly name: string
  /** What should happen: the first line of the file. */
  readonly title: string
  readonly scenario: Scenario
  /** Matches "CHECK: MESSAGE" of the violation. */
  readonly violation: RegExp
  /** Each matches the stack's commands with their output, as `Transcript.textOf` has them. */
  readonly commands: readonly RegExp[]
}

export function readKnownFaults(): KnownFault[] {
  // Git keeps no empty directory.
  return (existsSync(DIRECTORY) ? readdirSync(DIRECTORY) : []).map((file) => {
    const text = readFileSync(`${DIRECTORY}/${file}`, 'utf8')
    const { violation, commands = [] } = parse(text)
    return {
      name: file.replace('.yaml', ''),
      title: text.slice('# '.length, text.indexOf('\n')),
      scenario: parseScenario(text),
      violation: new RegExp(violation),
      // LAST stands for the rest of the last command's output.
      commands: commands.map((pattern: string) => new RegExp(pattern.replaceAll('LAST', '(?![^]*\\n\\$ )'))),
    }
  })
}

export const knownFaultOf = (
  faults: readonly KnownFault[],
  { check, message }: Violation,
  commands: string,
): KnownFault | undefined =>
  faults.find(
    (fault) =>
      fault.violation.test(`${check}: ${message}`) && fault.commands.every((pattern) => pattern.test(commands)),
  )
