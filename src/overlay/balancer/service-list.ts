import type { BalancedService } from './container-table.js'

/**
 * The services of one network that have virtual addresses. After a change there is a successor, which takes over the
 * map. Whoever knows an earlier list learns by `next` what has changed since.
 */
export interface ServiceList {
  readonly services: ReadonlyMap<string, BalancedService>
  readonly next: Step | null
  /** How many steps there were since the first list. */
  readonly age: number
}

/** After this many steps a new series begins, since somebody may still hold the first list of this one. */
const MAX_STEPS = 1000

/** What changed from one list to the next. */
export interface Step {
  readonly to: ServiceList
  readonly gone: readonly BalancedService[]
  readonly now: readonly BalancedService[]
}

/** The first list of a series. */
export const serviceList = (services: readonly BalancedService[]): ServiceList => ({
  services: new Map(services.map((s) => [s.virtualIp, s])),
  next: null,
  age: 0,
})

/**
 * The list after a change. `addresses`: virtual addresses whose services may have changed; `now`: what they are.
 * Returns the list itself if nothing has changed, and null if a new one has to be made.
 */
export function changedList(
  list: ServiceList,
  addresses: readonly string[],
  now: readonly BalancedService[],
): ServiceList | null {
  const gone = addresses.flatMap((a) => list.services.get(a) ?? [])
  if (JSON.stringify(gone) === JSON.stringify(now)) return list
  if (list.age >= MAX_STEPS) return null
  const services = list.services as Map<string, BalancedService>
  for (const s of gone) services.delete(s.virtualIp)
  for (const s of now) services.set(s.virtualIp, s)
  const to: ServiceList = { services, next: null, age: list.age + 1 }
  ;(list as { next: Step | null }).next = { to, gone, now }
  return to
}

/** The steps from one list to a later one; null if it is not one of its successors. */
export function stepsBetween(from: ServiceList, to: ServiceList): Step[] | null {
  const steps: Step[] = []
  for (let at = from; at !== to; at = at.next.to) {
    if (!at.next) return null
    steps.push(at.next)
  }
  return steps
}

/**
 * The same for the lists of several networks, each with its earlier one at the same place. Also null if an address is in
 * two of them.
 */
export function stepsTo(from: readonly ServiceList[], to: readonly ServiceList[]): Step[] | null {
  const steps: Step[] = []
  for (const [i, list] of to.entries()) {
    const found = stepsBetween(from[i]!, list)
    if (!found) return null
    steps.push(...found)
    // If two networks have the same subnet, an address that disappears in one may exist in the other.
    const isElsewhere = (ip: string): boolean => to.some((other) => other !== list && other.services.has(ip))
    if (found.some((s) => [...s.gone, ...s.now].some((v) => isElsewhere(v.virtualIp)))) return null
  }
  return steps
}
