import { isKind } from '../common/index.js'
import type { ContainerView } from '../engine/index.js'
import type { ApiModules } from './contract.js'
import { containerSummary, type Summary } from './convert/container.js'

/** One container in the form for `docker ps`. */
export const summary = (m: ApiModules, c: ContainerView) =>
  containerSummary(c, m.clock.now(), m.engine.images.isCalled(c.image, c.imageReference))

/** The same with the sizes of writable layers. Containers that are removed meanwhile are left out. */
export async function summariesWithSize(m: ApiModules, found: readonly ContainerView[]): Promise<Summary[]> {
  const all = await Promise.all(
    found.map(async (c) => {
      try {
        const size = await m.engine.containers.size(c.id)
        return [{ ...summary(m, c), SizeRw: size.rw, SizeRootFs: size.rootFs }]
      } catch (e) {
        if (isKind(e, 'notFound')) return []
        throw e
      }
    }),
  )
  return all.flat()
}
