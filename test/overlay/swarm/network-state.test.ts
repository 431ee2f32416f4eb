import test from 'ava'
import { ClusterMember, EndpointMode, NetworkEndpoint } from '#proto'
import { intBetween, seededRng } from '../../../src/common/index.js'
import type { ChangeScope } from '../../../src/overlay/change-scope.js'
import { NameTableBuilder } from '../../../src/overlay/dns/name-table.js'
import { gateways, ingressPlan, meshPorts } from '../../../src/overlay/ingress/mesh-rules.js'
import { forwardingPlan, planChanges } from '../../../src/overlay/swarm/forwarding-plan.js'
import {
  addNames,
  advance,
  applyUpdate,
  balancedServices,
  loadingAliases,
  type NetworkState,
  recordOf,
} from '../../../src/overlay/swarm/network-state.js'
import { segmentsOf } from '../../../src/overlay/swarm/segments.js'
import { change, fullUpdate, OVERLAY, overlayNetwork, port, service } from '../support/cluster.js'

const at = (id: string, nodeId: string, address: string, fields: Partial<NetworkEndpoint> = {}) =>
  NetworkEndpoint.create({ id, nodeId, address, name: id, ready: true, serviceId: 'web', ...fields })
const state = (old: NetworkState | null, u: Parameters<typeof applyUpdate>[1]): NetworkState => {
  const r = applyUpdate(old, u)
  if (!r.ok) throw new Error(r.reason)
  return r.state
}
const members = [1, 2, 3].map((i) =>
  ClusterMember.create({ nodeId: `n${i}`, dataPathAddress: `10.88.0.1${i}`, ingressIndex: i }),
)
const net = overlayNetwork()

test('updates build on their version; a full one replaces; gaps are refused', (t) => {
  const a = state(
    null,
    fullUpdate(net, 5, { endpoints: [at('a', 'n1', '10.0.1.2')], services: [service('web', '10.0.1.9')] }),
  )
  t.deepEqual(applyUpdate(null, change(OVERLAY, 0)), { ok: false, reason: 'networkMissing' })
  t.deepEqual(applyUpdate(a, change(OVERLAY, 4)), { ok: false, reason: 'versionGap' })
  const r = applyUpdate(a, change(OVERLAY, 5, { endpoints: [at('b', 'n2', '10.0.1.3')], removedEndpoints: ['a'] }))
  t.like(r, { ok: true, died: ['10.0.1.2'], revived: ['10.0.1.3'] })
  const moved = applyUpdate(a, change(OVERLAY, 5, { endpoints: [at('c', 'n2', '10.0.1.2')], removedEndpoints: ['a'] }))
  t.like(moved, { ok: true, died: [], revived: [] })
  t.deepEqual(Object.keys(state(a, fullUpdate(net, 9)).endpoints), [])
})

test('whatever changes, the part that a change touches is what all of it made anew has', (t) => {
  const rng = seededRng(7)
  const one = (n: number): number => intBetween(rng, 0, n - 1)
  const endpoint = () =>
    at(`e${one(20)}`, `n${one(3)}`, `10.0.1.${2 + one(12)}`, {
      serviceId: `s${one(4)}`,
      name: `Box${one(6)}`,
      aliases: one(3) === 0 ? [`s${one(4)}`] : [],
      ready: one(4) > 0,
      hostNames: one(2) === 0 ? [`Box${one(8)}`] : [],
      stack: one(2) === 0 ? 'shop' : '',
    })
  const entry = () =>
    service(
      `s${one(4)}`,
      `10.0.1.${100 + one(6)}`,
      one(3) === 0 ? { aliases: [`Box${one(6)}`], stack: one(2) === 0 ? 'shop' : '' } : {},
    )
  const some = <T>(n: number, make: () => T): T[] => Array.from({ length: one(n) }, make)
  const names = (s: NetworkState, only: ChangeScope | null): [string, unknown][] => {
    const b = new NameTableBuilder('ov1', only)
    addNames(s, b)
    const { addresses, names: pointers } = b.build()
    return [...addresses, ...pointers]
  }
  let s = state(null, fullUpdate(net, 0, { endpoints: some(20, endpoint), services: some(4, entry) }))
  for (let version = 0; version < 300; version++) {
    const u = change(OVERLAY, version, {
      endpoints: some(3, endpoint),
      services: some(2, entry),
      removedEndpoints: some(3, () => `e${one(20)}`),
      removedServices: some(2, () => `s${one(4)}`),
    })
    const pure = applyUpdate(s, u)
    const r = advance(s, u)
    t.deepEqual(r, pure)
    if (!r.ok || !r.touched) return t.fail()
    const { touched } = r
    s = r.state
    t.deepEqual(
      new Map(names(s, touched)),
      new Map(names(s, null).filter(([word]) => touched.names.has(word) || touched.addresses.has(word))),
    )
    const ips = (all: readonly { virtualIp: string }[]): string[] => all.map((v) => JSON.stringify(v)).sort()
    t.deepEqual(
      ips(balancedServices(s, touched.services)),
      ips(
        balancedServices({
          ...s,
          services: Object.fromEntries(Object.entries(s.services).filter(([id]) => touched.services.has(id))),
        }),
      ),
    )
  }
})

test('only ready endpoints take traffic and have names; all have entries', (t) => {
  const s = state(
    null,
    fullUpdate(net, 1, {
      endpoints: [at('a', 'n2', '10.0.1.3'), at('b', 'n2', '10.0.1.2'), at('c', 'n3', '10.0.1.4', { ready: false })],
      services: [service('web', '10.0.1.9', { aliases: ['www'] }), service('rr', '', { mode: EndpointMode.DNSRR })],
    }),
  )
  t.deepEqual(balancedServices(s), [{ virtualIp: '10.0.1.9', backends: ['10.0.1.2', '10.0.1.3'] }])
  const b = new NameTableBuilder('ov1')
  addNames(s, b)
  const ips = (name: string) => b.build().addresses.get(name)?.toSorted()
  t.deepEqual(ips('www'), ['10.0.1.9'])
  t.deepEqual(ips('tasks.web'), ['10.0.1.2', '10.0.1.3'])
  t.deepEqual(ips('rr'), [])
  t.deepEqual(ips('a'), ['10.0.1.3'])
  t.is(ips('c'), undefined)
  const plan = forwardingPlan(s, segmentsOf(net), members, 'n1', new Set())
  t.deepEqual([...plan.keys()].filter((k) => k.includes('neigh')).length, 3)
})

function resolverOf(fields: Parameters<typeof fullUpdate>[2]): (name: string) => string[] | undefined {
  const b = new NameTableBuilder('ov1')
  addNames(state(null, fullUpdate(net, 1, fields)), b)
  return (name) => b.build().addresses.get(name)?.toSorted()
}

test('every alias has a tasks. name, and the aliases of two stacks are kept apart', (t) => {
  const ips = resolverOf({
    endpoints: [at('a', 'n1', '10.0.1.2', { serviceId: 'a_api' }), at('b', 'n2', '10.0.1.3', { serviceId: 'b_api' })],
    services: [
      service('a_api', '10.0.1.8', { aliases: ['api'], stack: 'a' }),
      service('b_api', '10.0.1.9', { aliases: ['api'], stack: 'b' }),
    ],
  })
  t.deepEqual(ips('api'), ['10.0.1.8', '10.0.1.9'])
  t.deepEqual(ips('tasks.api'), ['10.0.1.2', '10.0.1.3'])
  t.deepEqual(ips('api@a'), ['10.0.1.8'])
  t.deepEqual(ips('tasks.api@b'), ['10.0.1.3'])
})

test('a host name resolves before its task is ready, unless a ready task or a service has it', (t) => {
  const { hostNames: _, stack: __, ...saved } = at('saved', 'n1', '10.0.1.6')
  const ips = resolverOf({
    endpoints: [
      at('a', 'n1', '10.0.1.2', { hostNames: ['etcd-1'], stack: 'shop', ready: false }),
      at('new', 'n2', '10.0.1.3', { hostNames: ['etcd-2'], ready: false }),
      at('old', 'n2', '10.0.1.4', { hostNames: ['etcd-2'] }),
      at('c', 'n3', '10.0.1.5', { hostNames: ['Web'] }),
      saved as NetworkEndpoint,
    ],
    services: [service('web', '10.0.1.9')],
  })
  t.deepEqual(ips('etcd-1'), ['10.0.1.2'])
  t.deepEqual(ips('etcd-1@shop'), ['10.0.1.2'])
  t.deepEqual(ips('etcd-2'), ['10.0.1.4'])
  t.deepEqual(ips('web'), ['10.0.1.9'])
  t.deepEqual(ips('saved'), ['10.0.1.6'], 'an endpoint that an earlier version saved')
})

test('local addresses and own endpoints have no entry; a move is a replacement, never a gap', (t) => {
  const s = state(
    null,
    fullUpdate(net, 1, {
      endpoints: [at('a', 'n1', '10.0.1.2'), at('b', 'n2', '10.0.1.3'), at('x', 'gone', '10.0.1.5')],
    }),
  )
  const plan = forwardingPlan(s, segmentsOf(net), members, 'n1', new Set())
  t.deepEqual([...plan.keys()], ['vxlan0 fdb 02:42:0a:00:01:03', 'vxlan0 neigh 10.0.1.3'])
  t.is(forwardingPlan(s, segmentsOf(net), members, 'n1', new Set(['10.0.1.3'])).size, 0)
  const s2 = state(s, change(OVERLAY, 1, { endpoints: [at('b2', 'n3', '10.0.1.3')], removedEndpoints: ['b'] }))
  const moved = planChanges(plan, forwardingPlan(s2, segmentsOf(net), members, 'n1', new Set()))
  t.deepEqual(moved, {
    first: [{ op: 'fdbReplace', dev: 'vxlan0', mac: '02:42:0a:00:01:03', dst: '10.88.0.13' }],
    after: [],
  })
  const gone = planChanges(plan, new Map())
  t.deepEqual(gone.first, [])
  t.deepEqual(
    gone.after.map((o) => o.op),
    ['fdbDel', 'neighDel'],
  )
})

test('the mesh routes remote tasks by the gateway of their node', (t) => {
  const ingress = overlayNetwork({ ingress: true, subnet: '10.0.0.0/24' })
  const s = state(
    null,
    fullUpdate(ingress, 1, {
      endpoints: [at('a', 'n1', '10.0.0.2'), at('b', 'n2', '10.0.0.3')],
      services: [service('web', '10.0.0.9', { ports: [port(8080, 80), port(0, 81)] })],
    }),
  )
  const g = gateways('198.18.0.0/15')
  t.is(g.macOf(65000), '02:42:c6:12:fd:e8')
  const plan = ingressPlan(s, members, 'n1', new Set(), g)
  t.is(plan.get('br0 route 10.0.0.3')?.value, '198.18.0.2')
  t.is(plan.get('br0 route 10.0.0.2'), undefined)
  t.is(plan.get('vxlan0 fdb 02:42:c6:12:00:03')?.value, '10.88.0.13')
  t.is(plan.get('vxlan0 fdb 02:42:c6:12:00:01'), undefined, 'not ourselves')
  t.deepEqual(meshPorts(s), [
    { service: 'web', protocol: 'tcp', publishedPort: 8080, targetPort: 80, backends: ['10.0.0.2', '10.0.0.3'] },
  ])
  t.like(recordOf(s), { scope: 'swarm', ingress: true, driver: 'overlay', name: 'ov1' })
})

test("only the tasks that mount a loading volume reach each other by their services' names", (t) => {
  const loading = (serviceId: string, loadingCopyId: string) => ({ ready: false, serviceId, loadingCopyId })
  const endpoints = [
    at('db.1', 'n1', '10.0.1.2', loading('db', 'one')),
    at('db.2', 'n1', '10.0.1.3', loading('db', 'two')),
    at('tool.1', 'n1', '10.0.1.4', loading('tool', 'one')),
    at('web.1', 'n1', '10.0.1.5'),
  ]
  const s = state(null, fullUpdate(net, 1, { endpoints, services: [service('db', '10.0.1.9')] }))
  t.deepEqual(
    endpoints.map((e) => loadingAliases(s, e.address).db),
    ['db.1', 'db.2', 'db.1', undefined],
  )
  t.like(balancedServices(s), [{ backends: [] }])
})
