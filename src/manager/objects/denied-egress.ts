// The setting --deny-egress.
import type { AddressRanges } from '#proto'
import { invalid } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { parseAddressRange, RANGE_REMEDY } from '../../common/rules/address-ranges.js'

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
