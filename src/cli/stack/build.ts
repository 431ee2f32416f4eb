import { findImage } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import { buildService } from '../compose/images.js'
import type { Progress } from '../compose/progress.js'
import type { ImageResolver } from './images.js'

/** Builds the images that neither a registry nor this engine has, or all of them with `build`. */
export async function buildMissingImages(
  context: Context,
  api: Api,
  p: Project,
  images: ImageResolver,
  f: { readonly build?: boolean; readonly dryRun?: boolean },
  progress: Progress,
): Promise<void> {
  for (const [name, s] of Object.entries(p.services)) {
    const image = s.image!
    if (!s.build || (images.isKnown(image) && !f.build)) continue
    const localImage = await findImage(api, image)
    if (!f.dryRun && (f.build || !localImage)) {
      await buildService(context.cli, p, name, localImage, { progress })
      await images.resolveDigest(image)
    }
    const built = f.dryRun ? localImage : await findImage(api, image)
    if (built) images.built.set(image, built.Id)
  }
}
