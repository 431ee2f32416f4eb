import type { BuildFile } from '../graph.js'
import { checkInstruction } from './checks/instruction.js'
import type { Linter } from './checks/linter.js'
import type { ArgInstruction, From, Instruction } from './instructions.js'
import { readInstruction } from './read-instruction.js'
import { dockerfileError, within, withoutLocation } from './source-error.js'
import { readStatements, type Statement, type Statements } from './statements.js'

export interface Stage {
  readonly from: From
  readonly steps: readonly Instruction[]
}

export interface Dockerfile {
  readonly file: BuildFile
  readonly escapeWith: string
  /** ARGs before the first FROM. */
  readonly globals: readonly ArgInstruction[]
  readonly stages: readonly Stage[]
}

/** @throws invalid `badDockerfile`, `unknownInstruction` with field `source` */
export function parseDockerfile(file: BuildFile, statements: Statements, linter: Linter): Dockerfile {
  const { all, escapeWith, emptyContinuations } = statements
  for (const range of emptyContinuations) linter.warn('NoEmptyContinuation', { range })
  const globals: ArgInstruction[] = []
  const stages: { from: From; steps: Instruction[] }[] = []
  for (const statement of all) {
    const { range } = statement
    const read = (): Instruction | From => readInstruction(statement, escapeWith)
    const instruction = within(file, range, read, `dockerfile parse error on line ${range.start}: `)
    checkInstruction(instruction, linter)
    const stage = stages.at(-1)
    if (instruction.kind === 'from') stages.push({ from: instruction, steps: [] })
    else if (stage) stage.steps.push(instruction)
    else if (instruction.kind === 'arg') globals.push(instruction)
    else
      within(file, range, () => {
        throw dockerfileError('no build stage in current context')
      })
  }
  if (stages.length === 0) {
    const last = all.at(-1)!.range
    within(file, last, () => {
      throw dockerfileError('dockerfile contains no stages to build')
    })
  }
  return { file, escapeWith, globals, stages }
}

/**
 * Parses a single instruction, as ONBUILD stores it. Its source location is that of the FROM that triggers it.
 * @throws invalid `badDockerfile`, `unknownInstruction`, without a location
 */
export function parseTrigger(text: string, from: From): Instruction {
  const { all, escapeWith } = readTrigger(text)
  if (all.length !== 1) throw dockerfileError('onbuild trigger should be a single expression')
  const statement: Statement = { ...all[0]!, range: from.range, comments: from.comments }
  const instruction = readInstruction(statement, escapeWith)
  if (instruction.kind === 'from') throw dockerfileError("FROM isn't allowed as an ONBUILD trigger")
  return instruction
}

function readTrigger(text: string): Statements {
  try {
    return readStatements({ name: 'ONBUILD', text })
  } catch (caught) {
    throw withoutLocation(caught)
  }
}
