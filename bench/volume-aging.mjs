// npm run bench -- volume-aging [--gb 11] [--minutes 60] [--rate TPS] [--dir /var/tmp]: PostgreSQL under pgbench on the file system of a
// sized volume, whose snapshots go through a pipe to a second one every 10 s. Prints the throughput beside a plain directory's, and
// for each minute the standby's greatest age and the space in use. The rate begins at half of the maximum, and is halved whenever the
// age passes 60 s. Needs Debian's postgresql, and up to seven times the size in free space.

import { chmodSync, mkdirSync, mkdtempSync, rmSync, statfsSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { LayerTool } from '../build/src/runtime/snapshot/layer-tool.js'
import { VolumeImage } from '../build/src/runtime/volume/volume-image.js'
import { median } from './lib.mjs'
import { BYTES_PER_SCALE, Postgres, shell } from './volume/postgres.mjs'

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '11' },
    minutes: { type: 'string', default: '60' },
    rate: { type: 'string' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const GIB = 2 ** 30
const INTERVAL_MS = 10_000
const AGE_MAX_MS = 60_000

const root = mkdtempSync(join(values.dir, 'shoal-aging-'))
chmodSync(root, 0o1777)
const tool = new LayerTool(resolve('build/native/shoal-layer'))
const images = ['home', 'standby'].map((name) => {
  mkdirSync(join(root, name))
  return new VolumeImage(join(root, name), tool)
})
const servers = {
  plain: new Postgres({ root, data: join(root, 'plain'), port: 5433 }),
  sized: new Postgres({ root, data: join(images[0].data, 'pg') }),
}
const sh = (script) => shell(root, script)

function usedBytes(image) {
  const { blocks, bfree, bsize } = statfsSync(image.data)
  return (blocks - bfree) * bsize
}

let snapshots = 0
/** When the standby's newest snapshot was requested. */
let copiedAt = 0
let greatestAgeMs = 0
let isOver = false

async function sendSnapshot() {
  const requestedAt = performance.now()
  const [previous, next] = [snapshots, ++snapshots].map((n) => `fs/snapshots/${n}`)
  await sh(`btrfs subvolume snapshot -r home/fs/live home/${next}
    btrfs send -q ${snapshots > 1 ? `-p home/${previous}` : ''} home/${next} | btrfs receive standby/fs/snapshots`)
  await images[1].flush()
  greatestAgeMs = Math.max(greatestAgeMs, performance.now() - copiedAt)
  copiedAt = requestedAt
  if (snapshots > 1) await sh(`btrfs subvolume delete {home,standby}/${previous}`)
}

async function replicate() {
  while (!isOver) {
    await sleep(Math.max(0, copiedAt + INTERVAL_MS - performance.now()))
    await sendSnapshot()
    for (const image of images) {
      const sizeBytes = await image.fileBytes()
      if (usedBytes(image) > 0.8 * sizeBytes) await image.grow(sizeBytes + GIB)
    }
  }
}

/** Returns the sized volume's transactions a second. */
async function compare(when) {
  for (const server of Object.values(servers)) await server.dropCache()
  const rounds = []
  for (let i = 0; i < 5; i++) rounds.push([await servers.plain.rate(8), await servers.sized.rate(8)])
  const ratio = median(rounds.map(([plain, sized]) => sized / plain)).toFixed(2)
  console.log(`${when}: ${ratio} of a plain directory; tps, plain/sized: ${rounds.map((r) => r.join('/')).join(' ')}`)
  return median(rounds.map(([, sized]) => sized))
}

async function age(firstRate) {
  let rate = firstRate
  let loweredAt = -2
  for (let minute = 1; minute <= Number(values.minutes) && !isOver; minute++) {
    greatestAgeMs = 0
    const tps = await servers.sized.rate(60, `-R ${rate}`)
    const ageMs = Math.max(greatestAgeMs, performance.now() - copiedAt)
    const dataBytes = Number.parseInt(await sh(`du -sb ${servers.sized.data} || true`), 10)
    const space = images.map((image) => (usedBytes(image) / dataBytes).toFixed(2)).join(' and ')
    console.log(
      `minute ${minute}: ${tps} of ${rate} tps, age ${Math.round(ageMs / 1000)} s, space ${space} times ${(dataBytes / 1e9).toFixed(1)} GB, load ${loadavg()[0].toFixed(1)}`,
    )
    // The standby needs some time to catch up.
    if (ageMs > AGE_MAX_MS && minute > loweredAt + 4) [rate, loweredAt] = [Math.ceil(rate / 2), minute]
  }
  console.log(`aged, with snapshots and without a rate limit: ${await servers.sized.rate(30)} tps`)
  isOver = true
}

try {
  await servers.plain.create(Math.ceil((values.gb * 1e9) / BYTES_PER_SCALE))
  await servers.plain.stop('fast')
  // The home has the size that the manual recommends. The standby begins smaller, so that both fit on one disk.
  await images[0].create(Math.ceil(Math.max(3 * values.gb, 1.4 * values.gb + 2)) * GIB)
  await images[1].create(Math.ceil(1.4 * values.gb + 2) * GIB)
  await sh(`cp -a plain ${servers.sized.data}; sync`)
  await sendSnapshot()
  console.log(`the first snapshot took ${Math.round((performance.now() - copiedAt) / 1000)} s`)
  for (const server of Object.values(servers)) await server.start()
  const maximum = await compare('new')
  for (let i = 0; i < 2; i++) await sendSnapshot()
  await Promise.all([replicate(), age(Number(values.rate ?? Math.round(maximum / 2)))])
  await compare('aged')
} finally {
  isOver = true
  for (const server of Object.values(servers)) await server.stop()
  const devices = (await Promise.all(images.map((image) => image.unmount()))).flat()
  rmSync(root, { recursive: true })
  for (const device of devices) await tool.run('loop-remove', ['--source', device])
}
