import { resolve } from 'node:path'
import { PATH_LABEL } from '../../common/rules/project-labels.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import { anonymousVolumeKey, type Classification } from './classify-mounts.js'
import type { DeployedStack } from './deployed-stack.js'

/**
 * Warns of data that a deploy leaves behind. On one host it would have moved with a renamed directory, so the Compose file
 * alone does not show that. Pure.
 */
export function unmountedDataWarnings({ project, mounts }: Classification, deployed: DeployedStack): string[] {
  const prefix = `${project.name}_`
  const mounted = new Set(mounts.map(({ mount }) => project.volumes[mount.source ?? '']?.name))
  const warnings = new Set<string>()
  for (const { Spec } of deployed.services) {
    const service = Spec.Name.slice(prefix.length)
    if (service in project.disabled) continue
    for (const { Source, Target, VolumeOptions } of mountsOfSpec(Spec, 'volume')) {
      const isAnonymous = Source === prefix + anonymousVolumeKey(service, Target)
      const origin = isAnonymous ? `the anonymous volume ${Target} of ${service}` : VolumeOptions?.Labels?.[PATH_LABEL]
      if (origin && !mounted.has(Source))
        warnings.add(
          `the stack no longer mounts ${origin}, and its data stays in volume ${Source}: to keep using it, declare a volume with "name: ${Source}"`,
        )
    }
    for (const { Source, Target, ReadOnly } of mountsOfSpec(Spec, 'bind')) {
      const next = mounts.find((other) => other.service === service && resolve(other.mount.target!) === resolve(Target))
      if (!ReadOnly && next?.kind === 'volume')
        warnings.add(
          `${Target} of ${service} becomes a volume, and what it has written stays in ${Source} on its node: to keep using that, mount it by its absolute path`,
        )
    }
  }
  return [...warnings]
}
