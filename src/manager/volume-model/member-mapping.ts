// Pairs the members of two groups, for `volume restore --into` and `--as`. Pure.
import { conflict } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { isGroupName } from '../../common/rules/volume-group.js'

/** A group as a backup, a restore point or the store has it. */
export interface GroupMembers {
  readonly name: string
  readonly stack: string
  readonly members: readonly string[]
}

export interface MemberMapping {
  readonly pairs: readonly { readonly from: string; readonly to: string }[]
  /** One for each member without a counterpart. */
  readonly warnings: readonly string[]
}

const withoutStack = (name: string, stack: string): string =>
  name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name

/** Pairs the members that have the same name within their stacks. @throws conflict `noMembers` */
export function mapMembers(source: GroupMembers, destination: GroupMembers): MemberMapping {
  const sources = new Map(source.members.map((name) => [withoutStack(name, source.stack), name]))
  const pairs = destination.members.flatMap((to) => {
    const from = source.members.includes(to) ? to : sources.get(withoutStack(to, destination.stack))
    return from ? { from, to } : []
  })
  if (pairs.length === 0)
    throw conflict(
      'noMembers',
      `no member of ${destination.name} (${listOf(destination.members)}) matches ${listOf(source.members)}: restore each with \`shoal volume restore --into VOLUME MEMBER\``,
    )
  const kept = destination.members.filter((name) => !pairs.some(({ to }) => to === name))
  const omitted = source.members.filter((name) => !pairs.some(({ from }) => from === name))
  const warnings = [
    ...kept.map((name) => `volume ${name} keeps its present data, since ${source.name} had no such member then`),
    ...omitted.map((name) => `volume ${name} is not restored, since ${destination.name} has no such member now`),
  ]
  return { pairs, warnings }
}

/** Returns the group that another stack would have under `name`, as `staging_data.group` for `shop_data.group`; or null. */
export function groupInOtherStack(source: GroupMembers, name: string): GroupMembers | null {
  const suffix = `_${withoutStack(source.name, source.stack)}`
  if (!isGroupName(name) || !name.endsWith(suffix)) return null
  const stack = name.slice(0, -suffix.length)
  return { name, stack, members: source.members.map((member) => `${stack}_${withoutStack(member, source.stack)}`) }
}

/** The error for `--into` between a group and a volume. */
export const kindMismatch = (source: string, destination: string): Error =>
  conflict(
    'groupMismatch',
    `cannot restore ${source} into ${destination}, since only one of them is a group: name a member, or two groups`,
  )
