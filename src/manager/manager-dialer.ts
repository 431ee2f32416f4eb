import type { DialGrpc } from '../common/grpc/index.js'
import { extraPingTimeoutMs, grantedPeriodMs } from './dispatcher/heartbeat-times.js'
import type { Store } from './store/index.js'

/**
 * Connects to another manager, with a keepalive timeout that follows from the heartbeat period. A manager of a large
 * cluster can pause for seconds, and after a dropped connection it would get all entries and reports in flight again.
 * The timeout is read for each ping, since a manager connects before its store has the settings.
 */
export const managerDialer =
  (dial: DialGrpc, store: Pick<Store, 'view'>): DialGrpc =>
  (options) =>
    dial({
      ...options,
      extraPingTimeoutMs: () => extraPingTimeoutMs(store.view().cluster(), grantedPeriodMs(store.view())),
    })
