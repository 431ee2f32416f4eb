import type { NetworkProblem } from '../contract.js'

/** The remedy for problems that the node can repair itself. */
export const REPAIR_HINT = 'shoal network doctor --repair fixes it'

export const problem = (
  f: Pick<NetworkProblem, 'kind' | 'cause' | 'remedy'> & Partial<Pick<NetworkProblem, 'network' | 'peer' | 'peerId'>>,
): NetworkProblem => ({ network: '', peer: '', ...f })

/** "a, b and 3 more". */
export function summarizeNames(names: readonly string[]): string {
  const shown = names.slice(0, 2)
  const more = names.length - shown.length
  return more > 0 ? `${shown.join(', ')} and ${more} more` : shown.join(' and ')
}
