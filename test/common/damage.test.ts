import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import {
  correctChecksummedJson,
  parseWithChecksum,
  Quarantine,
  RecordDatabase,
  rewriteRecords,
  salvageRecords,
  stringifyWithChecksum,
} from '../../src/common/index.js'
import { testSeed } from '../support/seed.js'

const seed = testSeed()

function scratch(t: ExecutionContext): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-damage-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

function flipped(bytes: Buffer, bit: number): Buffer {
  const copy = Buffer.from(bytes)
  copy[bit >> 3]! ^= 1 << (bit & 7)
  return copy
}

const databaseAt = (path: string): RecordDatabase<string> => new RecordDatabase({ path, scratchDir: tmpdir() })
const fileIn = (path: string, pattern: RegExp): string => join(path, readdirSync(path).find((n) => pattern.test(n))!)
const contentOf = (path: string): Buffer[] => readdirSync(path).map((n) => readFileSync(join(path, n)))
const keysOf = async (path: string): Promise<string[]> => [...(await salvageRecords(path)).records.keys()].sort()

async function readWithLevelDb(path: string): Promise<Map<string, string>> {
  const database = databaseAt(path)
  const records = new Map(await database.open())
  await database.close()
  return records
}

/** A compressed table of several blocks, and a log with a deletion and with a record that spans two blocks. */
async function populated(t: ExecutionContext): Promise<{ path: string; expected: Map<string, Buffer> }> {
  const path = join(scratch(t), 'db')
  const expected = new Map<string, Buffer>()
  for (const where of ['table', 'log']) {
    const database = databaseAt(path)
    await database.open()
    for (let n = 0; n < 30; n++) {
      const value = `value ${n} of the ${where}; `.repeat(n === 7 ? 2000 : 20)
      await database.write([{ key: `${where}${n}`, value }], n % 10 === 0)
      expected.set(`${where}${n}`, Buffer.from(JSON.stringify(value)))
    }
    await database.write([{ key: 'table3' }], false)
    expected.delete('table3')
    await database.close()
  }
  return { path, expected }
}

const sorted = (records: Map<string, Buffer>): string[] => [...records].map(([k, v]) => `${k}=${v}`).sort()

test('a flipped bit in any file of a database is detected and corrected', async (t) => {
  t.timeout(120_000)
  const { path, expected } = await populated(t)
  t.like(await salvageRecords(path), { damage: [], hasLoss: false })
  for (const pattern of [/^CURRENT$/, /^MANIFEST/, /\.ldb$/, /\.log$/]) {
    const file = fileIn(path, pattern)
    const bytes = readFileSync(file)
    const bits = bytes.length * 8
    // Headers and footers get more attention than the rest.
    const chosen = Array.from({ length: 40 }, (_, i) => [
      (seed + i * 7) % 128,
      bits - 1 - ((seed + i * 11) % Math.min(bits, 400)),
      (seed + i * 104_729) % bits,
    ])
    for (const bit of chosen.flat()) {
      writeFileSync(file, flipped(bytes, bit))
      const found = await salvageRecords(path)
      const what = `${file}, bit ${bit}, seed ${seed}`
      t.like(found, { damage: [{ file }], hasLoss: false }, what)
      t.true(found.corrected.get(file)?.equals(bytes), what)
      t.is(sorted(found.records).join(), sorted(expected).join(), what)
    }
    writeFileSync(file, bytes)
  }
})

test('a damaged database is not opened or changed, and its rewritten copy has all records', async (t) => {
  const { path, expected } = await populated(t)
  const log = fileIn(path, /\.log$/)
  writeFileSync(log, flipped(readFileSync(log), 1600))
  const before = contentOf(path)
  const message = /\.log is damaged: checksum mismatch at offset 0; nothing was removed; .*shoald --repair/
  await t.throwsAsync(databaseAt(path).open(), { code: 'damaged', message })
  t.deepEqual(contentOf(path), before)
  const quarantine = new Quarantine(join(path, '..'), 0)
  await rewriteRecords(path, (await salvageRecords(path)).records, quarantine)
  t.deepEqual([...(await readWithLevelDb(path)).keys()].sort(), [...expected.keys()].sort())
  t.deepEqual(contentOf(join(quarantine.dir, 'db')), before)
})

test('overwritten bytes lose only the records in them', async (t) => {
  const { path, expected } = await populated(t)
  const all = [...expected.keys()].sort()
  const overwrite = async (pattern: RegExp, offset: number, fill: number): Promise<string[]> => {
    const file = fileIn(path, pattern)
    const bytes = readFileSync(file)
    const from = offset < 0 ? bytes.length + offset : offset
    writeFileSync(file, Buffer.from(bytes).fill(fill, from, from + 20))
    t.like(await salvageRecords(path), { damage: [{ file }], hasLoss: true })
    const left = await keysOf(path)
    writeFileSync(file, bytes)
    return all.filter((key) => !left.includes(key))
  }
  t.deepEqual(await overwrite(/\.log$/, 0, 0x55), ['log0'])
  t.deepEqual(await overwrite(/\.log$/, 0, 0), ['log0'])
  t.deepEqual(await overwrite(/^MANIFEST/, 10, 0x55), [])
  t.deepEqual(await overwrite(/\.ldb$/, -20, 0x55), [], 'the footer')
  t.deepEqual(await overwrite(/\.ldb$/, -75, 0x55), [], 'the index')
  const lost = await overwrite(/\.ldb$/, 10, 0x55)
  t.true(lost.includes('table0') && lost.length < 15, String(lost))
})

test('a truncated or missing file is damage', async (t) => {
  const { path } = await populated(t)
  const copy = `${path}-copy`
  for (const pattern of [/^CURRENT$/, /^MANIFEST/, /\.ldb$/, /\.log$/])
    for (const share of [0, 0.5, 0.99, null]) {
      rmSync(copy, { recursive: true, force: true })
      cpSync(path, copy, { recursive: true })
      const file = fileIn(copy, pattern)
      if (share === null) rmSync(file)
      else truncateSync(file, Math.floor(statSync(file).size * share))
      await t.throwsAsync(databaseAt(copy).open(), { code: 'damaged' }, `${pattern}, ${share}`)
    }
})

test('after a power failure, writes that were not synced may be torn or have holes', async (t) => {
  const path = join(scratch(t), 'db')
  const database = databaseAt(path)
  await database.open()
  await database.write([{ key: 'synced', value: 'kept' }], true)
  const synced = statSync(fileIn(path, /\.log$/)).size
  for (let n = 0; n < 20; n++) await database.write([{ key: `k${n}`, value: 'x'.repeat(1000) }], false)
  const crashes: ((log: Buffer) => Buffer)[] = [
    (log) => log.subarray(0, synced + 3),
    (log) => log.subarray(0, synced + 5000),
    (log) => log.fill(0, synced),
    (log) => log.fill(0, 4096, 8192),
  ]
  for (const [n, crash] of crashes.entries()) {
    const copy = `${path}-${n}`
    cpSync(path, copy, { recursive: true })
    const log = fileIn(copy, /\.log$/)
    writeFileSync(log, crash(readFileSync(log)))
    const next = databaseAt(copy)
    t.is(new Map(await next.open()).get('synced'), 'kept')
    await next.write([{ key: 'later', value: 'kept' }], true)
    await next.close()
    t.is((await readWithLevelDb(copy)).get('later'), 'kept')
  }
  await database.close()
})

test('every flipped bit of a JSON record is detected and corrected', (t) => {
  const record = { name: 'größe', driver: 'local', options: { o: 'addr=10.0.0.1' }, createdMs: 1700000000000 }
  const bytes = Buffer.from(stringifyWithChecksum(record))
  t.deepEqual(parseWithChecksum(bytes), record)
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    t.throws(() => parseWithChecksum(flipped(bytes, bit)), { code: 'damaged' }, `bit ${bit}`)
    t.true(correctChecksummedJson(flipped(bytes, bit))?.equals(bytes), `bit ${bit}`)
  }
  t.is(correctChecksummedJson(flipped(flipped(bytes, 90), 200)), null)
})

test('JSON records without a checksum, or with a line ending, are read', (t) => {
  t.deepEqual(parseWithChecksum('{\n "a": 1\n}'), { a: 1 })
  t.deepEqual(parseWithChecksum(`${stringifyWithChecksum({ a: 1 })}\r\n`), { a: 1 })
  t.deepEqual(parseWithChecksum(stringifyWithChecksum({})), {})
  for (const text of ['', 'null', '[]', '{"a":', '\0\0\0']) t.throws(() => parseWithChecksum(text), { code: 'damaged' })
})
