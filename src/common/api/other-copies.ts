// The copies of a volume that its tasks do not use, as the command and the dashboard list them. Pure.
import type { ClusterVolumeJson } from './cluster-volume.js'

/** Names the nodes that have other copies than the home's, as in "retired copy on w1". */
export function otherCopies({ Home, Copies, FormerCopies, LastFailover }: ClusterVolumeJson): string[] {
  const on = (what: string, copies: ClusterVolumeJson['Copies']): string[] =>
    copies.length === 0 ? [] : [`${what} ${[...new Set(copies.map((c) => c.Hostname))].sort().join(', ')}`]
  const others = Copies.filter((c) => c.State === 'active' && c.NodeID !== Home?.NodeID)
  // A home that is down has not retired its copy yet. An older manager reports no `FormerCopies`.
  const former = others.filter((c) =>
    FormerCopies
      ? FormerCopies.some((f) => f.NodeID === c.NodeID && f.Reason === 'failover' && !f.Retired)
      : c.Hostname === LastFailover?.From && c.Generation > 0,
  )
  return [
    ...on(
      Home ? 'same name on' : 'on',
      others.filter((c) => !former.includes(c)),
    ),
    ...on('former home', former),
    ...on(
      'retired copy on',
      Copies.filter((c) => c.State === 'retired'),
    ),
  ]
}
