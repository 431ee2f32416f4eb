import test from 'ava'
import { RemovedAddresses } from '../../../src/overlay/balancer/removed-addresses.js'

test('tables are updated only for addresses that they may still reject', (t) => {
  let nowMs = 0
  const dead = new RemovedAddresses({ monotonic: () => nowMs })
  t.deepEqual(dead.revived([], ['10.0.1.2', '10.0.1.3']), [])
  t.deepEqual(dead.revived(['10.0.1.2', '10.0.1.3'], []), [])
  nowMs = 60_000
  t.deepEqual(dead.revived(['10.0.1.4'], ['10.0.1.2', '10.0.1.5']), ['10.0.1.2'])
  t.deepEqual(dead.revived([], ['10.0.1.2']), [], 'it was told of already')
  nowMs = 301_000
  t.deepEqual(
    dead.revived([], ['10.0.1.3', '10.0.1.4']),
    ['10.0.1.4'],
    'after five minutes nothing refuses it any more',
  )
})
