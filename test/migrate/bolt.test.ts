import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { ShoalError } from '../../src/common/index.js'
import { openBolt } from '../../src/migrate/bolt.js'
import { dataRoot } from './kit.js'

const PAGE = 4096
const damaged = {
  instanceOf: ShoalError,
  code: 'damagedDatabase',
  message: /^x\.db is not a bolt database or is damaged: /,
}

test('buckets and values are read, also those that fill pages of their own', (t) => {
  const root = dataRoot(t, 'layers')
  const db = openBolt(readFileSync(join(root, 'volumes/metadata.db')), 'x.db')
  const volumes = db.bucket('volumes')!
  t.deepEqual(JSON.parse(volumes.value('data')!.toString()), {
    Name: 'data',
    Driver: 'local',
    Labels: { a: 'b' },
    Options: null,
  })
  t.deepEqual(
    [volumes.value('nothing'), volumes.bucket('data'), db.bucket('nothing'), db.value('volumes')],
    [null, null, null, null],
  )
  const names = [...volumes.values()].map(([name]) => name)
  t.is(names.length, 9, 'named ones, and those of containers')
  t.deepEqual(names, [...names].sort())
  const networks = openBolt(readFileSync(join(root, 'network/files/local-kv.db')), 'x.db')
  t.true([...networks.bucket('libnetwork')!.values()].length > 10)
  const deep = openBolt(
    readFileSync(join(dataRoot(t, 'containerd'), 'containerd/daemon/io.containerd.metadata.v1.bolt/meta.db')),
    'x.db',
  )
  const target = deep.bucket('v1', 'moby', 'images', 'docker.io/library/base:1', 'target')
  t.regex(target!.value('digest')!.toString(), /^sha256:[0-9a-f]{64}$/)
  t.is(deep.bucket('v1', 'moby', 'nothing', 'target'), null)
})

test('the later of the two valid first pages counts, and one alone will do', (t) => {
  const file = readFileSync(join(dataRoot(t, 'layers'), 'volumes/metadata.db'))
  const has = (data: Buffer): boolean => openBolt(data, 'x.db').bucket('volumes') !== null
  t.true(has(file))
  const transaction = (page: number): bigint => file.readBigUInt64LE(page * PAGE + 16 + 48)
  const [newer, older] = transaction(0) > transaction(1) ? [0, 1] : [1, 0]
  for (const page of [newer, older]) {
    const torn = Buffer.from(file)
    torn.writeUInt8(torn.readUInt8(page * PAGE + 16 + 20) ^ 1, page * PAGE + 16 + 20)
    t.notThrows(() => has(torn), `page ${page} is torn`)
  }
  file.fill(0, 16, 80).fill(0, PAGE + 16, PAGE + 80)
  t.throws(() => has(file), damaged)
})

test('whatever is wrong in a file is reported, and none makes the reader go on for ever', (t) => {
  const file = readFileSync(join(dataRoot(t, 'layers'), 'network/files/local-kv.db'))
  for (const data of [Buffer.alloc(0), Buffer.from('{}'), Buffer.alloc(100_000), file.subarray(0, 2 * PAGE)])
    t.throws(() => [...(openBolt(data, 'x.db').bucket('libnetwork')?.values() ?? [])], damaged)
  // Each byte behind the metas in turn is another one: a different answer or the one error, nothing else.
  let told = 0
  for (let at = 2 * PAGE; at < file.length; at += 97) {
    const broken = Buffer.from(file)
    broken.writeUInt8(file.readUInt8(at) ^ 0xff, at)
    try {
      t.true([...(openBolt(broken, 'x.db').bucket('libnetwork')?.values() ?? [])].length < 10_000)
    } catch (e) {
      told++
      if (!(e instanceof ShoalError) || e.code !== 'damagedDatabase') throw e
    }
  }
  t.true(told > 0)
  // A branch page that has itself below it.
  const root = Number(openRoot(file))
  const circle = Buffer.from(file)
  circle.writeUInt16LE(1, root * PAGE + 8)
  circle.writeUInt16LE(2, root * PAGE + 10)
  for (const i of [0, 1]) circle.writeBigUInt64LE(BigInt(root), root * PAGE + 16 + i * 16 + 8)
  t.throws(() => openBolt(circle, 'x.db').bucket('libnetwork'), { ...damaged, message: /is referenced twice/ })
})

/** Page of the root bucket, by the later meta. */
function openRoot(file: Buffer): bigint {
  const metas = [0, PAGE].map((at) => file.subarray(at + 16, at + 80))
  return metas.sort((a, b) => Number(b.readBigUInt64LE(48) - a.readBigUInt64LE(48)))[0]!.readBigUInt64LE(16)
}
