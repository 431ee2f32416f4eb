// npm run bench -- restore-points [--rounds 9] [--scale 20] [--points 24] [--seconds 10] [--dir /var/tmp]: what restore points cost
// PostgreSQL on a volume with a standby. Two equal volumes take turns with pgbench, and each run has one snapshot that is sent to a
// standby. One of them keeps --points points, and replaces one in every third run, which is ten times as often as a daemon does.
// At the end it times the restore of the oldest point. Needs Debian's postgresql.
import { loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { newObjectId, systemClock } from '../build/src/common/index.js'
import { ImagePoints } from '../build/src/runtime/volume/image-points.js'
import { median } from './lib.mjs'
import { PostgresVolume } from './volume/postgres-volume.mjs'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '9' },
    scale: { type: 'string', default: '20' },
    points: { type: 'string', default: '24' },
    seconds: { type: 'string', default: '10' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const plain = PostgresVolume.temporary(values.dir)
const kept = PostgresVolume.temporary(values.dir)
const points = new ImagePoints(kept.home)
const ids = []

async function takePoint() {
  const id = newObjectId()
  await points.take(id, kept.withWriters, () => ({ id, createdMs: Date.now() }))
  if (ids.push(id) > values.points) await points.remove([ids.shift()])
}

/** Returns the transactions a second. */
async function measure(volume, round) {
  const snapshots = async () => {
    await sleep(values.seconds * 200)
    await volume.sendSnapshot({ freezes: true })
    if (volume === kept && round % 3 === 0) await takePoint()
  }
  return (await Promise.all([volume.server.rate(values.seconds), snapshots()]))[0]
}

try {
  for (const volume of [plain, kept]) await volume.start(Number(values.scale))
  for (let i = 0; i < values.points; i++) {
    for (const volume of [plain, kept]) {
      await volume.server.pgbench('-n -c 4 -t 100')
      await volume.server.sql('checkpoint')
      await volume.sendSnapshot({ freezes: true })
    }
    await takePoint()
  }
  const ratios = []
  for (let i = 0; i < values.rounds; i++) {
    const rates = new Map()
    for (const volume of i % 2 ? [kept, plain] : [plain, kept]) rates.set(volume, await measure(volume, i))
    ratios.push(rates.get(kept) / rates.get(plain))
    console.log(`without ${rates.get(plain)}, with points ${rates.get(kept)} tps; load ${loadavg()[0].toFixed(1)}`)
  }
  const [middle, low, high] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((r) => r.toFixed(2))
  console.log(`with / without: ${middle} (${low} to ${high})`)
  console.log(`used: ${await plain.usedMiB()} MiB without, ${await kept.usedMiB()} MiB with ${ids.length} points`)

  await kept.server.stop()
  const startMs = performance.now()
  await points.prepareRestore({ id: 'restore', pointId: ids[0], members: [] }, systemClock)
  await takePoint()
  await points.applyRestore('restore')
  await points.discardRestore()
  console.log(`restore on the home: ${Math.round(performance.now() - startMs)} ms`)
} finally {
  for (const volume of [plain, kept]) await volume.remove()
}
