// The routes between the subnets of an overlay network: those of containers, and those of its namespace.
import test from 'ava'
import { NetworkEndpoint } from '#proto'
import { ipv6RoutingPlan, keysFor } from '../../../src/overlay/swarm/forwarding-plan.js'
import { routesSubnets, segmentsOf } from '../../../src/overlay/swarm/segments.js'
import { subnetRoutes } from '../../../src/overlay/swarm/subnet-routes.js'
import { overlayNetwork } from '../support/cluster.js'

const at = (ipv4Address: string, ipv6Address = '') => ({ interfaceName: 'eth2', ipv4Address, ipv6Address })

test("a container reaches each other IPv4 subnet by its own subnet's gateway", (t) => {
  const network = overlayNetwork({ more: ['10.0.2.0/29', '10.0.3.0/24'] })
  t.true(routesSubnets({ ingress: false }, segmentsOf(network)))
  t.deepEqual(subnetRoutes(network, at('10.0.2.5')), [
    { to: '10.0.1.0/24', via: '10.0.2.1', dev: 'eth2' },
    { to: '10.0.3.0/24', via: '10.0.2.1', dev: 'eth2' },
  ])
})

test('other IPv6 subnets are on-link, for a container with IPv6', (t) => {
  const network = overlayNetwork({ subnet6: 'fd00:1::/64', more: ['fd00:2::/64'] })
  t.deepEqual(subnetRoutes(network, at('10.0.1.5', 'fd00:2::5')), [{ to: 'fd00:1::/64', dev: 'eth2' }])
  t.deepEqual(subnetRoutes(network, at('10.0.1.5')), [])
})

test('a network with one subnet of each family is not routed, nor is the ingress network', (t) => {
  for (const network of [
    overlayNetwork({ subnet6: 'fd00:1::/64' }),
    overlayNetwork({ more: ['10.0.2.0/24'], ingress: true }),
  ]) {
    t.false(routesSubnets(network.spec!, segmentsOf(network)))
    t.deepEqual(subnetRoutes(network, at('10.0.1.5', 'fd00:1::5')), [])
  }
})

test('an IPv6 address is routed to the bridge of its IPv4 subnet, and resolves to the gateway on the others', (t) => {
  const network = overlayNetwork({ subnet6: 'fd00:1::/64', more: ['10.0.2.0/24'] })
  const segments = segmentsOf(network)
  const plan = (nodeId: string, local: string[]) => {
    const endpoints = { web: NetworkEndpoint.create({ nodeId, address: '10.0.2.5', ipv6Address: 'fd00:1::5' }) }
    return ipv6RoutingPlan({ network, version: 1, endpoints, services: {} }, segments, 'self', new Set(local))
  }
  const entries = [
    { kind: 'route', dev: 'br2', key: 'fd00:1::5', value: '' },
    { kind: 'neigh', dev: 'vxlan0', key: 'fd00:1::5', value: '02:42:0a:00:01:01' },
  ]
  t.deepEqual([...plan('other', []).values()], entries)
  t.deepEqual([...plan('self', ['fd00:1::5']).values()], entries)
  t.is(plan('other', ['fd00:1::5']).size, 0, 'a container of this node has the address now')
  const removable = keysFor(segments, ['fd00:1::5'])
  for (const key of plan('other', []).keys()) t.true(removable.includes(key), key)
})
