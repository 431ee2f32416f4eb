// Volumes whose files are not those of their stack's revision. Pure.
import type { Service } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { PATH_LABEL } from '../../common/rules/project-labels.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { isDeploying, stackOf } from '../objects/index.js'
import type { ProblemRule } from '../problems/contract.js'
import { lacksWantedVersion, volumeName } from '../volume-model/index.js'

export const sourceProblems: ProblemRule = (view) =>
  view.list('volume').flatMap((volume) => {
    if (!volume.source || !lacksWantedVersion(view, volume)) return []
    const name = volumeName(volume)
    // A project's volume without a local path has a version only from being emptied, and no deploy sends it files.
    const hasNoPath = ({ spec }: Service): boolean =>
      isOfProject(spec?.task) &&
      spec!.task!.container!.mounts.some((m) => m.source === name && !(PATH_LABEL in m.volumeLabels))
    const stacks = view
      .servicesUsingVolumes([name])
      .flatMap((service) => (hasNoPath(service) ? [] : stackOf(service.spec)))
    const isDeployed = view.list('deployment').some((d) => isDeploying(d) && stacks.includes(d.stack))
    if (stacks.length === 0 || isDeployed) return []
    return {
      kind: 'volume_files_outdated',
      subject: { type: 'volume', name },
      cause: "has other files than its stack's revision, since its home does not have that version",
      ...remedy(step`in the project's directory, run \`shoal deploy\``),
    }
  })
