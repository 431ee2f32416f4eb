// npm run bench -- standby-rate [--gb 2] [--seconds 60] [--dir /var/tmp]: PostgreSQL's write rate on a fragmented volume, beside a
// plain directory's: without a standby, with a fixed and a lengthening interval, and without the standby's share of this machine.
// It uses the daemon's code for snapshots and intervals, without a network. Needs Debian's postgresql, and 4 times the size plus 12 GB.
import { statfsSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { newObjectId, VOLUME_NEARLY_FULL_PERCENT } from '../build/src/common/index.js'
import { ImageSnapshots } from '../build/src/runtime/volume/image-snapshots.js'
import { nextIntervalMs } from '../build/src/worker/volumes/standby/interval.js'
import { fragment } from './volume/fragment.mjs'
import { BYTES_PER_SCALE, Postgres } from './volume/postgres.mjs'
import { PostgresVolume } from './volume/postgres-volume.mjs'

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '2' },
    seconds: { type: 'string', default: '60' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const GIB = 2 ** 30
/** An hour at 200 transactions a second. */
const AGING_WRITES = 720_000
const WARM_UP_SNAPSHOTS = 3
const FIXED = { 'shoal.standby': '10s', 'shoal.failover.max-loss': '2m' }
const LENGTHENING = { ...FIXED, 'shoal.standby.max-interval': '1m' }

const volume = PostgresVolume.temporary(values.dir)
const { server } = volume
const plain = new Postgres({ root: volume.root, data: join(volume.root, 'plain'), port: 5433 })
const home = new ImageSnapshots(volume.home)
const standby = new ImageSnapshots(volume.standby)
let parent = { id: newObjectId(), requestedMs: performance.now() }

async function prepare(gb) {
  await plain.create(Math.ceil((gb * 1e9) / BYTES_PER_SCALE))
  await plain.stop('fast')
  await volume.home.create(Math.ceil(1.4 * gb + 4) * GIB)
  await volume.sh(`cp -a plain ${server.data}; sync`)
  await fragment(join(server.data, 'base'), AGING_WRITES)
  await home.take(parent.id, volume.withWriters)
  // The standby is a copy of the image, as after a move. A full send would defragment it.
  await home.mark({ id: parent.id, sealedBy: 'move' })
  await volume.unmount()
  const { file } = volume.standby
  await volume.sh(`dd if=${volume.home.file} of=${file} bs=8M iflag=direct oflag=direct; btrfstune -m ${file}`)
  // Three times the tables and the write-ahead log. The added part is sparse, so that both images fit on one disk.
  const sizeBytes = Math.ceil(3 * (gb + 1)) * GIB
  for (const image of [volume.home, volume.standby]) {
    await volume.sh(`truncate -s '>${sizeBytes}' ${image.file}`)
    await image.mount()
    await image.grow(await image.fileBytes())
  }
  for (const each of [plain, server]) await each.start()
}

async function receive(id, stream) {
  await standby.receive({ id, sealedBy: '' }, { stream })
  await standby.prune(id)
}

const discard = (_id, stream) => stream.forEach(() => {})

/** Takes a snapshot, and gives its stream to `sink`. */
async function transfer(sink) {
  const next = { id: newObjectId(), requestedMs: performance.now() }
  const { blocks, bfree, bavail, bsize } = statfsSync(volume.home.data)
  const spareBytes = (((blocks - bfree + bavail) * VOLUME_NEARLY_FULL_PERCENT) / 100 - (blocks - bfree)) * bsize
  let bytes = 0
  await home.take(next.id, volume.withWriters)
  const stream = Readable.from(home.send({ id: next.id, parentId: parent.id })).map((chunk) => {
    bytes += chunk.length
    return chunk
  })
  await sink(next.id, stream)
  await home.prune(next.id)
  const sinceParentMs = next.requestedMs - parent.requestedMs
  parent = next
  return { sinceParentMs, durationMs: performance.now() - next.requestedMs, bytes, spareBytes }
}

/** Returns the transactions a second over whole intervals. */
async function rateWithSnapshots(labels, sink) {
  const runInterval = async () => {
    const last = await transfer(sink)
    await sleep(Math.max(0, parent.requestedMs + nextIntervalMs(labels, last) - performance.now()))
    return Math.round((last.sinceParentMs + last.durationMs) / 1000)
  }
  await transfer(sink)
  return server.underLoad(async () => {
    for (let i = 0; i < WARM_UP_SNAPSHOTS; i++) await runInterval()
    const before = await server.transactions()
    const beganMs = performance.now()
    const ages = []
    while (ages.length < 2 || performance.now() - beganMs < values.seconds * 1000) ages.push(await runInterval())
    console.log(`  greatest ages: ${ages.join(', ')} s`)
    return Math.round((1000 * ((await server.transactions()) - before)) / (performance.now() - beganMs))
  })
}

async function plainRate() {
  await volume.sh('sync')
  await plain.dropCache()
  const rate = await plain.rate(15)
  await plain.sql('checkpoint')
  return rate
}

try {
  await prepare(Number(values.gb))
  console.log(`prepared ${values.gb} GB`)
  let before = await plainRate()
  for (const [name, measure] of Object.entries({
    'a snapshot every 10 s': () => rateWithSnapshots(FIXED, receive),
    'with max-interval=1m': () => rateWithSnapshots(LENGTHENING, receive),
    'every 10 s, the home alone': () => rateWithSnapshots(FIXED, discard),
    'no standby': async () => {
      await home.prune()
      await volume.usedMiB()
      return server.rate(30)
    },
  })) {
    await server.dropCache()
    const rate = await measure()
    await server.sql('checkpoint')
    const after = await plainRate()
    const ratio = ((2 * rate) / (before + after)).toFixed(2)
    console.log(`${name}: ${rate} tps, ${ratio} of plain (${before} and ${after} tps); load ${loadavg()[0].toFixed(1)}`)
    before = after
  }
} finally {
  await plain.stop()
  await volume.remove()
}
