import { invalid, type ShoalError } from '../errors.js'

/** The service label that turns autoscaling on: `min=2,max=20,cpu=60`. */
export const AUTOSCALE_LABEL = 'shoal.autoscale'

/**
 * The API adds this label to the spec of an autoscaled service, with the replica count that it shows. It is not stored.
 * A client that edits the spec sends it back, which tells a changed count from an unchanged one; `stack deploy` does not.
 */
export const SHOWN_REPLICAS_LABEL = 'shoal.autoscale.replicas'

/** The highest target, in percent of the reservation. A task may use more than it has reserved. */
const CPU_PERCENT_MAX = 10_000

/** The value of the label `shoal.autoscale`. */
export interface AutoscalePolicy {
  readonly min: number
  readonly max: number
  /** The target for the tasks' average CPU usage, in percent of their CPU reservation. */
  readonly cpuPercent: number
}

/** Parses `min=2,max=20,cpu=60`, also with spaces for commas. `min` defaults to 1. @throws invalid `badAutoscale` */
export function parseAutoscale(text: string): AutoscalePolicy {
  const bad = (why: string): ShoalError =>
    invalid('badAutoscale', `invalid ${AUTOSCALE_LABEL} ${JSON.stringify(text.slice(0, 100))}: ${why}`)
  const values = new Map<string, number>()
  for (const field of text.trim().split(/\s*,\s*|\s+/, 4)) {
    const [, key, value] = /^(min|max|cpu)=(.*)$/s.exec(field) ?? []
    if (key === undefined || value === undefined) throw bad('use the form min=2,max=20,cpu=60')
    if (values.has(key)) throw bad(`${key} is given twice`)
    const digits = key === 'cpu' ? value.replace(/%$/, '') : value
    if (!/^\d{1,15}$/.test(digits) || Number(digits) < 1) throw bad(`${key} must be a whole number of at least 1`)
    values.set(key, Number(digits))
  }
  const [min, max, cpuPercent] = [values.get('min') ?? 1, values.get('max'), values.get('cpu')]
  if (max === undefined) throw bad('max is required, as in min=2,max=20,cpu=60')
  if (cpuPercent === undefined) throw bad('cpu is required, as in min=2,max=20,cpu=60')
  if (min > max) throw bad(`min (${min}) is above max (${max}): lower min or raise max`)
  if (cpuPercent > CPU_PERCENT_MAX) throw bad(`cpu is a percentage of the CPU reservation, at most ${CPU_PERCENT_MAX}`)
  return { min, max, cpuPercent }
}
