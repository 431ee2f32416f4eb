import test from 'ava'
import { classifyConnections } from '../../../src/overlay/sandbox/connections.js'

const OWN = { egress: ['172.18.0.2'], overlay: ['10.0.1.2'] }

for (const [title, source, destination, port, hasOutbound, hasInbound] of [
  ['to the outside', '172.18.0.2', '192.0.2.1', 443, true, false],
  ['to a name server', '172.18.0.2', '192.0.2.1', 53, false, false],
  ['to another task', '10.0.1.2', '10.0.1.3', 80, false, false],
  ['to its own address on the bridge', '172.18.0.2', '172.18.0.2', 80, false, false],
  ['to its own address on the overlay', '10.0.1.2', '10.0.1.2', 80, false, false],
  ['from another task', '10.0.1.3', '10.0.1.2', 80, false, true],
  ['from a client of a published port', '192.0.2.1', '172.18.0.2', 80, false, false],
] as const)
  test(`a container's connection ${title} is classified`, (t) => {
    t.deepEqual(classifyConnections([{ source, destination, port }], OWN), { hasOutbound, hasInbound })
  })
