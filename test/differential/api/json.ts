// JSON as lines of PATH=VALUE, which can be compared and left out one by one.

type Json = Record<string, unknown>

/** Later lines replace earlier ones. */
export function fromLines(lines: readonly string[]): Json {
  const root: Json = {}
  for (const line of lines) {
    const at = line.indexOf('=')
    const path = line.slice(0, at).split('.')
    let parent = root
    for (const name of path.slice(0, -1)) {
      parent[name] ??= {}
      parent = parent[name] as Json
    }
    parent[path.at(-1)!] = JSON.parse(line.slice(at + 1))
  }
  return root
}

/** Null, an empty object, an empty array and a missing field all give different lines. */
export function toLines(value: unknown, path = ''): string[] {
  const entries = typeof value === 'object' && value !== null ? Object.entries(value) : []
  if (entries.length === 0) return [`${path}=${JSON.stringify(value)}`]
  return entries.flatMap(([name, field]) => toLines(field, path ? `${path}.${name}` : name))
}
