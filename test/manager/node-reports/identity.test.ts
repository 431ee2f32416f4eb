import test from 'ava'
import {
  ContainerSpec,
  DataPathMode,
  GatewaySpec,
  GatewayState,
  Placement,
  SecretReference,
  Service,
  ServiceSpec,
  TaskSpec,
} from '#proto'
import { nodeReports } from '../../../src/manager/node-reports/index.js'
import { ReportingCluster } from './cluster.js'

const hostname = (c: ReportingCluster, id: string): string => c.node(id).description!.hostname

test('a worker may take a name by which it gains nothing, and a manager any', async (t) => {
  const c = await ReportingCluster.create(t)
  await c.createService('db', ['node.hostname==w1'])
  await c.report('w1', { hostname: 'renamed' })
  await c.report('m1', { hostname: 'w2' })
  t.deepEqual([hostname(c, 'w1'), hostname(c, 'm1')], ['renamed', 'w2'])
  t.deepEqual(c.problems('node_rename_unconfirmed'), [])
})

test("another node's name, or one that meets a constraint, needs an operator's confirmation", async (t) => {
  const c = await ReportingCluster.create(t)
  const db = await c.createService('db', ['node.hostname==vault'])
  await c.createService('web', ['node.hostname != w3'])
  const renames = { w1: 'M1', w2: 'vault', w3: 'other' }
  for (const [id, name] of Object.entries(renames)) await c.report(id, { hostname: name })
  await c.wait(4000)
  t.deepEqual(
    Object.keys(renames).map((id) => hostname(c, id)),
    ['w1', 'w2', 'w3'],
  )
  t.deepEqual(c.base.running(db), [])
  const problems = c.problems('node_rename_unconfirmed')
  t.deepEqual(
    problems.map(({ cause }) => cause.replace(/.*confirmation: /, '')),
    [
      'node m1 has that name',
      'it would then meet the constraint node.hostname==vault of service db',
      'it would then meet the constraint node.hostname != w3 of service web',
    ],
  )
  t.regex(problems[1]!.remedy, /shoal node update --label-add shoal.hostname=vault w2/)

  await c.label('w2', { 'shoal.hostname': 'vault' })
  await c.report('w1', { hostname: 'w1' })
  await c.wait(4000)
  t.is(c.base.running(db)[0]?.nodeId, 'w2')
  t.deepEqual(
    c.problems('node_rename_unconfirmed').map(({ subject }) => subject.id),
    ['w3'],
  )
})

test("a worker cannot take another node's address or key, unless it connects from that address", async (t) => {
  const c = await ReportingCluster.create(t)
  const own = c.node('w1').description!
  const { dataPathAddress, dataPathKeys } = c.node('w2').description!
  await c.report('w1', { dataPathAddress, dataPathKeys }, own.dataPathAddress)
  t.deepEqual(c.node('w1').description, own)
  t.regex(c.problems('node_report_rejected')[0]!.cause, /dataPathAddress and dataPathKeys of another node/)
  await c.report('w1', { dataPathKeys: ['new'] }, dataPathAddress)
  t.like(c.node('w1'), { rejected: null, description: { dataPathAddress, dataPathKeys: ['new'] } })
})

test("a worker does not get another node's address by reporting that it is behind NAT", async (t) => {
  const c = await ReportingCluster.create(t)
  const own = c.node('w1').description!.dataPathAddress
  const { dataPathAddress } = c.node('w2').description!
  await c.report('w1', { dataPathAddress, isBehindNat: true })
  t.like(c.node('w1').description, { dataPathAddress: own, isBehindNat: false })

  const dataPath = { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1400 }
  await c.store.update((tx) => tx.update('cluster', { ...tx.cluster()!, dataPath }))
  await c.report('w1', { dataPathAddress, isBehindNat: true })
  t.like(c.node('w1'), { rejected: null, description: { dataPathAddress, isBehindNat: true } })
  await c.report('w1', { isBehindNat: false })
  t.like(c.node('w1'), { rejected: { conflictingFields: ['dataPathAddress'] }, description: { isBehindNat: true } })

  // An address behind NAT does not keep another node from changing to it.
  await c.report('w1', { dataPathAddress: '10.0.0.5', isBehindNat: true })
  await c.report('w3', { dataPathAddress: '10.0.0.5' })
  t.like(c.node('w3'), { rejected: null, description: { dataPathAddress: '10.0.0.5' } })
})

test('no worker becomes a gateway by what it reports, also not when another setting changes', async (t) => {
  const c = await ReportingCluster.create(t)
  const engineLabels = { edge: 'true' }
  await c.report('w1', { engineLabels })
  await c.enableGateway('engine.labels.edge==true')
  await c.report('w2', { engineLabels })
  await c.enableGateway()
  t.deepEqual(c.gateways(), ['w1'])
  t.regex(c.problems('gateway_node_unconfirmed')[0]!.remedy, /gateway enable --constraint engine.labels.edge==true$/)
  await c.enableGateway('engine.labels.edge==true')
  t.deepEqual(c.gateways(), ['w1', 'w2'])
  await c.report('w1', { engineLabels: {} })
  t.deepEqual(c.gateways(), ['w2'])
})

test('a node label selects a gateway at once, also beside a platform', async (t) => {
  const c = await ReportingCluster.create(t)
  await c.label('w1', { edge: 'true' })
  await c.enableGateway('node.labels.edge==true', 'node.platform.os==linux')
  await c.label('w2', { edge: 'true' })
  t.deepEqual(c.gateways(), ['w1', 'w2'])
})

test('a gateway that is renamed stays one, and the host that replaces it needs confirmation', async (t) => {
  const c = await ReportingCluster.create(t)
  await c.enableGateway('node.hostname==w1')
  await c.report('w1', { hostname: 'edge' })
  await c.report('w2', { hostname: 'w1' })
  t.deepEqual(c.gateways(), ['w1'])
  await c.join('new', { hostname: 'w1' })
  t.is(c.problems('gateway_node_unconfirmed').length, 2)
  await t.throwsAsync(c.enableGateway('node.hostname==w1'), { code: 'ambiguousHostname' })
  await c.lose('w2')
  await c.enableGateway('node.hostname==w1')
  t.deepEqual(c.gateways(), ['new'])
})

test("an older version's constraint is bound to the node that it meant", async (t) => {
  for (const [name, meant] of [
    ['w1', 'w1'],
    ['m1', 'm1'],
  ] as const) {
    const c = await ReportingCluster.create(t)
    await c.join('namesake', { hostname: 'm1' })
    const spec = GatewaySpec.create({ constraints: [`node.hostname==${name}`] })
    await c.store.update((tx) =>
      tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true, spec }) }),
    )
    await c.wait(1000)
    await c.join('later', { hostname: name })
    t.deepEqual(c.gateways(), [meant])
  }
})

test('a new service whose secrets depend on an engine label gets a warning', async (t) => {
  const c = await ReportingCluster.create(t)
  const warnings = (...constraints: string[]): readonly string[] => {
    const container = ContainerSpec.create({ secrets: [SecretReference.create()] })
    const task = TaskSpec.create({ container, placement: Placement.create({ constraints }) })
    return nodeReports.admission!.serviceWarnings!(
      c.store.view(),
      Service.create({ spec: ServiceSpec.create({ task }) }),
    )
  }
  t.regex(warnings('engine.labels.tier==db').join(), /each node sets its own engine.labels.tier/)
  t.deepEqual(warnings('engine.labels.tier==db', 'node.role==manager'), [])
})
