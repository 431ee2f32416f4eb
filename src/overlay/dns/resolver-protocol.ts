import type { ChangeScope } from '../change-scope.js'
import type { NameTable } from './name-table.js'

/** What the resolver has to know to answer one container. */
export interface SandboxDnsConfig {
  /** The container's networks, in the order in which they are asked. */
  readonly memberships: readonly {
    readonly network: string
    /** Names that only this container has for others, from its name to theirs. */
    readonly aliases: Readonly<Record<string, string>>
  }[]
  /** The container's stack, whose names are tried first. */
  readonly stack?: string | undefined
  /** The upstream servers; null if queries must not be forwarded. `home`: asked from the container's namespace. */
  readonly servers: null | 'host' | readonly { readonly address: string; readonly home: boolean }[]
}

/** The lines of a table that the resolver has, by what they are about. */
export type SentTable = ReadonlyMap<string, string>

/** Tabs separate fields, and newlines end lines. A name that contains either cannot be asked for anyway. */
const isPlain = (text: string): boolean => text !== '' && !/[\t\n]/.test(text)

/** The lines that bring the resolver's table of a network up to date. `sent`: what it has; null for nothing. Pure. */
export function tableLines(
  id: string,
  t: NameTable,
  sent: SentTable | null,
): { readonly text: string[]; readonly table: Map<string, string> } {
  const table = new Map<string, string>()
  for (const [name, addresses] of t.addresses)
    if (isPlain(name)) table.set(`name\t${name}`, [`name\t${name}`, ...addresses].join('\t'))
  for (const [address, name] of t.names)
    if (isPlain(name)) table.set(`pointer\t${address}`, `pointer\t${address}\t${name}`)
  const text = [`network\t${id}\t${t.network}`]
  for (const key of sent?.keys() ?? []) if (!table.has(key)) text.push(`no-${key}`)
  for (const [key, line] of table) if (sent?.get(key) !== line) text.push(line)
  return { text, table }
}

/** The same for the part of the table with these names and addresses. It also updates `sent`. */
export function partialTableLines(id: string, t: NameTable, sent: Map<string, string>, only: ChangeScope): string[] {
  const { table } = tableLines(id, t, null)
  const text: string[] = []
  for (const key of [...[...only.names].map((n) => `name\t${n}`), ...[...only.addresses].map((a) => `pointer\t${a}`)]) {
    const line = table.get(key)
    if (line === sent.get(key)) continue
    text.push(line ?? `no-${key}`)
    if (line === undefined) sent.delete(key)
    else sent.set(key, line)
  }
  return text.length === 0 ? [] : [`network\t${id}\t${t.network}`, ...text]
}

/** The line about a container, without its sockets. Pure. */
export function sandboxLines(id: string, b: SandboxDnsConfig): string {
  const out = [`box\t${id}`]
  if (b.servers === 'host') out.push('outside\thost')
  else if (b.servers !== null)
    out.push('outside\town', ...b.servers.map((s) => `${s.home ? 'home' : 'server'}\t${s.address}`))
  for (const m of b.memberships) {
    out.push(`on\t${m.network}`)
    for (const [own, theirs] of Object.entries(m.aliases))
      if (isPlain(own) && isPlain(theirs)) out.push(`alias\t${own}\t${theirs}`)
  }
  if (b.stack && isPlain(b.stack)) out.push(`stack-of\t${id}\t${b.stack.toLowerCase()}`)
  return out.join('\n')
}
