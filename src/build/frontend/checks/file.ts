import type { Dockerfile } from '../parse.js'
import { isLower, isUpper } from './instruction.js'
import type { Linter } from './linter.js'

const RESERVED = ['context', 'scratch']

/** Checks a whole file, whatever is built from it. */
export function checkFile(dockerfile: Dockerfile, linter: Linter): void {
  const names = new Set<string>()
  for (const { from } of dockerfile.stages) {
    const { name } = from
    if (name === '') continue
    if (RESERVED.includes(name)) linter.warn('ReservedStageName', from, name)
    if (names.has(name)) linter.warn('DuplicateStageName', from, name)
    names.add(name)
  }
  checkCasing(dockerfile, linter)
}

/** Checks that all instructions have the same case, that of the majority. */
function checkCasing({ stages }: Dockerfile, linter: Linter): void {
  const all = stages.flatMap(({ from, steps }) => [from, ...steps])
  const lower = all.filter((i) => isLower(i.written)).length
  const upper = all.filter((i) => isUpper(i.written)).length
  const isMostlyLower = lower > upper
  for (const i of all)
    if (!(isMostlyLower ? isLower : isUpper)(i.written))
      linter.warn('ConsistentInstructionCasing', i, i.written, isMostlyLower ? 'lowercase' : 'uppercase')
}
