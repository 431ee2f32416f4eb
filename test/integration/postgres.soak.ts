// npm run soak -- postgres [SCENARIO...]: examples/postgres on three hosts under steady writes. Prints the longest gap in
// writes for each scenario. Fails if an acknowledged row is lost, or fewer than two members of a service run.
import assert from 'node:assert/strict'
import { requireProgram } from '../support/skip.js'
import { fetchPackagesOf } from './examples/example.js'
import { Database, MEMBER_SERVICES } from './postgres/database.js'
import { deploy, SCENARIOS } from './postgres/scenarios.js'
import { Writer } from './postgres/writer.js'
import { lab, swarm } from './support.js'

/** A member is away for longer than this when it is replaced, since its first health check takes 5 s. */
const SAMPLE_MS = 1000
const DISK_BYTES = 6 * 2 ** 30

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(SCENARIOS)
for (const name of names) assert.ok(name in SCENARIOS, `no scenario ${name}: ${Object.keys(SCENARIOS).join(', ')}`)
requireProgram('psql')
const packages = fetchPackagesOf('postgres')
const db = new Database(await lab('postgres', '10.102.1', 3, 0, [], undefined, DISK_BYTES))

async function run(name: string, writer: Writer): Promise<void> {
  const report = async (what: string): Promise<void> =>
    console.log(`${what}: longest gap in writes ${((await writer.takeLongestGapMs()) / 1000).toFixed(1)} s`)
  const counts: number[] = []
  const sampler = setInterval(() => {
    // The managers do not answer during an election.
    for (const service of MEMBER_SERVICES)
      db.members(service).then(
        ({ length }) => counts.push(length),
        () => {},
      )
  }, SAMPLE_MS)
  try {
    await SCENARIOS[name]!(db, report)
    await db.untilHealthy()
  } finally {
    clearInterval(sampler)
  }
  await report(name)
  assert.ok(counts.length > 0 && Math.min(...counts) >= 2, `${name}: only ${Math.min(...counts)} members ran`)
  const acknowledged = [...writer.acknowledged]
  const stored = new Set((await db.sql('select id from writes')).split('\n').map(Number))
  assert.deepEqual(
    acknowledged.filter((id) => !stored.has(id)),
    [],
    'no acknowledged row is lost',
  )
}

let writer: Writer | undefined
try {
  await swarm(db.lab)
  await db.prepare(packages)
  await deploy(db)
  await db.untilHealthy()
  await db.sql('create table writes (id int primary key)')
  writer = new Writer(db.lab)
  await writer.takeLongestGapMs()
  console.log('deployed')
  for (const name of names) await run(name, writer)
  console.log(`none lost of ${writer.acknowledged.length} acknowledged rows`)
} catch (error) {
  const logs = [...MEMBER_SERVICES, 'db_primary'].map((name) => [
    'service',
    'logs',
    '--timestamps',
    '--tail',
    '30',
    name,
  ])
  for (const args of [['status'], ['stack', 'ps', '--no-trunc', 'db'], ...logs]) {
    const { stdout, stderr } = await db.shoal(args)
    console.log(stdout + stderr)
  }
  throw error
} finally {
  await writer?.stop()
  db.close()
  await db.lab.down()
}
