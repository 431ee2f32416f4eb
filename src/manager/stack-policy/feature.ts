import { StackPolicy } from '#proto'
import type { Feature } from '../feature/index.js'
import { recordOwnership } from './ownership.js'
import { StackPolicyControl } from './policy-control.js'

/** The grants of stacks, and the checks of deployers that store nothing. The control API calls authorize.ts itself. */
export const stackPolicy: Feature<StackPolicyControl> = {
  admission: { mutateService: recordOwnership },
  api: { service: StackPolicy, create: (modules) => new StackPolicyControl(modules) },
}
