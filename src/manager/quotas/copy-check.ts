import { type Caller, CopyState } from '#proto'
import { forbidden, matchesStack, standbyIntervalMs } from '../../common/index.js'
import { QUOTA_RESOURCES } from '../../common/rules/quota.js'
import type { ServiceChange } from '../feature/index.js'
import { isLostNode } from '../objects/index.js'
import { isRestricted, ownCopyFilter, requireOwnVolume, VolumeOwners } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import {
  effectiveLabels,
  findVolume,
  indexWith,
  sampleTask,
  volumeName,
  wantedHomeUses,
} from '../volume-model/index.js'
import { storedSpecs, usageOf } from './usage.js'

const VOLUME_SIZE = QUOTA_RESOURCES.find(({ key }) => key === 'volumeBytes')!

/**
 * Checks an operation that adds a retired copy or a new volume. A deployer whose stack is above its quota may still run it
 * on a volume that the stack has or mounts, unless they can prune retired copies first.
 *
 * @throws forbidden `quotaExceeded`
 */
export function checkCopyQuota(
  view: ReadView,
  caller: Caller | null,
  name: string,
  operation: 'restore' | 'conversion' | 'replacement' | 'removal of the standby',
): void {
  if (!isRestricted(caller)) return
  const stack = requireOwnVolume(view, caller, name)
  const owners = new VolumeOwners(view)
  for (const { id, isShared, limits } of view.list('stackQuota')) {
    const limit = limits?.volumeBytes ?? null
    if (limit === null || !matchesStack(id, stack)) continue
    const { amount } = usageOf(view, isShared ? id : stack, storedSpecs(view), VOLUME_SIZE)
    if (amount <= limit) continue
    const isOwn = ownCopyFilter(view, caller)
    const canPrune = [...owners.index.allCopies.values()]
      .flat()
      .filter(({ node, copy }) => copy.state === CopyState.COPY_RETIRED && !isLostNode(node))
      .some(({ copy }) => isOwn(copy) && owners.belongsTo(copy.name, stack))
    const isNew = owners.index.services(name).length + owners.index.dataCopies(name).length === 0
    if (!canPrune && !isNew) continue
    const remedy = canPrune
      ? 'remove its retired copies with `shoal volume prune --retired`'
      : 'remove a volume with `shoal volume rm --cluster`'
    const { format } = VOLUME_SIZE
    throw forbidden(
      'quotaExceeded',
      `stack ${stack} is above its quota of volumes (${format(amount)} of ${format(limit)}), and a ${operation} would add to that: ${remedy}, or ask an admin to run the ${operation}`,
    )
  }
}

/**
 * Checks a change of a service that ends the standby of a volume, since the standby's copy is then retired. A rollback is
 * never refused.
 *
 * @throws forbidden `quotaExceeded`
 */
export function checkStandbyQuota(view: ReadView, { old, next, caller, isRollback, deployment }: ServiceChange): void {
  if (!old || !isRestricted(caller) || isRollback || deployment?.isNewFile === false) return
  for (const { name } of wantedHomeUses(view, sampleTask(old))) {
    const volume = findVolume(view, name)
    if (!volume?.standby || !standbyIntervalMs(volume.spec?.annotations?.labels)) continue
    if (!standbyIntervalMs(effectiveLabels(indexWith(view, next), volume)))
      checkCopyQuota(view, caller, volumeName(volume), 'removal of the standby')
  }
}

/** Checks the volumes that a stack has now, as after those of a sealed copy were created. @throws forbidden `quotaExceeded` */
export function checkVolumeQuota(view: ReadView, stack: string): void {
  for (const { id, isShared, limits } of view.list('stackQuota')) {
    const limit = limits?.volumeBytes ?? null
    if (limit === null || !matchesStack(id, stack)) continue
    const { amount } = usageOf(view, isShared ? id : stack, storedSpecs(view), VOLUME_SIZE)
    const { format } = VOLUME_SIZE
    if (amount > limit)
      throw forbidden(
        'quotaExceeded',
        `stack ${stack} would exceed its quota of volumes (${format(amount)} of ${format(limit)}): ask an admin to change it with \`shoal stack quota set\``,
      )
  }
}
