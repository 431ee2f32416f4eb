import { StackPolicy } from '#proto'
import type { Feature } from '../feature/index.js'
import { OwnerRecorder } from './owner-recorder.js'
import { foreignVolumeWarnings, recordOwnership } from './ownership.js'
import { StackPolicyControl } from './policy-control.js'

/** The grants of stacks, the owners of volumes, and the checks of deployers that store nothing. The control API calls authorize.ts itself. */
export const stackPolicy: Feature<StackPolicyControl> = {
  admission: {
    mutateService: recordOwnership,
    serviceWarnings: foreignVolumeWarnings,
  },
  api: { service: StackPolicy, create: (modules) => new StackPolicyControl(modules) },
  startLoops: (modules) => [new OwnerRecorder(modules)],
}
