import { Operations } from '#proto'
import type { Feature } from '../feature/index.js'
import { OperationControl } from './operation-control.js'
import { overdueProblems } from './problems.js'

/** Lists and cancels long operations, and reports those that are overdue. `derived-state/operations.ts` declares them. */
export const operations: Feature<OperationControl> = {
  problems: [overdueProblems],
  api: { service: Operations, create: (modules) => new OperationControl(modules) },
}
