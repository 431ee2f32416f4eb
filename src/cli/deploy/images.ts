// Builds and resolves the images of a project, by its `build` sections and `pull_policy`.
import type { ProjectImageJson, ProjectRecordJson } from '../../common/api/project.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { imageOf, type Project, withBaseServices } from '../../compose/index.js'
import type { Existing } from '../../compose/stack/index.js'
import { inBuildOrder } from '../compose/build.js'
import type { StackDeploy } from '../stack/deploy.js'
import { withStackImageNames } from '../stack/stack-image-names.js'
import type { BuildFiles } from './build-files.js'
import type { Definition } from './definition.js'
import { isBuildOfCopy, keepImages } from './kept-images.js'
import { keepMovedImages } from './moved-tags.js'
import { findOwnImages, type OwnImages } from './own-images.js'
import { ProjectBuilds } from './project-builds.js'

/** The images of a deploy. */
export interface PreparedImages extends OwnImages {
  /** The lines for the plan. */
  readonly lines: readonly string[]
  /** The images for the project's record. */
  readonly builtImages: readonly ProjectImageJson[]
  readonly buildFiles: ReadonlyMap<string, BuildFiles>
}

/** Builds the project's own images, and looks up the others. A dry run builds none. `record` is the present one. */
export async function prepareImages(
  run: StackDeploy,
  p: Project,
  existing: Existing,
  record: ProjectRecordJson | null,
): Promise<PreparedImages> {
  const { images, flags } = run
  const recorded = record?.Manifest.Images ?? []
  const named = Object.entries(p.services).filter(([, s]) => s.image)
  images.loginStack = p.name
  await images.resolveAll({ ...p, services: Object.fromEntries(named) }, existing.services)
  const withBases = await withNeededBases(run, p, recorded)
  const buildable = buildableServices(run, withBases)
  const builds = new ProjectBuilds(run, withBases, { images: recorded, services: existing.services, record })
  const lines: string[] = []
  const pulled = new Set<string>()
  // A build may begin with an image of the project that this deploy does not build.
  for (const image of buildable.length > 0 && !flags.dryRun ? recorded : []) {
    if (buildable.some((name) => imageOf(withBases, name) === image.Name)) continue
    await builds.restoreTag(image, (builtFor) => isBuildOfCopy(run, { stack: p.name, record }, image.Name, builtFor))
  }
  for (const name of inBuildOrder(withBases, buildable)) {
    if (!(await needsBuild(run, withBases, name, recorded))) pulled.add(name)
    const line = pulled.has(name)
      ? `Image ${imageOf(withBases, name)}: exists, and is built only with --build`
      : await builds.ensure(name)
    if (line) lines.push(line)
  }
  const own = findOwnImages(images, p, record)
  lines.push(...(await keepImages(run, p, { existing: existing.services, record, builds })))
  if (!record?.Copy) await keepMovedImages(run, p, existing.services, own.ownImages)
  // An earlier build stays valid for its inputs, also after --no-build or without the service's profile.
  const skipped = recorded.filter(
    ({ Service }) =>
      (p.services[Service] ?? p.disabled[Service])?.build &&
      !pulled.has(Service) &&
      !builds.images.some((image) => image.Service === Service),
  )
  const built = [...builds.images, ...skipped]
  images.isResolvedByLeader = built.length + images.keepsImage.size > 0
  return { ...own, lines, builtImages: built, buildFiles: builds.files }
}

/** Gives the images that a deployer builds their names in the stack. Call it before anything reads a name. */
export async function nameProjectImages(run: StackDeploy, definition: Definition): Promise<Definition> {
  const { project, record } = definition
  run.images.loginStack = project.name
  const named = await withStackImageNames(run, project, {
    builtNames: async () => record?.Manifest.Images.map(({ Name }) => Name) ?? [],
    needsBuild: async (all, name) =>
      run.flags.build !== false && (await needsBuild(run, all, name, record?.Manifest.Images ?? [])),
  })
  return { ...definition, project: named }
}

const buildableServices = ({ flags }: StackDeploy, p: Project): string[] =>
  Object.keys(p.services).filter((name) => p.services[name]!.build && flags.build !== false)

/** Adds the base services of the images that have to be built. They are built too, but not deployed. */
async function withNeededBases(run: StackDeploy, p: Project, recorded: readonly ProjectImageJson[]): Promise<Project> {
  const built: string[] = []
  for (const name of buildableServices(run, p)) if (await needsBuild(run, p, name, recorded)) built.push(name)
  return withBaseServices(p, built)
}

/**
 * Whether a service's image has to be built. As in Compose, a published image is not built from a checkout that may
 * have another version, unless the stack has built it. `recorded` are the stack's builds.
 */
async function needsBuild(
  { images, flags }: StackDeploy,
  p: Project,
  name: string,
  recorded: readonly ProjectImageJson[],
): Promise<boolean> {
  const { image, pull_policy: policy } = p.services[name]!
  if (!image || flags.build || policy === 'build' || policy === 'never') return true
  if (policy !== 'always' && recorded.some(({ Name }) => Name === image)) return true
  if (images.lookupOf(image) === undefined) await images.resolveDigest(image)
  const found = images.lookupOf(image)
  // An image with a name of the stack may have been loaded.
  return found ? Boolean(found.isBuilt) && stackOfImage(image) === null : !image.includes('@')
}
