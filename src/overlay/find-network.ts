import { invalid, notFound } from '../common/index.js'
import type { NetworkRecord } from './contract.js'

/**
 * Finds a network by its full id, its name, or the beginning of its id, in this order. `ambiguous` ends the sentence
 * "network NAME is ambiguous" if several have the name, or if several ids have this beginning.
 *
 * Managers have only one network of a name. If this host knows several of the cluster's, all but the newest were removed
 * and wait for their last containers here. They are found only by id.
 *
 * @throws notFound `noSuchNetwork`, invalid `ambiguousNetwork`
 */
export function findNetwork(
  all: readonly NetworkRecord[],
  reference: string,
  ambiguous: { readonly name: (count: number) => string; readonly id: (count: number) => string },
): NetworkRecord {
  const exact = all.find((n) => n.id === reference)
  if (exact) return exact
  const only = (found: readonly NetworkRecord[], why: (count: number) => string): NetworkRecord | undefined => {
    if (found.length > 1) throw invalid('ambiguousNetwork', `network ${reference} is ambiguous${why(found.length)}`)
    return found[0]
  }
  const named = all
    .filter((n) => n.name === reference)
    .filter((n, _, same) => n.scope === 'local' || !same.some((o) => o.scope === 'swarm' && o.createdMs > n.createdMs))
  const byPrefix = reference === '' ? [] : all.filter((n) => n.id.startsWith(reference))
  const network = only(named, ambiguous.name) ?? only(byPrefix, ambiguous.id)
  if (!network) throw notFound('noSuchNetwork', `network ${reference} not found`, { network: reference })
  return network
}
