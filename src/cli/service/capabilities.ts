import { shortCapability } from '../../common/rules/capabilities.js'

export interface Capabilities {
  readonly CapabilityAdd?: readonly string[] | null
  readonly CapabilityDrop?: readonly string[] | null
}

const has = (list: readonly string[], name: string): boolean =>
  list.some((other) => shortCapability(other) === shortCapability(name))
const without = (list: readonly string[], others: readonly string[]): string[] =>
  list.filter((name) => !has(others, name))

/**
 * Applies --cap-add and --cap-drop to a service. RESET empties a list, and adding wins over dropping. A capability
 * moves to the other list at once, so that the same flags have the same result the second time.
 */
export function updateCapabilities(old: Capabilities, add: readonly string[], drop: readonly string[]): Capabilities {
  const merge = (before: readonly string[], given: readonly string[], opposite: readonly string[]): string[] => {
    const kept = has(given, 'RESET') ? [] : without(before, opposite)
    return [...kept, ...without(given, [...kept, 'RESET'])]
  }
  // Beside ALL, other added names mean nothing.
  const dropped = without(drop, has(add, 'ALL') ? ['ALL'] : without(add, ['RESET']))
  return {
    CapabilityAdd: merge(old.CapabilityAdd ?? [], add, dropped),
    CapabilityDrop: merge(old.CapabilityDrop ?? [], dropped, add),
  }
}
