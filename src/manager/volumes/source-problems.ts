// Volumes whose files are not those of their stack's revision. Pure.
import { remedy, step } from '../../common/rules/remedy.js'
import { isDeploying, stackOf } from '../objects/index.js'
import type { ProblemRule } from '../problems/contract.js'
import { lacksWantedVersion, volumeName } from '../volume-model/index.js'

export const sourceProblems: ProblemRule = (view) =>
  view.list('volume').flatMap((volume) => {
    if (!volume.source || !lacksWantedVersion(view, volume)) return []
    const name = volumeName(volume)
    const stacks = view.servicesUsingVolumes([name]).map(({ spec }) => stackOf(spec))
    const isDeployed = view.list('deployment').some((d) => isDeploying(d) && stacks.includes(d.stack))
    if (stacks.length === 0 || isDeployed) return []
    return {
      kind: 'volume_files_outdated',
      subject: { type: 'volume', name },
      cause: "has other files than its stack's revision, since its home does not have that version",
      ...remedy(step`in the project's directory, run \`shoal deploy\``),
    }
  })
