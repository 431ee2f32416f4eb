// Decides which services of a project do not follow their tag. The leader chooses their images again when it accepts the deploy.
import type { ProjectRecordJson } from '../../common/api/project.js'
import { isDataStore } from '../../common/rules/data-stores.js'
import { shortDigest } from '../../common/rules/image-updates.js'
import { imageSource, taggedName } from '../../common/rules/project-images.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { findImage } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import { runsOnce, type Service } from '../../compose/stack/index.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { registryAuthHeader } from '../registry-auth.js'
import { fetchExisting, type StackDeploy } from '../stack/deploy.js'
import { stackPath } from '../stack/history.js'
import { isDeployedWith } from '../stack/images.js'
import { projectUpdates } from './image-updates.js'
import { fetchProjectRecord } from './manifest.js'
import { ifRefused, type ProjectBuilds } from './project-builds.js'

interface Deployed {
  /** The stack's services before the builds. */
  readonly existing: readonly Service[]
  readonly record: ProjectRecordJson | null
  readonly builds: ProjectBuilds
}

/**
 * Whether the build that has an image's name must not reach a stack: that of a copy of it, or that of any other project if the
 * stack builds the name itself. `builtFor` is the build's project.
 */
export function isBuildOfCopy(
  { flags }: StackDeploy,
  { stack, record }: { readonly stack: string; readonly record: ProjectRecordJson | null },
  image: string,
  builtFor: string | undefined,
): boolean {
  if (!record || builtFor === undefined || builtFor === stack) return false
  if (record.CopyNames?.includes(builtFor)) return true
  // With --no-build, a project may be given what another one has built.
  return flags.build !== false && record.Manifest.Images.some(({ Name }) => Name === image)
}

/**
 * Fills in `keepsImage`. A data store, and any service with `missing`, `never` or the setting `updates`, gets the image that the
 * project has under its name. So it does if a copy's build has moved the tag, or if only the images for other platforms are new.
 * Returns the plan's lines about the data stores whose tag has another image.
 * @throws Exit if the project has no such image, and the tag's must not be used
 */
export async function keepImages(
  run: StackDeploy,
  p: Project,
  { existing, record, builds }: Deployed,
): Promise<string[]> {
  const { api, images, flags } = run
  // A copy with the source's data gets the source's images too.
  const stack = flags.copyOf ?? ((existing.length === 0 && record?.Copy?.Source) || p.name)
  const isOwn = stack === p.name
  // An update may have ended during the builds.
  const isCurrent = isOwn && images.built.size === 0
  const services = isCurrent ? existing : (await fetchExisting(api, stack)).services
  const current =
    (isCurrent ? record : await fetchProjectRecord(api, stack).catch(ifRefused(null)))?.CurrentImages ?? []
  const compared = new Map<string, Promise<boolean>>()
  const lookups = new Map(Object.values(p.services).map(({ image = '' }) => [image, images.lookupOf(image)]))
  const storeImages = new Set(
    Object.values(p.services).flatMap((s) => (isDataStore(s.image, writablePaths(s)) ? s.image : [])),
  )
  const restored = new Map<string, string>()
  const outdated = new Map<string, string[]>()

  for (const [key, { image, pull_policy: policy }] of Object.entries(p.services)) {
    if (!image || images.built.has(image)) continue
    const name = swarmServiceName({ ...p, name: stack }, key)
    const users = services.filter(({ Spec }) => isDeployedWith(Spec, image)).map(imageUser)
    const source = imageSource(name, users, current)
    const found = lookups.get(image)
    const builtFor = found?.project ?? found?.stack
    const isBuiltHere = Object.values(p.services).some((s) => s.build && s.image === image)
    const keep = (): unknown => images.keepsImage.set(swarmServiceName(p, key), source!.deployed)
    const refuse = (field: string, why: string): never => {
      throw new Exit(1, p.withLocation(['services', key, field], why))
    }

    if (found?.isBuilt) {
      if (isBuiltHere && flags.build !== false) continue
      const lastBuild = record?.Manifest.Images.find(({ Name }) => Name === image)
      const isDeployed = users.some(({ reference }) => reference.endsWith(found.digest))
      // The deploys of all users build under that name, also those that are then refused or rolled back.
      if (flags.build === false && lastBuild && stackOfImage(image) !== null && !isDeployed)
        refuse(
          'build',
          `${image} is now a build that the stack does not run, perhaps of another checkout: leave out --no-build, or load your image under a tag of its own`,
        )
      const recorded = flags.build === false ? undefined : lastBuild
      const isForeign = isBuildOfCopy(run, { stack: p.name, record }, image, builtFor)
      const built = recorded && (users.find(({ reference }) => reference.endsWith(recorded.Digest)) ?? source)
      // The service that builds the image is not selected. The tag may also name a build that was rolled back.
      if (built && (isForeign || !(await builds.hasLaterBuild(image)))) images.setDeployed(image, built.deployed)
      else if (isForeign) {
        const cause = `${image} is now a build of ${builtFor}`
        const remedy = `build it for ${p.name}, or pull it on a manager`
        if (!source || flags.pull) refuse('image', `${cause}: ${remedy}`)
        run.warn(`${cause}, so ${p.name} keeps its image: for another one, ${remedy}`)
        keep()
      }
      continue
    }
    const isKeptBySetting = policy === 'missing' || policy === 'never' || projectUpdates(p) !== null
    const isKept = (isKeptBySetting || (!policy && storeImages.has(image))) && !isBuiltHere
    const keepsName = isKept && (!flags.requiresDigests || (flags.pull && policy === 'never'))
    // After `stack rm`, only the record knows which image has written the data.
    const recorded = storeImages.has(image)
      ? current.find((c) => taggedName(c.Reference) === taggedName(image))
      : undefined
    const reference = source?.reference ?? recorded?.Reference
    if (keepsName && reference) {
      const digest = reference.split('@')[1]
      const hasMoved = !isKeptBySetting && digest && found && !found.isCached && found.digest !== digest
      if (hasMoved && !(await isSameImage(run, { stack, image, source: { reference }, compared }))) {
        const line = `Image ${image}: --pull would deploy ${shortDigest(found.digest)}, and ${shortDigest(digest)} stays`
        outdated.getOrInsert(line, []).push(swarmServiceName(p, key))
      }
      if (source) keep()
      else if (digest && !image.includes('@')) restored.set(image, digest)
    } else if (isKept && !source && policy === 'never' && !found?.isCached && !(await findImage(api, image)))
      refuse('pull_policy', `the manager does not have ${image}: build, load or pull it there first`)
    else if (source && found && !found.isCached && (await isSameImage(run, { stack, image, source, compared }))) keep()
  }
  for (const [image, digest] of restored) images.setDigest(image, digest)
  // The volumes and users of an image are then looked up in the one that runs.
  for (const [key, { image }] of flags.requiresDigests ? [] : Object.entries(p.services)) {
    const kept = images.keepsImage.get(swarmServiceName(p, key))
    const isFollowed = Object.entries(p.services).some(
      ([other, s]) => s.image === image && !images.keepsImage.has(swarmServiceName(p, other)),
    )
    if (kept && !isFollowed && !runsOnce(kept.Spec)) images.setDeployed(image!, kept)
  }
  return [...outdated].map(([line, names]) => `${line} in ${nameList(names)}`)
}

/** Returns the targets of a service's writable mounts. */
export const writablePaths = ({ volumes = [] }: Project['services'][string]): string[] =>
  volumes.flatMap(({ target = '', read_only }) => (read_only ? [] : target))

const imageUser = (deployed: Service) => ({
  deployed,
  service: deployed.Spec.Name,
  reference: deployed.Spec.TaskTemplate.ContainerSpec.Image,
  runsOnce: runsOnce(deployed.Spec),
  hasFailed: deployed.Condition?.State === 'failed',
})

/** Whether the tag has another digest, and the same image on the cluster's platforms. */
function isSameImage(
  { api, images }: StackDeploy,
  input: { stack: string; image: string; source: { reference: string }; compared: Map<string, Promise<boolean>> },
): Promise<boolean> {
  const { stack, image, compared } = input
  const query = { reference: images.pinnedName(image), sameAs: input.source.reference }
  if (query.reference === query.sameAs || !query.sameAs.includes('@')) return Promise.resolve(false)
  return compared.getOrInsertComputed(query.sameAs, () =>
    api
      .get<{ IsSame?: boolean }>(`${stackPath(stack)}/image`, query, images.sendsLogin ? registryAuthHeader(image) : {})
      .then(({ IsSame }) => IsSame ?? false)
      .catch(ifRefused(false)),
  )
}
