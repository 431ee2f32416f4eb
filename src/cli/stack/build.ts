import { stackOfImage } from '../../common/rules/stack-image.js'
import { findImage } from '../../compose/executor/engine.js'
import { contextService, imageOf, type Project, withBaseServices } from '../../compose/index.js'
import { type Service, STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { buildService, inBuildOrder } from '../compose/build.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { reportBuiltPlatforms } from './built-platforms.js'
import type { StackDeploy } from './deploy.js'
import { ImageResolver } from './images.js'
import { withStackImageNames } from './stack-image-names.js'

/** Builds the images that neither a registry nor this engine has, or all of them with `build`. `deployed`: the stack's services. */
export async function buildMissingImages(
  context: Context,
  api: Api,
  p: Project,
  deployed: readonly Service[],
  images: ImageResolver,
  f: { readonly build?: boolean; readonly dryRun?: boolean },
  progress: Progress,
): Promise<void> {
  const buildable = Object.keys(p.services).filter((name) => p.services[name]!.build)
  /** Builds a service, and before it those of its base services that are in no active profile. */
  const build = async (service: string): Promise<void> => {
    const all = withBaseServices(p, [service])
    for (const name of inBuildOrder(all, [
      service,
      ...Object.keys(all.services).filter((key) => !(key in p.services)),
    ])) {
      const image = imageOf(all, name)
      if (f.dryRun) await checkBuild(context, all, name, images.unbuilt)
      else await buildService(context.cli, all, name, await findLocalImage(images, image), { progress })
      if (f.dryRun) images.unbuilt.add(image)
    }
  }
  for (const name of inBuildOrder(p, buildable)) {
    const image = p.services[name]!.image!
    const isDeployed = deployed.some((s) => s.Spec.Labels?.[STACK.image] === image)
    if (images.isKnown(image) && !f.build) {
      if (!isDeployed) warnOfOtherBuild(images, p, name)
      continue
    }
    // A build for another stack has taken the name. The service keeps the image that it runs.
    if (!f.build && isDeployed && images.refused.has(image)) continue
    const localImage = await findLocalImage(images, image)
    // The manager that has built it may be the one that is down. That must not deploy the working directory.
    if (!f.build && !localImage && api.host !== api.target.host && isDeployed) continue
    // A deployer cannot tell whether this manager has the image.
    if (!f.build && images.isDeployer && isDeployed) continue
    if (f.dryRun ? images.isDeployer : f.build || !localImage) await build(name)
    if (!f.dryRun && (f.build || !localImage)) {
      await images.resolveDigest(image)
      await reportBuiltPlatforms(images, p, name, progress)
    }
    const built = f.dryRun ? localImage : await findLocalImage(images, image)
    if (built) images.built.set(image, built.Id)
  }
}

/** Warns if an image from a node is to stand in for a service's first build, and was built for another stack. */
function warnOfOtherBuild(images: ImageResolver, p: Project, name: string): void {
  const image = imageOf(p, name)
  const found = images.lookupOf(image)
  if (found?.isBuilt && found.stack && found.stack !== p.name && stackOfImage(image) === null)
    images.warn(
      `image ${image} was built for stack ${found.stack}: to run this project's code, give its image another name`,
    )
}

/** Returns the engine's image of this name. Null if there is none, and for a deployer, who may not inspect images. */
export const findLocalImage = async ({ api, isDeployer }: ImageResolver, name: string): ReturnType<typeof findImage> =>
  isDeployer ? null : findImage(api, name)

/**
 * Has the manager check a deployer's build, and runs none of its steps. An empty image stands in for each base service in
 * `unbuilt`. @throws Exit if the build would be refused
 */
export async function checkBuild(
  context: Context,
  p: Project,
  name: string,
  unbuilt: ReadonlySet<string>,
): Promise<void> {
  const empty = Object.entries(p.services[name]!.build!.additional_contexts ?? {}).flatMap(([key, source]) => {
    const base = contextService(source)
    return base !== null && unbuilt.has(imageOf(p, base)) ? ['--build-context', `${key}=docker-image://scratch`] : []
  })
  await buildService(context.cli, p, name, null, { more: ['--dry-run', '--quiet', ...empty] })
}

/** Gives the images that a deployer's `stack deploy` builds their names in the stack. */
export function nameStackImages(
  run: StackDeploy,
  p: Project,
  services: () => Promise<readonly Service[]>,
): Promise<Project> {
  const { api, flags } = run
  let deployed: string[] = []
  const lookups = new ImageResolver(api, 'always', () => {}, flags.withRegistryAuth)
  return withStackImageNames(run, p, {
    builtNames: async () => {
      deployed = (await services()).map(({ Spec }) => Spec.Labels?.[STACK.image] ?? '')
      return deployed
    },
    needsBuild: async (all, name) => {
      const image = imageOf(all, name)
      if (flags.build) return true
      if (deployed.includes(image) || flags.resolveImage === 'never' || image.includes('@')) return false
      await lookups.resolveDigest(image)
      const found = lookups.lookupOf(image)
      // An image that was built for no stack may be from other sources.
      return !found || (Boolean(found.isBuilt) && found.stack !== p.name)
    },
  })
}
