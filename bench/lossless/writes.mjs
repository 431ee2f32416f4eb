// pgbench at a fixed rate on the images of `steady-load prepare`. A write waits from its commit until the standby has stored it.
import { setTimeout as sleep } from 'node:timers/promises'
import { Barriers } from '../volume/barriers.mjs'
import { diskWritesOf } from '../volume/disk-writes.mjs'
import { PostgresVolume } from '../volume/postgres-volume.mjs'
import { Protection } from '../volume/protection.mjs'
import { Timeline } from '../volume/slow-periods.mjs'

const RATE = 20
/** The shortest that PostgreSQL allows. From the first checkpoint on, it writes as many pages as the transactions change. */
const CHECKPOINT_S = 30
/** The standby's interval that `shoal protect` sets. */
const INTERVAL_MS = 10_000

/** Runs `work` until the signal that it gets is aborted. It returns the waits. */
async function measure(protection, seconds, work) {
  const { home, standby } = protection.volume
  const [timeline, beganMs, before] = [new Timeline(), Date.now(), [home, standby].map(diskWritesOf)]
  protection.traceIn(timeline)
  let snapshots = 0
  const timesMs = await work(
    async (options) => {
      await protection.sendSnapshot(options)
      snapshots++
    },
    AbortSignal.timeout(1000 * seconds),
  )
  const elapsedS = (Date.now() - beganMs) / 1000
  const bytesPerS = [home, standby].map((image, i) => (diskWritesOf(image).bytes - before[i].bytes) / elapsedS)
  const steps = timeline.totals(beganMs).map(([name, ms]) => `${name} ${(ms / snapshots).toFixed(0)}`)
  return {
    timesMs,
    bytesPerS,
    notes: [`${(snapshots / elapsedS).toFixed(1)} snapshots a second; ms for each: ${steps.join(', ')}`],
  }
}

async function atInterval(sendSnapshot, signal) {
  while (!signal.aborted) await Promise.all([sendSnapshot(), sleep(INTERVAL_MS)])
  return []
}

/** Returns the waits, and what is written to the home's and the standby's disk, for each mode. */
export async function measureWrites(directory, seconds) {
  const volume = new PostgresVolume(directory)
  const protection = new Protection(volume)
  let barriers = null
  async function withBarriers(sendSnapshot, signal) {
    barriers = new Barriers()
    await barriers.run(sendSnapshot, signal)
    return barriers.waits.map(({ waitMs }) => waitMs)
  }
  async function run() {
    await atInterval(() => protection.sendSnapshot(), AbortSignal.timeout(1000 * CHECKPOINT_S - 1))
    const without = await measure(protection, CHECKPOINT_S - 1, atInterval)
    // The first snapshots have the changes of a whole interval.
    await withBarriers((options) => protection.sendSnapshot(options), AbortSignal.timeout(INTERVAL_MS))
    return { lossless: await measure(protection, seconds, withBarriers), '--no-lossless': without }
  }
  try {
    for (const image of [volume.home, volume.standby]) await image.mount()
    await protection.load()
    await volume.sh(`echo checkpoint_timeout=${CHECKPOINT_S}s >>${volume.server.data}/postgresql.conf`)
    await protection.readMetadata()
    await volume.server.start()
    await protection.sendSnapshot()
    const stop = new AbortController()
    const load = volume.server.atRate(RATE, () => barriers?.onCommit(), stop.signal)
    const [result] = await Promise.all([run().finally(() => stop.abort()), load])
    return result
  } finally {
    await protection.stop().finally(() => volume.close())
  }
}
