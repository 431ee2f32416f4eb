// Resolves `--replace`, x-shoal.follow_paths and x-shoal.keep_paths to the project's volumes.
import { resolve } from 'node:path'
import { HOST_PATH_LABEL } from '../../common/rules/project-labels.js'
import { labelledVersion, SOURCE_LABEL } from '../../common/rules/source-label.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import type { Classification } from './classify-mounts.js'
import type { DataSource, DeployContext } from './contract.js'
import type { DeployedStack } from './deployed-stack.js'
import { EXTENSION, FOLLOW_PATHS, KEEP_PATHS, listedPaths } from './path-settings.js'
import { findPart, type SourcePart } from './source-parts.js'

/** What `--replace` names. `volumes` are the keys of volumes without a local path, which start empty. */
export interface Replaced {
  readonly parts: readonly SourcePart[]
  readonly volumes: readonly string[]
}

/** @throws Exit if a value names nothing that can be replaced */
export function replacedPaths({ flags }: DeployContext, classified: Classification, deployed: DeployedStack): Replaced {
  const { project, sources, mounts } = classified
  const replaced = { parts: [] as SourcePart[], volumes: [] as string[] }
  for (const given of flags.replace ?? []) {
    const refuse = (why: string): Exit => new Exit(1, `--replace ${given}: ${why}`)
    const part = findPart(sources, given, [resolve(), project.directory])
    const key = mounts.find(
      ({ kind, shownSource, mount: { source = '' } }) =>
        kind === 'volume' &&
        !sources.some(({ volumeKey }) => volumeKey === source) &&
        [source, project.volumes[source]?.name, classified.imports.includes(given) && shownSource].includes(given),
    )?.mount.source
    if (part && key && flags.data === 'empty')
      throw refuse(`that is both a path and a volume: write ./${given} or ${project.volumes[key]!.name}`)
    if (part?.name && part.source.fileName) throw refuse(`${part.source.displayPath} is a file`)
    if (part) replaced.parts.push(part)
    else if (key) {
      const { name = key, external } = project.volumes[key] ?? {}
      if (flags.data !== 'empty') throw refuse('the volume has no local path to send: add --data empty to empty it')
      if (external) throw refuse('the volume is external, and other stacks may use it: declare a new one')
      if (deployed.volumes.get(name)?.[HOST_PATH_LABEL]?.endsWith('/') === false)
        throw refuse('it is a single file: mount another path')
      if (deployed.homes.get(name)) replaced.volumes.push(key)
      else throw refuse(`volume ${name} has no home, or does not exist yet: leave out the flag`)
    } else {
      const choices = sources.map(({ displayPath }) => displayPath).join(', ')
      throw refuse(
        `not a writable path of the project: ${choices ? `name one of ${choices}, or a file in one` : 'it has none'}`,
      )
    }
  }
  return { ...replaced, volumes: [...new Set(replaced.volumes)] }
}

/** The parts of writable paths that follow the checkout. Read-only paths do anyway. */
export function followedParts({ project, sources, files }: Classification, warn: (text: string) => void): SourcePart[] {
  return listedPaths(project, FOLLOW_PATHS).flatMap((given, index) => {
    const part = findPart(sources, given, [project.directory])
    if (part && !(part.name && part.source.fileName)) return part
    if (!findPart(files, given, [project.directory]))
      warn(project.withLocation([EXTENSION, FOLLOW_PATHS, index], `no active service mounts ${given}`))
    return []
  })
}

/** The parts of writable paths whose local changes are left out without a refusal. */
export const keptParts = ({ project, sources }: Classification): SourcePart[] =>
  listedPaths(project, KEEP_PATHS).flatMap((given) => findPart(sources, given, [project.directory]) ?? [])

/** A volume without a local path, as a source that starts empty. */
export const emptiedVolume = (project: Project, volumeKey: string): DataSource => ({
  path: '',
  displayPath: project.volumes[volumeKey]!.labels?.[HOST_PATH_LABEL]?.replace(/\/$/, '') ?? volumeKey,
  volumeKey,
  fileName: null,
})

/** Keeps the version that an earlier `--replace` has given a volume, since its tasks would restart without the label. */
export function withDeployedVersions(project: Project, { services }: DeployedStack): Project {
  const mounts = services.flatMap(({ Spec }) => mountsOfSpec(Spec, 'volume'))
  const volumes = Object.entries(project.volumes).map(([key, volume]) => {
    const version = mounts
      .filter(({ Source }) => Source === volume.name && !volume.external)
      .map(({ VolumeOptions }) => labelledVersion(VolumeOptions?.Labels ?? {}))
      .find(Boolean)
    return [key, version ? { ...volume, labels: { [SOURCE_LABEL]: version, ...volume.labels } } : volume]
  })
  return { ...project, volumes: Object.fromEntries(volumes) }
}
