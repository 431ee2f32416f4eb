import type { AddressState } from '../../common/api/gateway.js'
import { type Cli, Exit } from '../command.js'
import { type Poller, Stopwatch } from '../polling.js'
import { gatewayNodes } from './gateway-nodes.js'

const POLL_MS = 500
/** How long the address job may fail before the command stops waiting, in ms. */
const FAILURE_TIMEOUT_MS = 60_000

const PROGRESS: Readonly<Partial<Record<AddressState, string>>> = {
  withdrawing: "waiting for the address job to withdraw the gateway's address",
  'withdrawal failed': 'the address job has failed, and is retried',
  expiring: "waiting for the TTL of the gateway's address",
}

/** Waits until clients no longer use the address of a drained gateway. Returns at once without an address job. */
export async function waitForWithdrawal(poller: Poller, cli: Pick<Cli, 'out'>, nodeId: string): Promise<void> {
  const { clock } = poller
  const unchanged = new Stopwatch()
  for (let shown = ''; ; await clock.sleep(POLL_MS)) {
    const state = (await gatewayNodes(poller)).find(({ NodeID }) => NodeID === nodeId)?.AddressState
    if (state === 'withdrawn' && shown !== '') cli.out('address withdrawn\n')
    if (state === undefined || state === 'withdrawn') return
    const line = PROGRESS[state]
    if (line === undefined)
      return poller.notify(
        "WARNING: the gateway's address stays published until a gateway on an active node replaces it",
      )
    if (line !== shown) cli.out(`${line}\n`)
    shown = line
    if (unchanged.elapsedMs(state, clock.monotonic()) >= FAILURE_TIMEOUT_MS && state === 'withdrawal failed')
      throw new Exit(
        1,
        "the node is drained, but clients still use its address: see shoal status for the address job's error",
      )
  }
}
