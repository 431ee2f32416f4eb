// The stacks that exist, and the names that are reserved for each.
import { isStackPattern } from '../../common/index.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Returns the stacks that have an object or a grant. */
export function listStacks(view: ReadView): string[] {
  const kinds = ['service', 'network', 'secret', 'config'] as const
  const stacks = new Set([
    ...kinds.flatMap((kind) => view.list(kind).map((object) => stackOf(object.spec))),
    ...view.list('stackAllowlist').map((grants) => grants.id),
  ])
  return [...stacks].filter((stack) => stack !== '' && !isStackPattern(stack))
}

/**
 * Returns the stack other than `stack` that a new name is reserved for, or null. The longest prefix decides: `shop_eu_db`
 * is reserved for `shop_eu` if that exists, and not for `shop`. `isPartial`: any text may follow the name.
 */
export function reservingStack(
  stacks: readonly string[],
  { stack, name, isPartial = false }: { readonly stack: string; readonly name: string; readonly isPartial?: boolean },
): string | null {
  const lower = name.toLowerCase()
  const ownLength = lower.startsWith(`${stack.toLowerCase()}_`) ? stack.length : 0
  const matches = (prefix: string): boolean => lower.startsWith(prefix) || (isPartial && prefix.startsWith(lower))
  return (
    stacks.find((other) => other !== stack && other.length > ownLength && matches(`${other.toLowerCase()}_`)) ?? null
  )
}

/** Returns a warning for each existing stack whose objects can have the same names as those of `stack`. */
export function collisionWarnings(view: ReadView, stack: string): string[] {
  const extendsName = (longer: string, shorter: string): boolean =>
    longer.toLowerCase().startsWith(`${shorter.toLowerCase()}_`)
  return listStacks(view)
    .filter((other) => !isStackPattern(stack) && (extendsName(other, stack) || extendsName(stack, other)))
    .map((other) => {
      const longer = other.length > stack.length ? other : stack
      return `the names of stacks ${stack} and ${other} overlap: each keeps what it has, and new names that begin with ${longer}_ belong to ${longer}`
    })
}
