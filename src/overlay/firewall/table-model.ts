/**
 * An nftables table as plain data. Everything that changes often is an element of a set or map. This way two states of
 * a table can be compared, and the difference is a few commands for elements. Pure.
 */
export interface TableModel {
  readonly family: 'inet' | 'ip' | 'ip6' | 'bridge'
  readonly name: string
  readonly sets: Readonly<Record<string, SetModel>>
  /** The statements of each chain. For a base chain, the first one is its "type ... hook ..." line. */
  readonly chains: Readonly<Record<string, readonly string[]>>
  /**
   * The chains that must be restored first if somebody removed the table. They may use sets, but no chains except each
   * other.
   */
  readonly guards?: readonly string[]
}

/** A set or map of a table. */
export interface SetModel {
  readonly kind: 'set' | 'map'
  /** The set's type and flags, such as "type ipv4_addr; flags interval;". */
  readonly spec: string
  /** The values by their keys. In a set every value is "". */
  readonly elements: ReadonlyMap<string, string>
}

/** Returns a set with these elements. */
export const setOf = (spec: string, keys: Iterable<string>): SetModel => ({
  kind: 'set',
  spec,
  elements: new Map([...keys].map((k) => [k, ''])),
})

/** Returns a map with these keys and values. */
export const mapOf = (spec: string, pairs: Iterable<readonly [string, string]>): SetModel => ({
  kind: 'map',
  spec,
  elements: new Map(pairs),
})

/** The definitions of a table's sets, by their names. */
export type SetSpecs = Readonly<Record<string, Pick<SetModel, 'spec'>>>

/** The most elements in one command. Longer lists are split. */
export const ELEMENTS_PER_COMMAND = 500

export const element = ([key, value]: readonly [string, string]): string => (value === '' ? key : `${key} : ${value}`)

/** The commands that replace the whole table in one transaction, one for each object. `tableBatch` compiles these into netlink messages. */
export function renderReplace(m: TableModel): string {
  return deleteTable(m) + addObjects(m, Object.entries(m.sets), Object.entries(m.chains), false)
}

/** The commands that add the table with these sets and chains. `mayExist`: the chains may have rules, which are removed. */
function addObjects(
  m: TableModel,
  sets: readonly (readonly [string, SetModel])[],
  chains: readonly (readonly [string, readonly string[]])[],
  mayExist: boolean,
): string {
  const table = `${m.family} ${m.name}`
  const out = [`add table ${table}`]
  for (const [name, s] of sets) out.push(`add ${s.kind} ${table} ${name} { ${s.spec} }`)
  for (const [name, lines] of chains) {
    out.push(`add chain ${table} ${name}${isBase(lines) ? ` { ${lines[0]} }` : ''}`)
    if (mayExist) out.push(`flush chain ${table} ${name}`)
  }
  for (const [name, lines] of chains)
    out.push(...lines.slice(isBase(lines) ? 1 : 0).map((l) => `add rule ${table} ${name} ${l}`))
  for (const [name, s] of sets) out.push(...elementLines('add', table, name, [...s.elements].map(element)))
  return `${out.join('\n')}\n`
}

/** The commands that restore the guards and leave the rest of the table as it is; "" if the table has no guards. */
export function renderGuards(m: TableModel): string {
  const names = m.guards ?? []
  if (names.length === 0 || !names.every((n) => m.chains[n])) return ''
  const chains = names.map((n) => [n, m.chains[n]!] as const)
  const text = chains.flatMap(([, lines]) => lines).join('\n')
  const sets = Object.entries(m.sets).filter(([name]) => new RegExp(`@${name}\\b`).test(text))
  return addObjects(m, sets, chains, true)
}

/** The commands that remove the table. They also succeed if it does not exist. */
export const deleteTable = (m: Pick<TableModel, 'family' | 'name'>): string =>
  `add table ${m.family} ${m.name}\ndelete table ${m.family} ${m.name}\n`

const elementLines = (verb: 'add' | 'delete', table: string, set: string, items: readonly string[]): string[] =>
  Array.from({ length: Math.ceil(items.length / ELEMENTS_PER_COMMAND) }, (_, i) => {
    const some = items.slice(i * ELEMENTS_PER_COMMAND, (i + 1) * ELEMENTS_PER_COMMAND)
    return `${verb} element ${table} ${set} { ${some.join(', ')} }`
  })

/** Whether these are the statements of a base chain. */
export const isBase = (lines: readonly string[]): boolean => lines[0]?.startsWith('type ') ?? false

/**
 * The commands that change `from` into `to`; "" if they are the same, null if the table must be replaced as a whole.
 */
export function renderDifference(from: TableModel, to: TableModel): string | null {
  if (from.family !== to.family || from.name !== to.name) return null
  const table = `${to.family} ${to.name}`
  const names = Object.keys(to.sets)
  if (names.length !== Object.keys(from.sets).length) return null
  for (const n of names) if (from.sets[n]?.spec !== to.sets[n]?.spec) return null

  const before: string[] = []
  const after: string[] = []
  for (const [name, lines] of Object.entries(to.chains)) {
    const old = from.chains[name]
    if (old && old.join('\n') === lines.join('\n')) continue
    if (old || isBase(lines)) return null
    before.push(`add chain ${table} ${name}`, ...lines.map((l) => `add rule ${table} ${name} ${l}`))
  }
  for (const [name, lines] of Object.entries(from.chains)) {
    if (to.chains[name]) continue
    if (isBase(lines)) return null
    after.push(`flush chain ${table} ${name}`, `delete chain ${table} ${name}`)
  }

  const out = [...before]
  for (const n of names) {
    const old = from.sets[n]!.elements
    const now = to.sets[n]!.elements
    const gone = [...old.keys()].filter((k) => now.get(k) !== old.get(k))
    out.push(...elementLines('delete', table, n, gone))
  }
  for (const n of names) {
    const old = from.sets[n]!.elements
    const added = [...to.sets[n]!.elements].filter(([k, v]) => old.get(k) !== v)
    out.push(...elementLines('add', table, n, added.map(element)))
  }
  out.push(...after)
  return out.length === 0 ? '' : `${out.join('\n')}\n`
}
