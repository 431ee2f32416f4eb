import test from 'ava'
import type { ApiModules } from '../../src/api/contract.js'
import { hostReport } from '../../src/api/status-report.js'

function reportOfWorker(isDisconnected: boolean): object {
  const state = { localNodeState: 'active', error: '', remoteManagers: [{ address: '192.0.2.1:2377' }], isDisconnected }
  return hostReport({ facts: { name: 'w1' }, cluster: { state: () => state } } as unknown as ApiModules, () => 0)
}

test('the status of a worker names its managers, and the remedy if it has no session', (t) => {
  t.throws(() => reportOfWorker(false), {
    code: 'notManager',
    message: 'w1 is a worker; run this on a manager: 192.0.2.1:2377',
  })
  t.throws(() => reportOfWorker(true), {
    code: 'notManager',
    message: /192\.0\.2\.1:2377\. w1 has no session with a manager.*shoal node update --manager ADDRESS self$/,
  })
})
