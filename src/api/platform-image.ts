// Asks a registry what a digest stands for on one architecture.
import { isKind, ShoalError } from '../common/index.js'
import type { DescribedImage } from '../common/rules/platform-images.js'
import { runsOn } from '../runtime/index.js'
import type { ApiModules } from './contract.js'

type Options = Omit<Parameters<ApiModules['engine']['images']['describe']>[1], 'platform'>

/**
 * Describes a registry's image for one architecture. Returns null if the registry does not have the reference. @throws
 * if it does not answer, or refuses the login
 */
export async function describePlatformImage(
  { engine }: Pick<ApiModules, 'engine'>,
  { reference, architecture }: Record<'reference' | 'architecture', string>,
  options: Options,
): Promise<DescribedImage | null> {
  // The kernel's name of a 32-bit ARM has the variant, as in armv7l.
  const variant = /^arm(v\d+)/.exec(architecture)?.[1]
  const platform = { os: 'linux', architecture: variant ? 'arm' : architecture, ...(variant && { variant }) }
  try {
    const { id, config } = await engine.images.describe(reference, { ...options, platform })
    // The platform selects only among the images of an index, so the result has to be checked.
    if (!runsOn(config, platform)) return { architecture, id: '', createdMs: 0 }
    const volumes = Object.keys(config.config?.Volumes ?? {})
    return { architecture, id, createdMs: Math.max(0, Date.parse(config.created ?? '') || 0), volumes }
  } catch (caught) {
    const { code } = ShoalError.from(caught)
    if (code === 'noPlatform') return { architecture, id: '', createdMs: 0 }
    if (isKind(caught, 'notFound') && code !== 'pullDenied') return null
    throw caught
  }
}
