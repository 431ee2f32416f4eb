// npm run record:interface [-- CHECKOUT VERSION]: replaces the list with that of this release, or of another built checkout.

import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { clock } from '../integration/support.js'
import { Cluster } from './cluster.js'
import { columnEntries } from './columns.js'
import { declaredEntries } from './declared.js'
import {
  describeMissing,
  formatList,
  isDocumented,
  listFile,
  missingEntries,
  recordedEntries,
  recordedVersion,
} from './interface-list.js'
import { createObjects } from './objects.js'
import { observedEntries } from './observed.js'

/** Long enough for the periodic reports of nodes, such as their usage. */
const SETTLE_MS = 15_000

const args = process.argv.slice(2)
if (args.length !== 0 && (args.length !== 2 || !/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(args[1]!))) {
  console.error('usage: npm run record:interface [-- CHECKOUT VERSION]')
  process.exit(1)
}
const [checkout = '.', version = JSON.parse(readFileSync('package.json', 'utf8')).version as string] = args

const entries = await declaredEntries(checkout)
const cluster = await Cluster.up({ name: 'irecord', subnet: '10.97.62', checkout, managers: 1, workers: 0 })
try {
  await createObjects(cluster)
  // A field that shows only while something is in progress would make the test flaky.
  const first = new Set(await observedEntries(cluster))
  await clock.sleep(SETTLE_MS)
  entries.push(...(await observedEntries(cluster)).filter((e) => first.has(e)))
  entries.push(...(await columnEntries(cluster)))
} finally {
  await cluster.down()
}

const earlier = recordedEntries()
const apiReference = readFileSync(join(checkout, 'docs/api.md'), 'utf8')
const documented = new Set(entries.filter((e) => isDocumented(e, apiReference)))
rmSync(listFile(recordedVersion()))
writeFileSync(listFile(version), formatList(documented))
console.log(`${listFile(version)}: ${documented.size} entries`)
const missing = missingEntries(earlier, entries)
if (missing.length > 0) {
  console.error(describeMissing(missing))
  process.exitCode = 1
}
