// npm run soak -- container-races [ROUNDS] [SEED] [--dockerd]: overlapping requests to containers, and daemon kills.
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { seededRng } from '../../src/common/index.js'
import { soakSeed } from '../support/seed.js'
import { DOCKERD_FLAGS, Engine } from './engine.js'
import { findDockerd, wholeNumber } from './options.js'
import { Round, WINDOW_MAX_MS } from './race-round.js'

const CONTAINERS_AT_ONCE = 10
const BATCHES_PER_KILL = 8

const { values, positionals } = parseArgs({ allowPositionals: true, options: { dockerd: { type: 'boolean' } } })
const count = wholeNumber('number of rounds', positionals[0] ?? '2000')
const firstSeed = wholeNumber('seed', positionals[1] ?? String(soakSeed()))
const isDockerd = values.dockerd === true
const interrupt = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort())

const daemon = isDockerd
  ? { daemon: findDockerd(), flags: DOCKERD_FLAGS }
  : { daemon: resolve('bin/shoald'), flags: [] }
const engine = await Engine.up({ name: `cr${process.pid.toString(36)}`, subnet: '10.105.0', ...daemon })
const host = engine.lab.host('m1')
const totals = { firstSeed, rounds: 0, daemonKills: 0, failedRounds: 0 }
try {
  // The lab takes a host without processes for one that is off.
  await Round.startIdleContainer(host.socket)
  for (let batch = 1; totals.rounds < count && !interrupt.signal.aborted; batch++) {
    const seed = firstSeed + totals.rounds
    const hasCrash = batch % BATCHES_PER_KILL === 0
    const length = Math.min(CONTAINERS_AT_ONCE, count - totals.rounds)
    const rounds = Array.from({ length }, (_, i) => new Round(host.socket, seed + i, { hasCrash, isDockerd }))
    await Promise.all(rounds.map((round) => round.prepare()))
    const races = Promise.all(rounds.map((round) => round.race()))
    if (hasCrash) {
      await sleep(seededRng(seed).random() * WINDOW_MAX_MS)
      await engine.lab.killDaemon(host)
      await races
      await engine.lab.startDaemon(host)
      totals.daemonKills++
    }
    await races
    const reports = (await Promise.all(rounds.map((round) => round.check()))).filter((report) => report !== null)
    for (const report of reports) console.log(report)
    totals.failedRounds += reports.length
    totals.rounds += length
    if (batch % 20 === 0) console.log(`${totals.rounds} rounds`)
  }
} finally {
  await engine.down()
}
console.log(JSON.stringify(totals))
process.exit(totals.failedRounds > 0 || interrupt.signal.aborted ? 1 : 0)
