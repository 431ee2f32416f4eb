import { readdir } from 'node:fs/promises'
import test, { type ExecutionContext } from 'ava'
import { ClusterMember, type ClusterMembers, Network, NetworkEndpoint, NetworkUpdate } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { RecordStore } from '../../../src/overlay/record-store.js'
import { MemberStore } from '../../../src/overlay/swarm/member-store.js'
import { NetworkStore } from '../../../src/overlay/swarm/network-store.js'
import { temporaryDir } from '../../worker/support.js'

/** Counts the bytes of all records that are written until the test ends. */
function countWrites(t: ExecutionContext): { bytes: number } {
  const written = { bytes: 0 }
  const { put } = RecordStore.prototype
  RecordStore.prototype.put = function (id, record) {
    written.bytes += JSON.stringify(record).length
    return put.call(this, id, record)
  }
  t.teardown(() => {
    RecordStore.prototype.put = put
  })
  return written
}

const id = (i: number): string => String(i).padStart(5, '0')

/** The members from `from` up to, but not including, `to`. */
const members = (from: number, to: number): ClusterMembers => ({
  members: Array.from({ length: to - from }, (_, i) => ClusterMember.create({ nodeId: id(from + i) })),
  dataPathPort: 4789,
  dataPath: null,
})

async function open(dir: string): Promise<{ store: MemberStore; saved: ClusterMembers }> {
  const store = new MemberStore(dir, nullLogger)
  return { store, saved: store.restore(await new RecordStore(dir, 'process', nullLogger).load()) }
}

test.serial(
  'a change of members writes the same bytes with 50 and 1,000 of them, and survives a restart',
  async (t) => {
    const written = countWrites(t)
    const costs: number[] = []
    for (const size of [50, 1000]) {
      const dir = await temporaryDir(t)
      const { store } = await open(dir)
      await store.save(members(0, size))
      written.bytes = 0
      await store.save(members(0, size + 1))
      await store.save(members(1, size + 1))
      await store.save(members(1, size + 1))
      costs.push(written.bytes)
      t.deepEqual((await open(dir)).saved, members(1, size + 1))
      await store.save(members(0, 3))
      t.deepEqual(await readdir(dir), ['members.json'])
      t.deepEqual((await open(dir)).saved, members(0, 3))
    }
    t.true(costs[0]! > 0)
    t.is(costs[1], costs[0])
  },
)

test.serial('the members that an older version wrote are read, without the changes from before it', async (t) => {
  const dir = await temporaryDir(t)
  const { store } = await open(dir)
  await store.save(members(0, 50))
  await store.save(members(0, 51))
  await new RecordStore(dir, 'process', nullLogger).put('members', members(0, 40))
  const upgraded = await open(dir)
  t.deepEqual(upgraded.saved, members(0, 40))
  await upgraded.store.save(members(0, 41))
  t.deepEqual((await open(dir)).saved, members(0, 41))
})

test.serial("a network's snapshots cost each change the same bytes with 500 and 2,000 endpoints", async (t) => {
  const written = countWrites(t)
  const costs: number[] = []
  for (const size of [500, 2000]) {
    const endpoints = Object.fromEntries(
      Array.from({ length: size }, (_, i) => [id(i), NetworkEndpoint.create({ id: id(i) })]),
    )
    const record = { state: { network: Network.create({ id: 'n' }), version: 1, endpoints, services: {} } }
    const store = new NetworkStore(await temporaryDir(t), nullLogger)
    await store.load()
    await store.put('n', record)
    written.bytes = 0
    for (let i = 0; i < 2004; i++) await store.change('n', NetworkUpdate.create({ networkId: 'n' }), record)
    store.close()
    costs.push(written.bytes)
  }
  t.true(costs[1]! > 0 && costs[1]! <= costs[0]!, String(costs))
})
