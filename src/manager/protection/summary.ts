import type { Timestamp, VolumeProtection } from '#proto'
import { isGroup } from '../../common/rules/volume-kind.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { listHomed, memberNames, serviceNames, volumeName } from '../volume-model/index.js'
import { protectionContext, protectionOf } from './condition.js'

/** A group, or a volume that has a home and is in none. */
export interface ProtectionSummary {
  readonly name: string
  /** Empty unless it is a group. */
  readonly members: readonly string[]
  /** The names of the services that mount it. */
  readonly services: readonly string[]
  readonly protection: VolumeProtection
}

/** For `shoal stack status` and metrics. Sealed copies need no protection. */
export function listProtection({ view, now }: { view: ReadView; now: Timestamp }): ProtectionSummary[] {
  const context = protectionContext({ view, now })
  return listHomed(view)
    .filter(({ spec }) => !view.get('projectRecord', stackOf(spec))?.copy)
    .map((volume) => ({
      name: volumeName(volume),
      members: isGroup(volume) ? memberNames(view, volume) : [],
      services: serviceNames(context.index, memberNames(view, volume)),
      protection: protectionOf(context, volume),
    }))
}
