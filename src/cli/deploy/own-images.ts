// Finds the images that a team pushes itself, whose tags carry its releases (docs/reference/updates.md, "Moved tags").
import type { ProjectRecordJson } from '../../common/api/project.js'
import { isDataStore } from '../../common/rules/data-stores.js'
import type { Project } from '../../compose/index.js'
import { STACK } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import type { PlannedStack } from '../stack/deploy.js'
import { type ImageResolver, isDeployedWith } from '../stack/images.js'
import { writablePaths } from './kept-images.js'
import { migrationPatterns } from './migration-setting.js'

/** Names of images, as the Compose files have them. */
export interface OwnImages {
  readonly ownImages: ReadonlySet<string>
  /** Those that only a login can pull, for the record. */
  readonly privateImages: readonly string[]
}

/** Call it once the tags are looked up. Without an answer of the registry, the record tells whether an image is private. */
export function findOwnImages(images: ImageResolver, p: Project, record: ProjectRecordJson | null): OwnImages {
  const services = Object.entries({ ...p.disabled, ...p.services }).flatMap(([key, service]) =>
    service.image ? { ...service, key, image: service.image } : [],
  )
  const isPrivate = (image: string): boolean => {
    const found = images.lookupOf(image)
    return found && !found.isCached
      ? Boolean(found.isPrivate)
      : Boolean(record?.Checkout?.PrivateImages.includes(image))
  }
  const privateImages = [...new Set(services.map(({ image }) => image))].filter(isPrivate)
  const migrations = migrationPatterns(p)
  const declared = services.filter(({ key, pull_policy }) => pull_policy === 'always' || migrations.has(key))
  const stores = services.flatMap((service) =>
    isDataStore(service.image, writablePaths(service)) ? service.image : [],
  )
  const ownImages = new Set([...declared.map(({ image }) => image), ...privateImages]).difference(new Set(stores))
  return { ownImages, privateImages }
}

/**
 * Checks the services that would keep an earlier image, since the lookup of their tag has failed.
 *
 * @throws Exit if that is an own image, or if the deploy changes nothing
 */
export function checkFailedLookups(
  images: ImageResolver,
  { plan }: PlannedStack,
  { ownImages, hasChanges }: Pick<OwnImages, 'ownImages'> & { readonly hasChanges: boolean },
): void {
  const failed = plan.services.flatMap(({ spec, old }) => {
    const image = spec.Labels[STACK.image] ?? ''
    if (images.keepsImage.has(spec.Name) || !images.failureOf(image, images.unbuilt.has(image))) return []
    // Without an earlier image, the nodes pull it themselves, or the deployment fails.
    const isEarlier = isDeployedWith(old?.Spec, image) || images.lookupOf(image)?.isCached
    return isEarlier && (ownImages.has(image) || !hasChanges) ? image : []
  })
  if (failed.length === 0) return
  const causes = [...new Set(failed)].map(
    (image) => `failed to look up ${image}, which may have a new release: ${images.failureOf(image)}`,
  )
  const remedy =
    'Nothing was deployed; deploy again when the registry answers, or keep the present images with --resolve-image changed'
  throw new Exit(1, [...causes, remedy].join('\n'))
}
