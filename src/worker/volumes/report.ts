import { CopyState, VolumeCopy } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { volumeDriverKind } from '../../common/rules/volume-driver.js'
import type { VolumeCopies, VolumeRecord } from '../../runtime/index.js'
import { REPORTED_VOLUMES_MAX } from './options.js'

/** How much of a volume's labels goes into the node's description, in characters. */
const LABEL_CHARS_MAX = 2_048
const STATES = {
  staged: CopyState.COPY_STAGED,
  retired: CopyState.COPY_RETIRED,
  standby: CopyState.COPY_STANDBY,
} as const

/** The node's named volumes and inactive copies, for its description. */
export function reportCopies(copies: Pick<VolumeCopies, 'active' | 'inactive'>): VolumeCopy[] {
  const all = [
    ...[...copies.active()]
      .filter((r) => !r.anonymous)
      .map((r) => reportOf(r, CopyState.COPY_ACTIVE, r.cluster?.copyId ?? '')),
    ...[...copies.inactive()].map(({ id, state, record }) => reportOf(record, STATES[state], id)),
  ]
  const rank = (copy: VolumeCopy): number => (copy.id === '' ? 1 : copy.state === CopyState.COPY_RETIRED ? 2 : 0)
  const key = (copy: VolumeCopy): string => `${rank(copy)} ${copy.name} ${copy.id}`
  return all.sort((a, b) => (key(a) < key(b) ? -1 : 1)).slice(0, REPORTED_VOLUMES_MAX)
}

function reportOf(
  { name, driver, options, labels, cluster, members, isOrphaned = false }: VolumeRecord,
  state: CopyState,
  id: string,
): VolumeCopy {
  let chars = 0
  const own = Object.entries(labels ?? {}).filter(([key, value]) => {
    if (!key.startsWith('shoal.')) return false
    chars += key.length + value.length
    return chars <= LABEL_CHARS_MAX
  })
  return VolumeCopy.create({
    ...{ name, state, id, volumeId: cluster?.volumeId ?? '', generation: cluster?.generation ?? 0 },
    isExternal: driver !== 'local' || Object.keys(options ?? {}).length > 0,
    labels: Object.fromEntries(own),
    members: Object.keys(members ?? {}).sort(),
    isOrphaned,
    driverKind: volumeDriverKind(driver, options ?? {}),
    stack: labels?.[STACK_LABEL]?.slice(0, LABEL_CHARS_MAX) ?? '',
  })
}
