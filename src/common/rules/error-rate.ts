// The label with the share of failed requests above which an update is rolled back (docs/reference/release-errors.md).
import { badLabel, quoted } from './domain-route.js'

export const MAX_ERROR_RATE_LABEL = 'shoal.domain.max-error-rate'

/** Returns the limit in a value of the label, from 0 to 1; null if it has no valid one. */
export function parseErrorRate(value = ''): number | null {
  const percent = Number(/^(\d*\.?\d+) ?%$/.exec(value.trim().slice(0, 32))?.[1])
  return percent > 0 && percent < 100 ? percent / 100 : null
}

/** Checks a value other than "none". @throws invalid `badLabel` */
export function checkErrorRate(value: string): void {
  if (parseErrorRate(value) === null)
    throw badLabel(
      MAX_ERROR_RATE_LABEL,
      `${quoted(value)} is not a percentage above 0% and below 100%: give one such as 5%, or none`,
    )
}
