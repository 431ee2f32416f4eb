import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { hasErrno } from '../native.js'
import { subnetRoutes } from '../swarm/subnet-routes.js'
import type { ExpectedNetwork } from './expected-state.js'
import { problem, REPAIR_HINT, summarizeNames } from './problem.js'

/** Checks that each container has its routes to the network's other subnets. */
export async function checkSubnetRoutes(
  { native }: Pick<OverlayContext, 'native'>,
  n: ExpectedNetwork,
): Promise<NetworkProblem[]> {
  const problems: NetworkProblem[] = []
  for (const { attachment, netns } of n.containers) {
    const wanted = subnetRoutes(n.state.network, attachment.record)
    if (wanted.length === 0) continue
    const present = await native.netRoutes(netns).catch((e: unknown) => {
      if (hasErrno(e, 'ENOENT', 'EINVAL')) return null // the container has exited
      throw e
    })
    if (!present) continue
    const missing = wanted.filter(
      ({ to, via = '', dev }) => !present.some((r) => r.to === to && r.via === via && r.dev === dev),
    )
    if (missing.length === 0) continue
    const cause = `container ${attachment.record.name} has no route to ${summarizeNames(missing.map((r) => r.to))}`
    problems.push(problem({ kind: 'device', network: n.record.name, cause, remedy: REPAIR_HINT }))
  }
  return problems
}
