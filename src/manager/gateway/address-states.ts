// Whether clients may still use a gateway's addresses. Reboots, drains and `gateway ls` read this. Pure.
import type { AddressJobStatus, Node, Timestamp, TrackedGateway } from '#proto'
import type { AddressState } from '../../common/api/gateway.js'
import { activeAddressJobs, clusterMs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { planAddressJob } from './address-plan.js'
import { publicAddresses } from './address-set.js'
import { isServing, selectedNodes } from './gateway-nodes.js'

/** If several jobs differ, a gateway has the first of their states. */
const PRECEDENCE: readonly AddressState[] = [
  'withdrawal failed',
  'publishing failed',
  'publishing',
  'published',
  'withdrawing',
  'expiring',
  'withdrawn',
]

/** Returns each gateway's state by node id; nothing without an address job. */
export function addressStates(view: ReadView, now: Timestamp): Map<string, AddressState> {
  const states = new Map<string, AddressState>()
  for (const service of activeAddressJobs(view)) {
    // The stored status may not reflect the last commit yet, such as a drain.
    const { addressJob } = planAddressJob(view, service, now)
    for (const gateway of addressJob.gateways) {
      const state = stateInJob(view, addressJob, gateway, clusterMs(now))
      const other = states.get(gateway.nodeId)
      if (!other || PRECEDENCE.indexOf(state) < PRECEDENCE.indexOf(other)) states.set(gateway.nodeId, state)
    }
  }
  return states
}

function stateInJob(view: ReadView, status: AddressJobStatus, gateway: TrackedGateway, nowMs: number): AddressState {
  if (gateway.isIncluded) {
    const addresses = publicAddresses(view.get('node', gateway.nodeId)!)
    if (addresses.every((address) => status.publishedAddresses.includes(address))) return 'published'
    return status.error === '' ? 'publishing' : 'publishing failed'
  }
  if (gateway.expiresMs === 0) return status.error === '' ? 'withdrawing' : 'withdrawal failed'
  return nowMs < gateway.expiresMs ? 'expiring' : 'withdrawn'
}

/** Returns why the node's reboot has to wait for the address jobs, or null. */
export function whyAddressInUse(view: ReadView, node: Node, now: Timestamp): string | null {
  const state = addressStates(view, now).get(node.id) ?? 'withdrawn'
  if (state === 'withdrawn') return null
  // The only gateway cannot be withdrawn. Its reboot counts as downtime instead.
  if (!selectedNodes(view).some((other) => other.id !== node.id && isServing(view, other))) return null
  if (state === 'expiring') return "the TTL of the node's address has not passed"
  if (state === 'withdrawing') return "the address job has not withdrawn the node's address"
  return state === 'withdrawal failed'
    ? "the address job fails to withdraw the node's address (see shoal status; correct the job, or stop it)"
    : 'the address job has no other gateway to publish (see shoal status)'
}
