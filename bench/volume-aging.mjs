// npm run bench -- volume-aging [--gb 11] [--minutes 60] [--rate TPS] [--dir /var/tmp]: PostgreSQL under pgbench on the file system of a
// sized volume, whose snapshots go through a pipe to a second one every 10 s. Prints the throughput beside a plain directory's, and
// for each minute the standby's greatest age and the space in use. The rate begins at half of the maximum, and is halved whenever the
// age passes 60 s. Needs Debian's postgresql, and up to seven times the size in free space.
import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statfsSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { LayerTool } from '../build/src/runtime/snapshot/layer-tool.js'
import { VolumeImage } from '../build/src/runtime/volume/volume-image.js'
import { median } from './lib.mjs'

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '11' },
    minutes: { type: 'string', default: '60' },
    rate: { type: 'string' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const GIB = 2 ** 30
const BYTES_PER_SCALE = 15.7e6
const INTERVAL_MS = 10_000
const AGE_MAX_MS = 60_000
const PORTS = { plain: 5433, sized: 5434 }
const PROGRAMS = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`

const root = mkdtempSync(join(values.dir, 'shoal-aging-'))
chmodSync(root, 0o1777)
const tool = new LayerTool(resolve('build/native/shoal-layer'))
const images = ['home', 'standby'].map((name) => {
  mkdirSync(join(root, name))
  return new VolumeImage(join(root, name), tool)
})
const directories = { plain: join(root, 'plain'), sized: join(images[0].data, 'pg') }
const sh = async (script) =>
  (await promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { cwd: root })).stdout
const pg = (command) => sh(`setpriv --reuid postgres --regid postgres --clear-groups ${PROGRAMS}/${command}`)
const start = (name) =>
  pg(`pg_ctl -w -D ${directories[name]} -l ${name}.log -o '-c listen_addresses= -k ${root} -p ${PORTS[name]}' start`)
const stop = (name, mode) => pg(`pg_ctl -t 600 -D ${directories[name]} -m ${mode} stop`)
const pgbench = (name, flags) => pg(`pgbench -h ${root} -p ${PORTS[name]} ${flags} postgres`)
const throughput = async (name, flags) => Number(/^tps = (\d+)/m.exec(await pgbench(name, `-n -c 4 ${flags}`))[1])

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
  // Neither database may begin with more of its tables in memory.
  await sh(`find {plain,${directories.sized}}/base -size +8M -exec dd if={} iflag=nocache count=0 status=none ';'`)
  const rounds = []
  for (let i = 0; i < 5; i++) rounds.push([await throughput('plain', '-T 8'), await throughput('sized', '-T 8')])
  const ratio = median(rounds.map(([plain, sized]) => sized / plain)).toFixed(2)
  console.log(`${when}: ${ratio} of a plain directory; tps, plain/sized: ${rounds.map((r) => r.join('/')).join(' ')}`)
  return median(rounds.map(([, sized]) => sized))
}

async function age(firstRate) {
  let rate = firstRate
  let loweredAt = -2
  for (let minute = 1; minute <= Number(values.minutes) && !isOver; minute++) {
    greatestAgeMs = 0
    const tps = await throughput('sized', `-T 60 -R ${rate}`)
    const ageMs = Math.max(greatestAgeMs, performance.now() - copiedAt)
    const dataBytes = Number.parseInt(await sh(`du -sb ${directories.sized} || true`), 10)
    const space = images.map((image) => (usedBytes(image) / dataBytes).toFixed(2)).join(' and ')
    console.log(
      `minute ${minute}: ${tps} of ${rate} tps, age ${Math.round(ageMs / 1000)} s, space ${space} times ${(dataBytes / 1e9).toFixed(1)} GB, load ${loadavg()[0].toFixed(1)}`,
    )
    // The standby needs some time to catch up.
    if (ageMs > AGE_MAX_MS && minute > loweredAt + 4) [rate, loweredAt] = [Math.ceil(rate / 2), minute]
  }
  console.log(`aged, with snapshots and without a rate limit: ${await throughput('sized', '-T 30')} tps`)
  isOver = true
}

try {
  await pg('initdb -N plain')
  await start('plain')
  await pgbench('plain', `-q -i -s ${Math.ceil((values.gb * 1e9) / BYTES_PER_SCALE)}`)
  await stop('plain', 'fast')
  // The home has the size that the manual recommends. The standby begins smaller, so that both fit on one disk.
  await images[0].create(Math.ceil(Math.max(3 * values.gb, 1.4 * values.gb + 2)) * GIB)
  await images[1].create(Math.ceil(1.4 * values.gb + 2) * GIB)
  await sh(`cp -a plain ${directories.sized}; sync`)
  await sendSnapshot()
  console.log(`the first snapshot took ${Math.round((performance.now() - copiedAt) / 1000)} s`)
  for (const name of Object.keys(PORTS)) await start(name)
  const maximum = await compare('new')
  for (let i = 0; i < 2; i++) await sendSnapshot()
  await Promise.all([replicate(), age(Number(values.rate ?? Math.round(maximum / 2)))])
  await compare('aged')
} finally {
  isOver = true
  // One that was never started cannot be stopped.
  await Promise.allSettled(Object.keys(PORTS).map((name) => stop(name, 'immediate')))
  const devices = (await Promise.all(images.map((image) => image.unmount()))).flat()
  rmSync(root, { recursive: true })
  for (const device of devices) await tool.run('loop-remove', ['--source', device])
}
