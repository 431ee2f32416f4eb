// Checks of the setting --deny-egress. An older node would ignore it, so a cluster cannot have both.
import type { AddressRanges, ClusterSpec } from '#proto'
import { conflict, invalid } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { parseAddressRange, RANGE_REMEDY } from '../../common/rules/address-ranges.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { requireManagers } from './nodes.js'
import type { ReadView } from './store-contract.js'

const FEATURE = 'deny-egress'
const RANGES_MAX = 256

/** Returns the setting in the form that is stored. @throws invalid `badSpec` */
export function parseDeniedEgress({ ranges }: AddressRanges): AddressRanges {
  if (ranges.length > RANGES_MAX)
    throw invalid(
      'badSpec',
      `--deny-egress has ${ranges.length} ranges, and can have ${RANGES_MAX}: use larger subnets`,
    )
  const parsed = ranges.map((text) => {
    const range = parseAddressRange(text)
    if (range === null) throw invalid('badSpec', `invalid --deny-egress "${printable(text, 100)}": ${RANGE_REMEDY}`)
    return range
  })
  return { ranges: [...new Set(parsed)] }
}

const storedRanges = (view: ReadView): readonly string[] => view.cluster()?.spec?.deniedEgress?.ranges ?? []

/** Checks that all nodes would enforce the ranges that an update adds. @throws conflict `managersTooOld`, `nodeTooOld` */
export function requireEgressSupport(view: ReadView, spec: ClusterSpec | null): void {
  if ((spec?.deniedEgress?.ranges ?? []).every((range) => storedRanges(view).includes(range))) return
  requireManagers(view, FEATURE, '--deny-egress')
  const old = view
    .list('node')
    .flatMap(({ description }) => (description && !description.features.includes(FEATURE) ? description.hostname : []))
  if (old.length > 0)
    throw conflict(
      'nodeTooOld',
      `--deny-egress needs ${versionNeededFor(FEATURE)} on all nodes: upgrade or remove ${old.join(', ')}`,
    )
}

/** Checks that a joining node with these features would enforce the setting. @throws conflict `nodeTooOld` */
export function requireEgressSupportToJoin(view: ReadView, features: readonly string[]): void {
  if (storedRanges(view).length === 0 || features.includes(FEATURE)) return
  throw conflict(
    'nodeTooOld',
    `this node runs a version of Shoal that would ignore the swarm's setting --deny-egress: upgrade it to ${versionNeededFor(FEATURE)} first`,
  )
}
