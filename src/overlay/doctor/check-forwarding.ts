import type { NetworkEndpoint } from '#proto'
import type { NetworkProblem } from '../contract.js'
import { hasErrno } from '../native.js'
import type { ForwardingPlan } from '../swarm/forwarding-plan.js'
import type { ExpectedNetwork } from './expected-state.js'
import { problem, REPAIR_HINT, summarizeNames } from './problem.js'

/** Checks the kernel's forwarding entries for each remote endpoint. Reports at most one problem for each node. */
export async function checkForwarding(n: ExpectedNetwork): Promise<NetworkProblem[]> {
  let present: ForwardingPlan
  try {
    present = await n.present()
  } catch (e) {
    if (hasErrno(e, 'ENOENT', 'EINVAL')) return [] // checkDevices reports this
    throw e
  }
  return wrongEntries(n, present)
}

/** Compares the plan with what the kernel has; pure. */
export function wrongEntries(
  n: Pick<ExpectedNetwork, 'record' | 'state' | 'peers' | 'plan'>,
  present: ForwardingPlan,
): NetworkProblem[] {
  const isWrong = (endpoints: readonly NetworkEndpoint[]): boolean =>
    [...n.plan(endpoints)].some(([key, e]) => present.get(key)?.value !== e.value)
  const all = Object.values(n.state.endpoints)
  if (!isWrong(all)) return []
  const faults = n.peers.flatMap((peer) => {
    const lost = all.filter((e) => e.nodeId === peer.nodeId && isWrong([e]))
    if (lost.length === 0) return []
    const cause = `forwarding entries of ${summarizeNames(lost.map((e) => e.name || e.id))} are missing or incorrect`
    return [problem({ kind: 'forwarding', network: n.record.name, peer: peer.hostname, cause, remedy: REPAIR_HINT })]
  })
  return faults
}
