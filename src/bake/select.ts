// Finds the targets that a call asks for, with their overrides and with all that they inherit.

import { Exit } from '../common/exit.js'
import { matchesPattern } from '../common/path-patterns.js'
import type { Definition } from './definition.js'
import { checked, FIELDS, type FieldName, fieldValue, isField, merged, type Target } from './target.js'

/** The targets of one call. */
export interface Selection {
  /** Everything that is built, including targets that only others need. */
  readonly targets: ReadonlyMap<string, Target>
  /** The names of the targets that were asked for. */
  readonly wanted: readonly string[]
}

/** The prefix of a build context that is the result of another target. */
export const LINK = 'target:'

/** One `--set PATTERN.KEY[.NAME][+]=VALUE`. */
interface Override {
  readonly targets: readonly string[]
  readonly key: string
  readonly name: string
  readonly value: string
  readonly adds: boolean
}

const SHORT: Readonly<Record<string, FieldName>> = { platform: 'platforms', secrets: 'secret' }

function readOverride(text: string, { targets }: Definition): Override {
  const [, pattern = '', key = '', name = '', plus, value] =
    /^([^.=]+)\.([^.=+]+)(?:\.([^=]*?))?(\+)?(?:=([\s\S]*))?$/.exec(text) ?? []
  if (key === '') throw new Exit(1, `invalid override "${text}": use TARGET.KEY=VALUE`)
  const matched = [...targets.keys()].filter((t) => t === pattern || matchesPattern(pattern, t))
  if (matched.length === 0) throw new Exit(1, `could not find any target matching '${pattern}'`)
  const given = value ?? (key === 'args' ? process.env[name] : undefined)
  if (value === undefined && key !== 'args') throw new Exit(1, `invalid override "${text}": use TARGET.KEY=VALUE`)
  return { targets: given === undefined ? [] : matched, key, name, value: given ?? '', adds: plus === '+' }
}

function overridden(target: Target, overrides: readonly Override[]): Target {
  const out: Record<string, unknown> = { ...target }
  const begun = new Set<string>()
  for (const { key, name, value, adds } of overrides) {
    const field = SHORT[key] ?? key
    const what = `--set ${key}${name ? `.${name}` : ''}=${value}`
    if (!isField(field) || field === 'inherits') throw new Exit(1, `unknown key: ${key}`)
    const { kind } = FIELDS[field]
    const old = out[field]
    if (kind === 'map') {
      if (!name) throw new Exit(1, `${what}: a key is required: ${key}.NAME=VALUE`)
      out[field] = { ...(old as object | undefined), [name]: value }
    } else if (field === 'secret' && name) out[field] = secretFrom(old as string[] | undefined, name, value)
    else if (kind === 'text' || kind === 'flag') out[field] = checked(what, () => fieldValue(field, value))
    else {
      // The first override replaces the file's value. Further ones are added to it.
      const keeps = adds || begun.has(field) || ['annotations', 'attest', 'entitlements'].includes(field)
      begun.add(field)
      out[field] = [...(keeps ? ((old as string[] | undefined) ?? []) : []), ...(value === '' ? [] : [value])]
    }
  }
  return out as Target
}

/** Replaces the source of a secret that the target has. */
function secretFrom(all: readonly string[] = [], id: string, source: string): string[] {
  const isMeant = (text: string): boolean => text.split(',').includes(`id=${id}`)
  if (!all.some(isMeant)) throw new Exit(1, `secret "${id}" must be declared before it can be overridden`)
  return all.map((text) => (isMeant(text) ? `id=${id},${source}` : text))
}

/** Selects targets. @param names targets, groups, and patterns for both */
export function select(d: Definition, names: readonly string[], sets: readonly string[]): Selection {
  const overrides = sets.map((text) => readOverride(text, d))
  const resolved = new Map<string, Target>()
  const resolve = (name: string, chain: readonly string[]): Target => {
    const known = resolved.get(name)
    if (known) return known
    const own = d.targets.get(name)
    if (!own)
      throw new Exit(
        1,
        `failed to find target ${name}${chain.length > 0 ? `, which ${chain.at(-1)} inherits from` : ''}`,
      )
    if (chain.includes(name)) throw new Exit(1, `target inheritance cycle: ${[...chain, name].join(' -> ')}`)
    const above = (own.inherits ?? []).map((parent) => resolve(parent, [...chain, name]))
    const all = [...above, own].reduce(merged, {})
    const target = overridden(
      all,
      overrides.filter((o) => o.targets.includes(name)),
    )
    resolved.set(name, target)
    return target
  }
  const wanted = [...new Set(names.flatMap((name) => matching(d, name)).flatMap((name) => members(d, name, [])))]
  const targets = new Map<string, Target>()
  const take = (name: string, chain: readonly string[]): void => {
    if (chain.includes(name)) throw new Exit(1, `target dependency cycle: ${[...chain, name].join(' -> ')}`)
    const { inherits: _, ...target } = resolve(name, [])
    targets.set(name, { ...target, context: target.context || '.', dockerfile: target.dockerfile || 'Dockerfile' })
    for (const context of Object.values(target.contexts ?? {}))
      if (context.startsWith(LINK)) take(context.slice(LINK.length), [...chain, name])
  }
  for (const name of wanted) take(name, [])
  return { targets, wanted }
}

function matching({ targets, groups }: Definition, pattern: string): string[] {
  if (!/[*?[\]]/.test(pattern)) return [pattern]
  const names = [...new Set([...groups.keys(), ...targets.keys()])].filter((name) => matchesPattern(pattern, name))
  if (names.length === 0) throw new Exit(1, `could not find any target matching "${pattern}"`)
  return names
}

/** The targets of a group or pattern. A group takes precedence over a target of the same name. */
function members(d: Definition, name: string, chain: readonly string[]): string[] {
  const group = d.groups.get(name)
  if (!group || chain.includes(name)) return [name]
  return group.targets.flatMap((t) => members(d, t, [...chain, name]))
}
