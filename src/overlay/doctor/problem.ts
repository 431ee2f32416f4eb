import { listOf } from '../../common/list-of.js'
import type { NetworkProblem } from '../contract.js'

/** The remedy for problems that the node can repair itself. */
export const REPAIR_HINT = 'shoal network doctor --repair fixes it'

export const problem = (
  f: Pick<NetworkProblem, 'kind' | 'cause' | 'remedy'> & Partial<Pick<NetworkProblem, 'network' | 'peer' | 'peerId'>>,
): NetworkProblem => ({ network: '', peer: '', ...f })

/** "a, b and 3 more". */
export const summarizeNames = (names: readonly string[]): string => listOf(names, 2, 2)
