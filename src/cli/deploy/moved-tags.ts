// Keeps a deploy from upgrading a service with data as a side effect (docs/reference/updates.md, "Moved tags").
import type { ContainerSpecJson, MountJson, NetworkAttachmentJson } from '../../common/api/service-spec.js'
import { containerWords } from '../../common/rules/container-words.js'
import { isDataStore } from '../../common/rules/data-stores.js'
import { shortDigest } from '../../common/rules/image-updates.js'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import { labelledVersion } from '../../common/rules/source-label.js'
import { imageOf, type Project } from '../../compose/index.js'
import {
  deployedSpec,
  differences,
  isJob,
  type Service,
  type ServiceSpec,
  type ServiceStep,
  STACK,
} from '../../compose/stack/index.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import { nameList } from '../polling.js'
import type { PlannedStack, StackDeploy } from '../stack/deploy.js'
import { isDeployedWith } from '../stack/images.js'
import { dataMountsOfSpec } from '../stack/spec-mounts.js'
import { sourceStatus } from './data-volumes.js'

/**
 * If the deploy has changes of its own, keeps the images that moved tags would replace in services whose data cannot be restored,
 * and warns of that. The other services with such an image's name keep theirs too. The team's own images follow their tags.
 */
export async function keepMovedImages(
  run: StackDeploy,
  p: Project,
  deployed: readonly Service[],
  ownImages: ReadonlySet<string>,
): Promise<void> {
  const { flags, images } = run
  if (flags.requiresDigests || flags.copyOf) return
  const isNew = (image: string): boolean => {
    const users = deployed.filter(({ Spec }) => isDeployedWith(Spec, image))
    const { isBuilt, digest } = images.lookupOf(image) ?? {}
    if (images.unbuilt.has(image) || users.length === 0) return true
    return Boolean(isBuilt) && users.some(({ Spec }) => digestOf(Spec) !== digest)
  }
  const keys = Object.keys(p.services)
  if (!flags.keepsMovedImages && !keys.some((key) => isNew(imageOf(p, key)))) return
  const upgraded = await upgradedServices(run, p, deployed, ownImages)
  for (const [image, [source]] of Map.groupBy(upgraded, ({ Spec }) => declaredImage(Spec))) {
    const users = keys.filter((key) => p.services[key]!.image === image)
    const names = users.filter((key) => !p.services[key]!.pull_policy).map((key) => swarmServiceName(p, key))
    const next = shortDigest(images.lookupOf(image)!.digest)
    const present = shortDigest(digestOf(source!.Spec)!)
    run.warn(
      `${image} is now ${next}, and ${present} stays in ${nameList(names)}, since the data has no restore point: for a tag that you push yourself, set "pull_policy: always". To deploy it once, add --pull`,
    )
    for (const name of names)
      images.keepsImage.set(
        name,
        deployed.find(({ Spec }) => Spec.Name === name && isDeployedWith(Spec, image)) ?? source!,
      )
    // The volumes and users of the image are then looked up in the one that runs.
    if (names.length === users.length) images.setDeployed(image, source!)
  }
}

/**
 * Whether a plan with changes of its own also gives a new image to a service whose data cannot be restored. A deploy without
 * such changes is run for the new images.
 */
export async function upgradesBesideChanges(
  run: StackDeploy,
  { plan, existing, files }: PlannedStack,
  declared: Project,
  ownImages: ReadonlySet<string>,
): Promise<boolean> {
  if (run.flags.requiresDigests || run.flags.keepsMovedImages) return false
  const getsImage = ({ spec, old }: ServiceStep): boolean =>
    old !== null && hasMovedTag(run, old.Spec, declaredImage(spec))
  const networks = new Map(existing.networks.map(({ Id, Name }) => [Id, Name]))
  const isEdited = (step: ServiceStep): boolean => {
    if (!step.old) return true
    const old = deployedSpec(step.old)
    const { ContainerSpec } = step.spec.TaskTemplate
    const { Image } = getsImage(step) ? old.TaskTemplate.ContainerSpec : ContainerSpec
    const TaskTemplate = { ...step.spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, Image } }
    return differences(old, { ...step.spec, TaskTemplate }, networks).length > 0
  }
  const hasOwnChange =
    plan.services.some(isEdited) || files.some(({ id }) => id === null) || (run.flags.prune && plan.orphans.length > 0)
  if (!hasOwnChange) return false
  return (await upgradedServices(run, declared, existing.services, ownImages)).some(({ Spec }) =>
    plan.services.some(({ spec }) => spec.Name === Spec.Name && digestOf(spec) !== digestOf(Spec)),
  )
}

/** Returns the deployed services that a moved tag would upgrade, and whose data or data store has no restore points. */
async function upgradedServices(
  run: StackDeploy,
  p: Project,
  deployed: readonly Service[],
  ownImages: ReadonlySet<string>,
): Promise<Service[]> {
  const upgraded: Service[] = []
  for (const [key, { image = '', pull_policy, depends_on = {} }] of Object.entries(p.services)) {
    const name = swarmServiceName(p, key)
    const service = deployed.find(({ Spec }) => Spec.Name === name)
    if (pull_policy || ownImages.has(image)) continue
    if (!service || run.images.keepsImage.has(name) || !hasMovedTag(run, service.Spec, image)) continue
    const dependencies = Object.keys(depends_on).map((other) => swarmServiceName(p, other))
    const stores = deployed.map(({ Spec }) => Spec).filter((other) => usesDataStore(service.Spec, dependencies, other))
    const mounts = [service.Spec, ...stores].flatMap(dataMountsOfSpec)
    if ((await Promise.all(mounts.map((mount) => lacksRestorePoints(run, mount)))).includes(true))
      upgraded.push(service)
  }
  return upgraded
}

/** Whether the registry has another image under the name that a service was deployed with. */
function hasMovedTag({ images }: StackDeploy, deployed: ServiceSpec, image: string): boolean {
  const found = images.lookupOf(image)
  const digest = digestOf(deployed)
  if (!found || found.isBuilt || found.isCached || images.unbuilt.has(image)) return false
  return declaredImage(deployed) === image && digest !== undefined && digest !== found.digest
}

/** Whether `other` runs a data store that a service names in its `depends_on`, its variables or its command. */
function usesDataStore(spec: ServiceSpec, dependencies: readonly string[], other: ServiceSpec): boolean {
  const paths = dataMountsOfSpec(other).map(({ Target }) => Target)
  if (isJob(other.Mode) || !isDataStore(other.TaskTemplate.ContainerSpec.Image, paths)) return false
  const { Env, Command, Args } = spec.TaskTemplate.ContainerSpec as unknown as ContainerSpecJson
  const words = new Set(containerWords(Env ?? [], [...(Command ?? []), ...(Args ?? [])]))
  const aliases = (other.TaskTemplate.Networks ?? []).flatMap((n) => (n as NetworkAttachmentJson).Aliases ?? [])
  return dependencies.includes(other.Name) || [other.Name, ...aliases].some((name) => words.has(name.toLowerCase()))
}

/** A local path has data only once a container has written to it, or if its home cannot tell. */
async function lacksRestorePoints(run: StackDeploy, { Source, VolumeOptions }: MountJson): Promise<boolean> {
  if (pointRetentionMs(VolumeOptions?.Labels)) return false
  if (!labelledVersion(VolumeOptions?.Labels ?? {})) return true
  const status = await sourceStatus(run, Source!).catch(() => null)
  return status === null || status.Contents?.State === 'data'
}

const declaredImage = ({ Labels }: ServiceSpec): string => Labels[STACK.image] ?? ''

const digestOf = ({ TaskTemplate }: ServiceSpec): string | undefined => TaskTemplate.ContainerSpec.Image.split('@')[1]
