import { CHANGE_DATA_PATH_ADDRESS, isDataPathAddress } from '../../common/rules/data-path.js'
import type { NetworkProblem } from '../contract.js'
import type { NetworkMembership } from '../swarm/membership.js'
import { problem } from './problem.js'

/** Checks that this node's data path address is usable, and has the family of the other nodes' addresses. Pure. */
export function checkAddresses({
  self,
  otherFamily,
}: Pick<NetworkMembership, 'self' | 'otherFamily'>): NetworkProblem[] {
  if (!self) return []
  if (!isDataPathAddress(self.dataPathAddress))
    return [
      problem({
        kind: 'dataPath',
        cause: `its data path address ${self.dataPathAddress} cannot carry overlay traffic between hosts`,
        remedy: `run there: ${CHANGE_DATA_PATH_ADDRESS}`,
      }),
    ]
  return otherFamily.map((peer) =>
    problem({
      kind: 'unreachable',
      peer: peer.hostname,
      peerId: peer.nodeId,
      cause: `the data path addresses ${[self.dataPathAddress, peer.dataPathAddress].sort().join(' and ')} are of different families`,
      remedy: `use IPv4 on all nodes, or IPv6 on all: ${CHANGE_DATA_PATH_ADDRESS}`,
    }),
  )
}
