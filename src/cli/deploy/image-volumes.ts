import { isUnknownRoute } from '../../common/api/engine-client.js'
import { Limiter } from '../../common/mutex.js'
import type { Project } from '../../compose/index.js'
import { STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { registryAuthHeader } from '../registry-auth.js'
import { stackPath } from '../stack/history.js'
import type { ImageResolver } from '../stack/images.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import { anonymousVolumeKey } from './classify-mounts.js'
import type { DeployContext } from './contract.js'
import type { DeployedStack } from './deployed-stack.js'

/** How many images are looked up at a time. Over SSH, each connection is a login. */
const LOOKUPS_MAX = 4

/**
 * Finds the paths that each service's image declares with VOLUME. If a lookup fails, a service that has the image already
 * keeps its volumes.
 *
 * @throws Exit for any other service, whose data in such a path the next deploy would lose
 */
export async function fetchImageVolumes(
  { api, context, flags }: DeployContext,
  project: Project,
  { images, deployed }: { readonly images: ImageResolver; readonly deployed: DeployedStack },
): Promise<Map<string, readonly string[]>> {
  const services = Object.entries(project.services)
  const volumes = deployedAnonymousVolumes(project, deployed)
  const deployedImage = (name: string): string | undefined =>
    deployed.services.find(({ Spec }) => Spec.Name === `${project.name}_${name}`)?.Spec.Labels[STACK.image]
  const lookUp = async (image: string): Promise<void> => {
    const users = services.filter(([, service]) => service.image === image)
    try {
      const paths = await fetchVolumesOfImage(api, { stack: project.name, image, images })
      for (const [name] of users) volumes.set(name, paths)
    } catch (error) {
      if (isUnknownRoute(error)) throw error
      if ((error as { status?: number }).status === 0) throw error
      // A dry run builds nothing.
      if (flags.dryRun && users.some(([, service]) => service.build)) return
      if (users.every(([name]) => deployedImage(name) === image)) return
      const message = `failed to read which volumes the image ${image} declares: ${(error as Error).message}`
      if (flags.dryRun) return context.warn(message)
      throw new Exit(
        1,
        `${message}\nNothing was deployed. Check the image's name, and try again; for a private registry, use --with-registry-auth or "shoal swarm login".`,
      )
    }
  }
  const limiter = new Limiter(LOOKUPS_MAX)
  await Promise.all(
    [...new Set(services.map(([, service]) => service.image!))].map((image) => limiter.run(() => lookUp(image))),
  )
  return volumes
}

/** The paths that an image declares with VOLUME. */
export async function fetchVolumesOfImage(
  api: Api,
  { stack, image, images }: { readonly stack: string; readonly image: string; readonly images: ImageResolver },
): Promise<string[]> {
  const { Volumes } = await api.get<{ Volumes: string[] }>(
    `${stackPath(stack)}/image/volumes`,
    { reference: images.pinnedName(image) },
    images.sendsLogin ? registryAuthHeader(image) : {},
  )
  return Volumes
}

/** The targets of the anonymous volumes that each deployed service keeps. */
export function deployedAnonymousVolumes(project: Project, deployed: DeployedStack): Map<string, readonly string[]> {
  const prefix = `${project.name}_`
  return new Map(
    deployed.services.map(({ Spec }) => {
      const name = Spec.Name.slice(prefix.length)
      const kept = mountsOfSpec(Spec, 'volume').filter(
        ({ Source, Target }) => Source === prefix + anonymousVolumeKey(name, Target),
      )
      return [name, kept.map((mount) => mount.Target)]
    }),
  )
}
