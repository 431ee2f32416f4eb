// What one changed task costs on a network with few services and with many: counted, not timed.
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { ClusterMember, NetworkEndpoint } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { changedTable, containerTable } from '../../../src/overlay/balancer/container-table.js'
import { changedList, serviceList, stepsBetween } from '../../../src/overlay/balancer/service-list.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import { NameTableBuilder } from '../../../src/overlay/dns/name-table.js'
import { partialTableLines, tableLines } from '../../../src/overlay/dns/resolver-protocol.js'
import { renderDifference } from '../../../src/overlay/firewall/table-model.js'
import type { LinkOperation } from '../../../src/overlay/native.js'
import { forwardingPlan, keysFor } from '../../../src/overlay/swarm/forwarding-plan.js'
import { addNames, applyUpdate, balancedServices, type NetworkState } from '../../../src/overlay/swarm/network-state.js'
import { NetworkStore } from '../../../src/overlay/swarm/network-store.js'
import { OverlaySandbox } from '../../../src/overlay/swarm/overlay-sandbox.js'
import { segmentsOf } from '../../../src/overlay/swarm/segments.js'
import { change, fullUpdate, OVERLAY, overlayNetwork, service } from '../support/cluster.js'

const net = overlayNetwork({ subnet: '10.20.0.0/16' })
const at = (n: number): string => `10.20.${n >> 8}.${n & 255}`
const member = ClusterMember.create({ nodeId: 'other', dataPathAddress: '10.88.0.12' })
const task = (s: number, t: number, fields: Partial<NetworkEndpoint> = {}) =>
  NetworkEndpoint.create({
    ...{ id: `${s}.${t}`, name: `s${s}.${t}`, serviceId: `s${s}`, nodeId: 'other', ready: true },
    address: at(1000 + 5 * s + t),
    ...fields,
  })

function stateOf(services: number): NetworkState {
  const all = Array.from({ length: services }, (_, s) => s)
  const result = applyUpdate(
    null,
    fullUpdate(net, 1, {
      services: all.map((s) => service(`s${s}`, at(20_000 + s))),
      endpoints: all.flatMap((s) => [0, 1, 2, 3, 4].map((t) => task(s, t))),
    }),
  )
  if (!result.ok) throw new Error(result.reason)
  return result.state
}

/** One task of the network stops to be ready and moves to another address. */
async function costs(services: number, dir: string) {
  const old = stateOf(services)
  const update = change(OVERLAY, 1, { endpoints: [task(3, 2, { ready: false, address: at(60_000) })] })
  const result = applyUpdate(old, update)
  if (!result.ok || !result.touched) throw new Error('an incremental update')
  const { state, touched } = result

  const operations: LinkOperation[] = []
  const native = {
    netLink: async (_: string, list: LinkOperation[]) => void operations.push(...list),
    netNeighbours: async () => [],
    netRoutes: async () => [],
  }
  const sandbox = new OverlaySandbox({ native } as unknown as OverlayContext, 'ns', 'ov1')
  const segments = segmentsOf(net)
  const planOf = (s: NetworkState) => forwardingPlan(s, segments, [member], 'self', new Set())
  await sandbox.syncForwarding(planOf(old), async () => {})
  operations.length = 0
  const endpoints = Object.values(state.endpoints).filter((e) => touched.addresses.has(e.address))
  const part = { ...state, endpoints: Object.fromEntries(endpoints.map((e) => [e.id, e])) }
  await sandbox.syncForwarding(planOf(part), async () => {}, keysFor(segments, touched.addresses))

  const first = serviceList(balancedServices(old))
  const next = changedList(first, [at(20_003)], balancedServices(state, touched.services))!
  const steps = stepsBetween(first, next)!
  const table = containerTable('shoal', null, balancedServices(old))
  const changed = changedTable(table, steps[0]!.gone, steps[0]!.now)!
  const whole = containerTable('shoal', null, balancedServices(state))

  const names = (s: NetworkState, only: typeof touched | null) => {
    const b = new NameTableBuilder('ov1', only)
    addNames(s, b)
    return b.build()
  }
  const sent = new Map(tableLines('n', names(old, null), null).table)
  const lines = partialTableLines('n', names(state, touched), sent, touched)

  const records = new NetworkStore<{ state: NetworkState }>(dir, nullLogger)
  await records.load()
  await records.put(OVERLAY, { state: old })
  await records.change(OVERLAY, update, { state })
  const bytes = statSync(join(dir, 'changes', `${OVERLAY}.jsonl`)).size
  const loaded = (await new NetworkStore<{ state: NetworkState }>(dir, nullLogger).load()).get(OVERLAY)!.state
  return {
    cost: { operations: operations.length, commands: changed.text.split('\n').length, lines: lines.length, bytes },
    isSame: {
      table: renderDifference(changed.table, whole) === '',
      names:
        JSON.stringify([...sent].sort()) ===
        JSON.stringify([...tableLines('n', names(state, null), null).table].sort()),
      record: JSON.stringify(loaded) === JSON.stringify(state),
    },
  }
}

test('one changed task costs as much among 1,000 services as among 10, and leads to the same as all made anew', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-change-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const few = await costs(10, join(dir, 'few'))
  const many = await costs(1000, join(dir, 'many'))
  t.deepEqual(few.isSame, { table: true, names: true, record: true })
  t.deepEqual(many.isSame, few.isSame)
  t.deepEqual(many.cost, few.cost)
  t.true(Object.values(few.cost).every((n) => n > 1))
})

const DAMAGED = { 'cut short': '{"toVersion":3,"endp', 'never written to the disk': `${'\0'.repeat(40)}\n{}\n` }

for (const [how, rest] of Object.entries(DAMAGED))
  test(`a change that a crash has left ${how} is passed over, and one that is older than its record too`, async (t) => {
    const dir = mkdtempSync(join(tmpdir(), 'shoal-change-'))
    t.teardown(() => rmSync(dir, { recursive: true }))
    const records = () => new NetworkStore<{ state: NetworkState }>(dir, nullLogger)
    const a = records()
    await a.load()
    const old = stateOf(1)
    await a.put(OVERLAY, { state: old })
    await a.change(OVERLAY, change(OVERLAY, 0, { removedEndpoints: ['0.0'] }), { state: old })
    await a.change(OVERLAY, change(OVERLAY, 1, { removedEndpoints: ['0.1'] }), { state: old })
    const [file] = readdirSync(join(dir, 'changes'))
    const path = join(dir, 'changes', file!)
    writeFileSync(path, `${readFileSync(path, 'utf8')}${rest}`)
    const { state } = (await records().load()).get(OVERLAY)!
    t.is(state.version, 2)
    t.deepEqual(Object.keys(state.endpoints).sort(), ['0.0', '0.2', '0.3', '0.4'])
    t.deepEqual(readdirSync(join(dir, 'changes')), [])
  })
