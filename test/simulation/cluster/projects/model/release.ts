// What a deploy has promised for one service, and which files its containers therefore have.
import type { ContainerFiles } from '../../operator/contract.js'
import {
  BAD_TAGS,
  BROKEN,
  BUILD_CONTEXT,
  CONFIG,
  CONFIGURATION,
  hasTag,
  isMigration,
  isRelative,
  isWithin,
  type Labels,
  type Mount,
  mountsOf,
  SECRET,
  type ServiceDefinition,
} from '../project.js'
import { Contents, summarize, type Text } from './contents.js'
import { kindOf } from './images.js'

/** The labels of the data, and the domains by service, the followed and the imported paths, and the value of `updates`. */
export type Settings = Readonly<
  Record<'labels' | 'domains', Labels> & Record<'followed' | 'imported', readonly string[]> & { updates: string }
>

export interface Release {
  readonly service: string
  readonly definition: ServiceDefinition
  /** The value of VERSION in the release's environment, or "" for none. */
  readonly version: string
  /** The releases that its shared image may have; none without such an image. An observation reduces them to one. */
  images: readonly string[]
  readonly domain: string
  /** The labels of the project's data. */
  readonly protection: Labels
  /** The settings of compose.shoal.yaml. */
  readonly settings: Settings
  /** The checkout's files at the deploy. */
  readonly files: Contents
  /** The relative paths that are volumes, as the plan has listed them. */
  readonly volumePaths: readonly string[]
}

/** A file that a container has, or should have. */
export interface ComparedFile {
  /** The file's path in the container. */
  readonly target: string
  /** The file's path in the project. */
  readonly path: string
  readonly isData: boolean
  readonly found: Text
  readonly expected: readonly Text[]
}

/** The file by which the model notes that a path counts as data although no container has written to it. */
export const DATA_MARK = '#data'

/** The innermost of the paths that contains a file. */
export const volumePathOf = (path: string, volumePaths: readonly string[]): string | undefined =>
  volumePaths.filter((other) => isWithin(path, other)).sort((a, b) => b.length - a.length)[0]

/** Whether a file is in a volume or on a host, and not part of the release. */
export const isData = ({ volumePaths }: Release, path: string): boolean =>
  !isRelative(path) || volumePathOf(path, volumePaths) !== undefined

/** The mounts, and the other files that come from the checkout. */
export function sourcesOf({ service, definition }: Release): Mount[] {
  const { secret, config, build } = definition
  const others = [secret && SECRET, config && CONFIG, build && BUILD_CONTEXT]
  return [...mountsOf(service, definition), ...others.flatMap((mount) => mount || [])]
}

/** The files that a container of the release may have, by their paths in it. */
function expectedFiles(release: Release, data: Contents): Map<string, string> {
  const paths = [
    ...data.paths((path) => isData(release, path)),
    ...release.files.paths((path) => !isData(release, path)),
  ]
  const files = new Map<string, string>()
  const mounts = sourcesOf(release)
  for (const mount of mounts)
    for (const path of paths) {
      const target = mount.target + path.slice(mount.source.length)
      if (isWithin(path, mount.source) && !path.endsWith(DATA_MARK) && mountOf(target, mounts) === mount)
        files.set(target, path)
    }
  return files
}

const mountOf = (target: string, mounts: readonly Mount[]): Mount =>
  mounts.filter((mount) => isWithin(target, mount.target)).sort((a, b) => b.target.length - a.target.length)[0]!

const textsOf = (release: Release, data: Contents, path: string): readonly Text[] =>
  (isData(release, path) ? data : release.files).texts(path)

/** Pairs each file that a container has or should have with what is expected of it. */
export function compareFiles(release: Release, data: Contents, container: ContainerFiles): ComparedFile[] {
  const mounts = sourcesOf(release)
  const present = mounts.flatMap(({ target }) => [target, ...container.list(target).map((name) => `${target}/${name}`)])
  return [...new Set([...expectedFiles(release, data).keys(), ...present])].map((target) => {
    const mount = mountOf(target, mounts)
    const path = mount.source + target.slice(mount.target.length)
    const found = summarize(container.readBytes(target))
    return { target, path, isData: isData(release, path), found, expected: textsOf(release, data, path) }
  })
}

/** Whether the containers of the release may fail through the user's own mistake. */
export function mayBeBroken(release: Release, data: Contents): boolean {
  const { definition, version, images } = release
  if (version.includes(BROKEN) || (hasTag(definition) && Object.hasOwn(BAD_TAGS, definition.tag ?? ''))) return true
  if (images.some((image) => image.includes(BROKEN) || (isMigration(definition) && kindOf(image) !== 'good')))
    return true
  return [...expectedFiles(release, data)].some(
    ([target, path]) =>
      CONFIGURATION.some((directory) => isWithin(target, directory)) &&
      textsOf(release, data, path).some((text) => text?.includes(BROKEN)),
  )
}

/** Whether a job of the release cannot have completed, whatever the data is. */
export function hasFailed(release: Release): boolean {
  const fails = (image: string): boolean =>
    image.includes(BROKEN) || (isMigration(release.definition) && kindOf(image).startsWith('fails'))
  const { files, images } = release
  const isCertain = files.paths().every((path) => files.texts(path).length === 1)
  const own = { ...release, images: [], files: isCertain ? files : Contents.EMPTY }
  return (images.length > 0 && images.every(fails)) || mayBeBroken(own, Contents.EMPTY)
}
