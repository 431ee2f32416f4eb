// npm run soak -- volume-failover [--rounds 5] [--parallel 8] [SCENARIO...]: a volume with a standby through power failures,
// partitions, crashes and full disks, with a client on every host. Fails if two copies acknowledge at once, more is lost than
// Shoal reports, or a database fails its integrity check. Needs Debian's postgresql, mariadb-server and sqlite3.
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { requireBtrfs } from '../support/btrfs.js'
import type { Figures } from './volume-failover/round.js'
import { SCENARIOS } from './volume-failover/scenarios.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { rounds: { type: 'string', default: '5' }, parallel: { type: 'string', default: '8' } },
})
for (const [flag, value] of Object.entries(values))
  assert.match(value, /^[1-9]\d*$/, `--${flag} ${value}: give a count`)
const queue = positionals.length > 0 ? [...new Set(positionals)] : Object.keys(SCENARIOS)
for (const name of queue) assert.ok(name in SCENARIOS, `no scenario ${name}: ${Object.keys(SCENARIOS).join(', ')}`)
requireBtrfs()

const dir = mkdtempSync('build/volume-failover-')
const results = new Map<string, Figures[]>(queue.map((name) => [name, []]))
// The scenarios get the signal too, and remove their labs.
process.on('SIGINT', () => queue.splice(0))

/** Each has a process of its own, so that a blocking call of one does not delay the clients of another. */
async function runScenario(name: string): Promise<void> {
  const args = [name, values.rounds, join(dir, name)]
  const child = fork(new URL('volume-failover/run.js', import.meta.url), args, { serialization: 'advanced' })
  child.on('message', (figures: Figures) => {
    console.log(`${name} ${results.get(name)!.push(figures)}: ${summary([figures])}; load ${loadavg()[0]!.toFixed(0)}`)
  })
  const [status] = await once(child, 'exit')
  if (status !== 0) process.exitCode = 1
}

/** The median and the range of each figure. */
function summary(rounds: readonly Figures[]): string {
  const texts = (['downtime', 'loss', 'bound'] as const).flatMap((key) => {
    const all = rounds.flatMap((figures) => figures[key] ?? []).sort((a, b) => a - b)
    const [min, median, max] = [0, all.length >> 1, -1].map((i) => all.at(i)?.toFixed(1))
    return all.length === 0 ? [] : `${key} ${median} s${all.length > 1 ? ` (${min} to ${max})` : ''}`
  })
  return texts.join(', ')
}

await Promise.all(
  Array.from({ length: Number(values.parallel) }, async () => {
    while (queue.length > 0) await runScenario(queue.shift()!)
  }),
)
for (const [name, rounds] of results)
  console.log(`${name.padEnd(25)} ${rounds.length} of ${values.rounds} passed  ${summary(rounds)}`)
if (!process.exitCode) rmSync(dir, { recursive: true })
