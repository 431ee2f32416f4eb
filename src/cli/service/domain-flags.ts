import { DOMAIN_LABEL, DOMAIN_LABELS, labelEntries } from '../../common/rules/domain-labels.js'
import type { Labels } from '../../common/rules/labels.js'
import { Exit } from '../command.js'

/** An entry's name and path, by which `--domain-add` replaces it and `--domain-rm` finds it. */
const routeOf = (entry: string): string =>
  entry.replace(/\/?(:\d+)?$/, '').replace(/^[^/]*/, (name) => name.toLowerCase())

/** The labels after `--domain`, `--domain-add` and `--domain-rm`. @throws Exit for a domain that is not there */
export function withDomains(labels: Labels, added: readonly string[], removed: readonly string[]): Labels {
  const old = labelEntries(labels[DOMAIN_LABEL] ?? '')
  const missing = removed.find((r) => !old.some((entry) => routeOf(entry) === routeOf(r)))
  if (missing !== undefined)
    throw new Exit(1, `the service has no domain ${missing}: it has ${old.join(', ') || 'none'}`)
  if (added.some((a) => labelEntries(a).length === 0)) throw new Exit(1, 'a domain is empty: give NAME[/PATH][:PORT]')
  const fresh = added.flatMap(labelEntries)
  // An entry keeps its place, since redirects go to the first one.
  const kept = old
    .filter((entry) => !removed.some((r) => routeOf(r) === routeOf(entry)))
    .map((entry) => fresh.find((f) => routeOf(f) === routeOf(entry)) ?? entry)
  const entries = [...new Set([...kept, ...fresh])]
  if (entries.length > 0) return { ...labels, [DOMAIN_LABEL]: entries.join(',') }
  return Object.fromEntries(Object.entries(labels).filter(([key]) => !DOMAIN_LABELS.includes(key)))
}
