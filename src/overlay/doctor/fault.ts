import type { NetworkFault } from '../contract.js'

/** The remedy for problems that the node can repair itself. */
export const REPAIR = 'shoal network doctor --repair fixes it'

export const fault = (
  f: Pick<NetworkFault, 'kind' | 'cause' | 'remedy'> & Partial<Pick<NetworkFault, 'network' | 'peer'>>,
): NetworkFault => ({ network: '', peer: '', ...f })

/** "a, b and 3 more". */
export function some(names: readonly string[]): string {
  const shown = names.slice(0, 2)
  const more = names.length - shown.length
  return more > 0 ? `${shown.join(', ')} and ${more} more` : shown.join(' and ')
}
