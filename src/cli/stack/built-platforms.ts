// What a deploy says about the architectures of an image that it has built.
import type { NodeJson } from '../../common/api/node.js'
import { hasArchitecture } from '../../common/api/service-platforms.js'
import { normalArch } from '../../common/architecture.js'
import { printable } from '../../common/printable.js'
import { imageOf, type Project } from '../../compose/index.js'
import type { Progress } from '../compose/progress.js'
import type { ImageResolver } from './images.js'

/** Prints the platforms of a service's image. Unless the file has chosen them, it warns of nodes with other architectures. */
export async function reportBuiltPlatforms(
  images: ImageResolver,
  p: Project,
  name: string,
  progress: Pick<Progress, 'report'>,
): Promise<void> {
  const image = imageOf(p, name)
  // Attestations have the platform unknown/unknown.
  const platforms = (images.lookupOf(image)?.platforms ?? []).filter(({ OS }) => OS !== 'unknown')
  if (platforms.length === 0) return
  const built = [...new Set(platforms.map(({ OS, Architecture }) => `${OS}/${Architecture}`))]
  progress.report(`Image ${image} for ${built.join(', ')}`, 'Built')
  const { platform, build } = p.services[name]!
  if (platform || build?.platforms?.length) return
  const others = (await images.api.get<NodeJson[]>('/nodes'))
    .flatMap(({ Description }) => Description?.Platform?.Architecture || [])
    .filter((architecture) => !hasArchitecture(platforms, architecture))
  if (others.length === 0) return
  const missing = [...new Set(others.map((architecture) => `linux/${printable(normalArch(architecture))}`))]
  const nodes = others.length === 1 ? 'node' : `${others.length} nodes`
  images.warn(
    `image ${image} is only for ${built.join(', ')}, so ${name} cannot run on the ${nodes} with ${missing.join(', ')}: to use all nodes, set build.platforms to [${[...built, ...missing].join(', ')}]`,
  )
}
