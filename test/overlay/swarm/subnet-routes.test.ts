// The routes that containers get to the other subnets of an overlay network.
import test from 'ava'
import { segmentsOf } from '../../../src/overlay/swarm/segments.js'
import { hasSubnetRoutes, subnetRoutes } from '../../../src/overlay/swarm/subnet-routes.js'
import { overlayNetwork } from '../support/cluster.js'

const segments = (fields: Parameters<typeof overlayNetwork>[0]) => segmentsOf(overlayNetwork(fields))
const at = (ipv4Address: string, ipv6Address = '') => ({ interfaceName: 'eth2', ipv4Address, ipv6Address })

test("a container reaches each other subnet by its own subnet's gateway", (t) => {
  const three = segments({ more: ['10.0.2.0/29', '10.0.3.0/24'] })
  t.deepEqual(subnetRoutes(three, at('10.0.2.5')), [
    { to: '10.0.1.0/24', via: '10.0.2.1', dev: 'eth2' },
    { to: '10.0.3.0/24', via: '10.0.2.1', dev: 'eth2' },
  ])
  t.deepEqual(subnetRoutes(three, at('10.0.4.5')), [])
})

test('IPv6 is routed only on a network without IPv4', (t) => {
  const both = segments({ subnet6: 'fd00:1::/64', more: ['10.0.2.0/24'] })
  t.deepEqual(subnetRoutes(both, at('10.0.1.5', 'fd00:1::5')), [{ to: '10.0.2.0/24', via: '10.0.1.1', dev: 'eth2' }])
  const alone = segments({ subnet: '', subnet6: 'fd00:1::/64', more: ['fd00:2::/64'] })
  t.deepEqual(subnetRoutes(alone, at('', 'fd00:2::5')), [{ to: 'fd00:1::/64', via: 'fd00:2::1', dev: 'eth2' }])
})

test('a network with one subnet of each family has no such routes, nor has the ingress network', (t) => {
  const two = segments({ more: ['10.0.2.0/24'] })
  t.true(hasSubnetRoutes({ ingress: false }, two))
  t.false(hasSubnetRoutes({ ingress: true }, two))
  t.false(hasSubnetRoutes({ ingress: false }, segments({ subnet6: 'fd00:1::/64' })))
})
