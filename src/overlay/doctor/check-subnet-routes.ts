import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { hasErrno } from '../native.js'
import { hasSubnetRoutes, subnetRoutes } from '../swarm/subnet-routes.js'
import type { ExpectedNetwork } from './expected-state.js'
import { problem, REPAIR_HINT, summarizeNames } from './problem.js'

/** Checks that each container has its routes to the network's other subnets. */
export async function checkSubnetRoutes(
  { native }: Pick<OverlayContext, 'native'>,
  n: ExpectedNetwork,
): Promise<NetworkProblem[]> {
  if (!hasSubnetRoutes(n.record, n.segments)) return []
  const problems: NetworkProblem[] = []
  for (const { attachment, netns } of n.containers) {
    const present = await native.netRoutes(netns).catch((e: unknown) => {
      if (hasErrno(e, 'ENOENT', 'EINVAL')) return null // the container has exited
      throw e
    })
    if (!present) continue
    const missing = subnetRoutes(n.segments, attachment.record).filter(
      ({ to, via, dev }) => !present.some((r) => r.to === to && r.via === via && r.dev === dev),
    )
    if (missing.length === 0) continue
    const cause = `container ${attachment.record.name} has no route to ${summarizeNames(missing.map((r) => r.to))}`
    problems.push(problem({ kind: 'device', network: n.record.name, cause, remedy: REPAIR_HINT }))
  }
  return problems
}
