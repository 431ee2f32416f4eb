import { Operations } from '#proto'
import type { Feature } from '../feature/index.js'
import { OperationControl } from './operation-control.js'

/** Lists and cancels long operations of all kinds. `objects/operations.ts` has their claims. */
export const operations: Feature<OperationControl> = {
  api: { service: Operations, create: (modules) => new OperationControl(modules) },
}
