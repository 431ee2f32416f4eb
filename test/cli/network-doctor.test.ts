import test from 'ava'
import { faultLines } from '../../src/cli/network/doctor.js'

const f = (Node: string, Peer: string, Kind = 'unreachable', Network = '') => ({
  Node,
  Peer,
  Network,
  Kind,
  Cause: `${Kind} cause`,
  Remedy: 'remedy',
})

test('a fault is one line, also when both nodes report it', (t) => {
  t.deepEqual(faultLines([f('w1', 'w2'), f('w2', 'w1'), f('w1', 'w3'), f('w2', '', 'device', 'app')]), [
    'w1 <-> w2: unreachable cause; remedy',
    'w1 -> w3: unreachable cause; remedy',
    'w2, network app: device cause; remedy',
  ])
  t.deepEqual(faultLines([]), [])
})
