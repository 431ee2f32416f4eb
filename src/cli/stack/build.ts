import { stackOfImage } from '../../common/rules/stack-image.js'
import { findImage } from '../../compose/executor/engine.js'
import { imageOf, type Project } from '../../compose/index.js'
import { type Service, STACK } from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { buildServices, inBuildOrder } from '../compose/build.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { reportBuiltPlatforms } from './built-platforms.js'
import type { ImageResolver } from './images.js'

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
  for (const name of inBuildOrder(p, buildable)) {
    const image = p.services[name]!.image!
    const isDeployed = deployed.some((s) => s.Spec.Labels?.[STACK.image] === image)
    if (images.isKnown(image) && !f.build) {
      if (!isDeployed) await checkExistingBuild(images, p, name)
      continue
    }
    // A build for another stack has taken the name. The service keeps the image that it runs.
    if (!f.build && isDeployed && images.refused.has(image)) continue
    const localImage = await findPreviousBuild(images, p, name)
    // The manager that has built it may be the one that is down. That must not deploy the working directory.
    if (!f.build && !localImage && api.host !== api.target.host && isDeployed) continue
    if (!f.dryRun && (f.build || !localImage)) {
      await buildServices(context.cli, p, [name], { progress })
      await images.resolveDigest(image)
      await reportBuiltPlatforms(images, p, name, progress)
    }
    const built = f.dryRun ? localImage : await findImage(api, image)
    if (built) images.built.set(image, built.Id)
  }
}

/** Checks an image from a node that is to stand in for a service's first build. It may have been built from other sources. */
async function checkExistingBuild(images: ImageResolver, p: Project, name: string): Promise<void> {
  const image = imageOf(p, name)
  const found = images.lookupOf(image)
  if (!found?.isBuilt || found.stack === p.name || stackOfImage(image) !== null) return
  if (!(await mayBuild(images.api, image)))
    throw buildRefusal(
      p,
      name,
      `image ${image} was not built for stack ${p.name} (remove build: to use it anyway), and `,
    )
  if (found.stack)
    images.warn(
      `image ${image} was built for stack ${found.stack}: to run this project's code, give its image another name`,
    )
}

/** Returns the engine's image of a service with a `build` section, or null. @throws Exit if the user may not build */
export function findPreviousBuild(images: ImageResolver, p: Project, name: string): ReturnType<typeof findImage> {
  const image = imageOf(p, name)
  return findImage(images.api, image).catch((error: unknown) => {
    if (!isForbidden(error)) throw error
    throw buildRefusal(p, name, images.refused.has(image) ? `image ${image} belongs to another stack, and ` : '')
  })
}

/** Whether the user may build. That needs the same role as inspecting an image. */
const mayBuild = (api: Api, image: string): Promise<boolean> =>
  findImage(api, image).then(
    () => true,
    (error: unknown) => (isForbidden(error) ? false : Promise.reject(error)),
  )

const isForbidden = (error: unknown): boolean => error instanceof ApiError && error.status === 403

function buildRefusal(p: Project, name: string, cause: string): Exit {
  const remedy = `build the image elsewhere, push it or "shoal load" it as stack.shoal/${p.name}/${name}, and set image: to that name`
  return new Exit(
    1,
    p.withLocation(['services', name, 'build'], `${cause}only an admin may build on the cluster: ${remedy}`),
  )
}
