import { Users } from '#proto'
import type { Feature } from '../feature/index.js'
import { AccessControl } from './control.js'
import { accessProblems } from './problems.js'

/** Users, their CA, and the settings of the managers' listeners for them. */
export const access: Feature<AccessControl> = {
  problems: [accessProblems],
  api: { service: Users, create: (modules) => new AccessControl(modules) },
}
