// Likelihood-ratio tests of error rates. Evidence is the natural logarithm of the ratio: chance alone gives one test the
// evidence E with a probability below exp(-E). Pure.
import type { ResponseCounts } from '#proto'

export type Counts = Pick<ResponseCounts, 'successes' | 'errors'>

/** The evidence for a change of the rate within a series. It is high, since every position is tested. */
const CHANGE_EVIDENCE = 12

export const totalOf = ({ successes, errors }: Counts): number => successes + errors

/** Returns the share of errors; 0 without responses. */
export const rateOf = (counts: Counts): number => counts.errors / Math.max(1, totalOf(counts))

export function sumOf(series: readonly ResponseCounts[]): ResponseCounts {
  const sum = { successes: 0, errors: 0, repeatedErrors: 0 }
  for (const counts of series) {
    sum.successes += counts.successes
    sum.errors += counts.errors
    sum.repeatedErrors += counts.repeatedErrors
  }
  return sum
}

export const without = (all: Counts, part: Counts): Counts => ({
  successes: all.successes - part.successes,
  errors: all.errors - part.errors,
})

const logLikelihood = ({ successes, errors }: Counts, rate: number): number =>
  (errors > 0 ? errors * Math.log(rate) : 0) + (successes > 0 ? successes * Math.log(1 - rate) : 0)

const evidenceAgainst = (counts: Counts, rate: number): number =>
  logLikelihood(counts, rateOf(counts)) - logLikelihood(counts, rate)

/** Returns the evidence that the true error rate is above `rate`. */
export const evidenceAbove = (counts: Counts, rate: number): number =>
  rateOf(counts) > rate ? evidenceAgainst(counts, rate) : 0

/** Returns the evidence that two true error rates differ (half the statistic of a G-test). */
export function evidenceOfDifference(a: Counts, b: Counts): number {
  const pooled = rateOf({ successes: a.successes + b.successes, errors: a.errors + b.errors })
  return evidenceAgainst(a, pooled) + evidenceAgainst(b, pooled)
}

/** Returns the end of a series, from the last significant change of its error rate on (binary segmentation). */
export function sinceLastChange<T extends ResponseCounts>(series: readonly T[]): readonly T[] {
  const all = sumOf(series)
  if (all.errors === 0) return series
  const before = { successes: 0, errors: 0 }
  let best = { index: 0, evidence: CHANGE_EVIDENCE }
  for (const [index, counts] of series.entries()) {
    const evidence = evidenceOfDifference(before, without(all, before))
    if (evidence > best.evidence) best = { index, evidence }
    before.successes += counts.successes
    before.errors += counts.errors
  }
  return best.index === 0 ? series : sinceLastChange(series.slice(best.index))
}
