import type { GatewayNodeJson } from '../../common/api/gateway.js'
import { printable } from '../../common/printable.js'
import { NOTICE_DELAY_MS, nameList, type Poller } from '../polling.js'
import { gatewayNodes } from './gateway-nodes.js'

const POLL_MS = 200
/** How long a gateway may take to start, in ms. */
const START_TIMEOUT_MS = 60_000
/** How long to wait if the gateways report errors, in ms. They retry, and a first attempt can fail. */
const FAILURE_TIMEOUT_MS = 5000

/** Waits until those of the nodes that are gateways serve. One that does not is only a warning, since its node has joined. */
export async function waitForGateways(poller: Poller, nodeIds: readonly string[]): Promise<void> {
  const { clock } = poller
  const startMs = clock.monotonic()
  for (let hasNotified = false; ; await clock.sleep(POLL_MS)) {
    const pending = (await gatewayNodes(poller)).filter((n) => nodeIds.includes(n.NodeID) && n.State !== 'serving')
    if (pending.length === 0) return
    const elapsedMs = clock.monotonic() - startMs
    if (elapsedMs >= (pending.every((n) => n.State === 'failed') ? FAILURE_TIMEOUT_MS : START_TIMEOUT_MS)) {
      for (const node of pending) poller.notify(warningFor(node))
      return
    }
    if (hasNotified || elapsedMs < NOTICE_DELAY_MS) continue
    hasNotified = true
    poller.notify(`waiting for the gateway on ${nameList(pending.map((n) => printable(n.Hostname)))}`)
  }
}

const warningFor = ({ Hostname, Error: error }: GatewayNodeJson): string =>
  `WARNING: the gateway on ${printable(Hostname)} does not serve yet${error && `: ${printable(error, 500)}`}. Add its address to DNS when shoal gateway ls shows it as serving`
