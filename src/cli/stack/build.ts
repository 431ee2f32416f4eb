import { findImage } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import { type Service, STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import { buildService, inBuildOrder } from '../compose/images.js'
import type { Progress } from '../compose/progress.js'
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
    if (images.isKnown(image) && !f.build) continue
    const localImage = await findImage(api, image)
    // The manager that has built it may be the one that is down. That must not deploy the working directory.
    if (
      !f.build &&
      !localImage &&
      api.host !== api.target.host &&
      deployed.some((s) => s.Spec.Labels?.[STACK.image] === image)
    )
      continue
    if (!f.dryRun && (f.build || !localImage)) {
      await buildService(context.cli, p, name, localImage, { progress })
      await images.resolveDigest(image)
    }
    const built = f.dryRun ? localImage : await findImage(api, image)
    if (built) images.built.set(image, built.Id)
  }
}
