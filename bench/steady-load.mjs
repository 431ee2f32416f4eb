// npm run bench -- steady-load [--gb 11] [--rate 100] [--barriers] [--seconds 240] [--grow GIB] [--skip-baseline] [--dir DIR] [prepare|measure]:
// pgbench at a fixed rate on a volume of three times its data, which is aged as by a week of that rate, with a standby and restore points.
// The baseline is the same load on a copy in a plain directory. Each slow period is listed with its causes. With
// --barriers, each commit requests a snapshot, as a write through a gateway does. `prepare` needs no idle machine, and leaves the images in --dir for `measure`,
// which may have another --rate, and first adds --grow to the size. Needs Debian's postgresql, and 8 times the data in free space.
import { existsSync, statfsSync } from 'node:fs'
import { loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { volumeUsedPercent } from '../build/src/common/index.js'
import { pointIntervalMs } from '../build/src/common/rules/restore-points.js'
import { fail } from '../scripts/options.mjs'
import { percentile } from './lib.mjs'
import { Aging, dataBytesOf, describeSpace, HOUR_MS } from './volume/aging.mjs'
import { Barriers } from './volume/barriers.mjs'
import { diskWritesOf } from './volume/disk-writes.mjs'
import { Postgres } from './volume/postgres.mjs'
import { PostgresVolume } from './volume/postgres-volume.mjs'
import { Protection, RETENTION_MS } from './volume/protection.mjs'
import { SLOW_MS, Timeline } from './volume/slow-periods.mjs'

const number = (value) => ({ type: 'string', default: String(value) })
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    gb: number(11),
    rate: number(100),
    barriers: { type: 'boolean' },
    'skip-baseline': { type: 'boolean' },
    seconds: number(240),
    grow: number(0),
    dir: { type: 'string' },
  },
})
const [gb, rate, seconds] = [values.gb, values.rate, values.seconds].map(Number)
const [step] = positionals
if (step && !['prepare', 'measure'].includes(step)) fail(`no step "${step}": prepare, measure`)
if (Boolean(step) !== Boolean(values.dir)) fail('give both a step and --dir, or neither')
if (step === 'prepare' && existsSync(values.dir)) fail(`${values.dir} exists: remove it first`)
if (step === 'measure' && !existsSync(`${values.dir}/standby/volume.img`)) fail(`${values.dir} is not prepared`)

const WEEK_MS = 168 * HOUR_MS
/** The volume has no space for restore points that are older. */
const POINTS_MS = 3 * HOUR_MS
const WARM_UP_SECONDS = Math.ceil(seconds / 8)
/** As in the daemon. */
const BALANCE_CHECK_MS = 5000
/** The standby's interval that `shoal protect` sets. */
const INTERVAL_MS = 10_000
const SAMPLE_MS = 100

const volume = step ? new PostgresVolume(values.dir) : PostgresVolume.temporary('/var/tmp')
const protection = new Protection(volume)
const log = (text) => console.log(`${String(Math.round(performance.now() / 1000)).padStart(4)} s  ${text}`)

async function prepare() {
  const aging = new Aging(protection, rate)
  await aging.create(gb)
  log(`created: ${await describeSpace(protection)}`)
  await aging.withoutPoints(WEEK_MS - POINTS_MS)
  log(`aged: ${await describeSpace(protection)}`)
  await protection.copyToStandby()
  log('copied to the standby')
  await aging.withPoints(WEEK_MS, () => protection.sendSnapshot({ isUnchanged: true }))
  await volume.sh('btrfs filesystem sync standby/fs; btrfs subvolume sync standby/fs')
  log(`after a week: ${await describeSpace(protection)}; ${protection.deletions} deletions for space`)
}

/** Calls `work` every `intervalMs`, or as soon as it has ended, until the signal is aborted. */
async function repeat(intervalMs, signal, work) {
  while (!signal.aborted) {
    const dueMs = performance.now() + intervalMs
    await work()
    await sleep(Math.max(0, dueMs - performance.now()), null, { signal }).catch(() => {})
  }
}

/** Runs the load on a copy of the database in a plain directory. Returns the transactions after the warm-up. */
async function runBaseline() {
  const plain = new Postgres({ root: volume.root, data: `${volume.root}/plain` })
  try {
    await volume.sh(`cp -a --reflink=never ${volume.server.data} plain; sync --file-system plain`)
    for (const server of [plain, volume.server]) await server.dropCache()
    await plain.start()
    const warmMs = Date.now() + WARM_UP_SECONDS * 1000
    return (await plain.latencies(rate, WARM_UP_SECONDS + seconds)).filter(({ endMs }) => endMs >= warmMs)
  } finally {
    await plain.stop()
    await volume.sh('rm -rf plain; sync --file-system .')
  }
}

/** Runs pgbench beside the daemon's work. Returns what was recorded after the warm-up. */
async function runLoad() {
  const abort = new AbortController()
  const { signal } = abort
  const warmMs = Date.now() + WARM_UP_SECONDS * 1000
  const snapshots = []
  const barriers = new Barriers()
  const timeline = new Timeline()
  protection.traceIn(timeline)
  let parentMs = Date.now()
  let usedPercentMax = 0
  const sendSnapshot = async (options) => {
    const requestedMs = Date.now()
    const storedMs = await protection.sendSnapshot(options)
    if (requestedMs + storedMs >= warmMs)
      snapshots.push({ requestedMs, storedMs, ageMs: requestedMs + storedMs - parentMs })
    parentMs = requestedMs
  }
  const checkSpace = async () => {
    usedPercentMax = Math.max(usedPercentMax, volumeUsedPercent(await protection.space()))
  }
  // The first point is in the measured time, however short that is.
  const takePoints = async () => {
    await sleep(1000 * (WARM_UP_SECONDS + seconds / 4), null, { signal }).catch(() => {})
    protection.skipTo((protection.points().at(-1)?.createdMs ?? 0) + pointIntervalMs(RETENTION_MS))
    await repeat(pointIntervalMs(RETENTION_MS), signal, () => protection.takePoint())
  }
  const diskWrites = () => [volume.home, volume.standby].map(diskWritesOf)
  const writesWhenWarm = sleep(1000 * WARM_UP_SECONDS).then(diskWrites)
  const results = await Promise.allSettled(
    [
      volume.server.latencies(rate, WARM_UP_SECONDS + seconds, barriers.onCommit),
      values.barriers ? barriers.run(sendSnapshot, signal) : repeat(INTERVAL_MS, signal, sendSnapshot),
      repeat(BALANCE_CHECK_MS, signal, () => protection.balance()),
      repeat(1000, signal, checkSpace),
      repeat(SAMPLE_MS, signal, () => timeline.sampleWaits(volume.cgroup)),
      takePoints(),
    ].map((work) => work.finally(() => abort.abort())),
  )
  for (const { reason } of results) if (reason) throw reason
  const transactions = results[0].value.filter(({ endMs }) => endMs >= warmMs)
  const waitsMs = barriers.waits.filter(({ committedMs }) => committedMs >= warmMs).map(({ waitMs }) => waitMs)
  const before = await writesWhenWarm
  const writes = diskWrites().map(({ bytes, commits }, i) => ({
    bytes: bytes - before[i].bytes,
    commits: commits - before[i].commits,
  }))
  const slowPeriods = timeline.describe(transactions, warmMs)
  for (const { requestedMs, storedMs } of snapshots.filter(({ storedMs }) => values.barriers && storedMs > 1000)) {
    const work = timeline.describeWork(requestedMs, requestedMs + storedMs)
    slowPeriods.push(
      `${((requestedMs - warmMs) / 1000).toFixed(1)} s: a snapshot of ${Math.round(storedMs)} ms; ${work}`,
    )
  }
  return { transactions, slowPeriods, snapshots, waitsMs, writes, usedPercentMax, work: timeline.totals(warmMs) }
}

function describeTimes(valuesMs) {
  const [p50, p99, slowest] = [0.5, 0.99, 1].map((share) => percentile(valuesMs, share).toFixed(1))
  return `p50 ${p50} ms, p99 ${p99} ms, slowest ${slowest} ms, of ${valuesMs.length}`
}

function describeTransactions(transactions) {
  const latenciesMs = transactions.map(({ latencyMs }) => latencyMs)
  const above = (ms) => ((100 * latenciesMs.filter((value) => value > ms).length) / latenciesMs.length).toFixed(1)
  const shares = `${above(SLOW_MS)} % above ${SLOW_MS} ms, ${above(1000)} % above 1 s`
  return `${describeTimes(latenciesMs)}; ${shares}; load ${loadavg()[0].toFixed(1)}`
}

async function describeMetadata(image) {
  const { metadata, unallocatedBytes } = await image.allocation()
  const mib = (bytes) => Math.round(bytes / 2 ** 20)
  return `${mib(metadata.usedBytes)} of ${mib(metadata.totalBytes)} MiB used, ${mib(unallocatedBytes)} MiB unallocated`
}

async function measure() {
  for (const image of [volume.home, volume.standby]) await image.mount()
  await protection.load()
  // With the default of 5 minutes, the run would have no checkpoint.
  await volume.sh(`echo checkpoint_timeout=2min >>${volume.server.data}/postgresql.conf`)
  log(`${rate} transactions a second for ${seconds} s, after a warm-up of ${WARM_UP_SECONDS} s`)
  if (!values['skip-baseline']) log(`plain directory: ${describeTransactions(await runBaseline())}`)
  if (values.grow > 0)
    for (const image of [volume.home, volume.standby])
      await image.grow((await image.fileBytes()) + values.grow * 2 ** 30)
  const counts = await protection.readMetadata()
  log(`${counts.reduce((a, b) => a + b, 0)} extents in ${counts.length} files of the home`)
  await protection.balance()
  log(`the home's metadata: ${await describeMetadata(volume.home)}`)
  await volume.server.start()
  await protection.sendSnapshot()
  Object.assign(protection, { deletions: 0, timeFactor: 1 })
  const { transactions, slowPeriods, snapshots, waitsMs, writes, usedPercentMax, work } = await runLoad()
  for (const line of slowPeriods) console.log(`        slow at ${line}`)
  log(`protected volume: ${describeTransactions(transactions)}`)
  log(`the home's metadata: ${await describeMetadata(volume.home)}`)
  log(`from asking for a snapshot until it is stored: ${describeTimes(snapshots.map(({ storedMs }) => storedMs))}`)
  const perSnapshot = (amount) => (amount / snapshots.length).toFixed(1)
  log(`ms for each snapshot: ${work.map(([name, ms]) => `${name} ${perSnapshot(ms)}`).join(', ')}`)
  if (values.barriers) log(`the wait for the standby: ${describeTimes(waitsMs)}`)
  for (const [i, { bytes, commits }] of writes.entries()) {
    const megabytes = (bytes / 1e6 / seconds).toFixed(2)
    log(
      `written on the ${['home', 'standby'][i]}: ${megabytes} MB/s, in ${perSnapshot(commits)} commits for each snapshot`,
    )
  }
  log(`the standby's greatest age: ${(Math.max(...snapshots.map(({ ageMs }) => ageMs)) / 1000).toFixed(1)} s`)
  log(`home: ${await describeSpace(protection)}`)
  log(`at most ${Math.round(usedPercentMax)} % were used; ${protection.deletions} deletions for space`)
  const { blocks, bfree, bsize } = statfsSync(volume.standby.top)
  log(`standby: ${(((blocks - bfree) * bsize) / (await dataBytesOf(volume))).toFixed(2)} times the data`)
}

try {
  if (step !== 'measure') await prepare()
  if (step !== 'prepare') await measure()
} finally {
  await protection.stop().finally(() => (step ? volume.close() : volume.remove()))
}
