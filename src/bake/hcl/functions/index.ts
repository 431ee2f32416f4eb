import type { HclFunction } from '../evaluate.js'
import { LISTS } from './lists.js'
import { NUMBERS } from './numbers.js'
import { TEXT } from './strings.js'
import { TIMES } from './times.js'

/**
 * The functions that bake files can call, named as in docker buildx (see the reference of Bake's standard library). The
 * evaluator has `try`, `can` and `convert`.
 */
export const FUNCTIONS: ReadonlyMap<string, HclFunction> = new Map(
  Object.entries({ ...TEXT, ...LISTS, ...NUMBERS, ...TIMES }),
)
