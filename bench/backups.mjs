// npm run bench -- backups [--gb 10] [--rate 200] [--minutes 5] [--rounds 3]: backs up PostgreSQL to a directory every few minutes,
// in the mode `pause`, while pgbench sends it so many transactions a second. They change rows all over its largest table.
import { mkdtempSync, rmSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { succeeds } from '../build/test/integration/backup-kit.js'
import { fetchPackages, Shop } from '../build/test/integration/shop/shop.js'
import { call, clock, header, median, running, SHOALD, swarm, until, withLab } from './lib.mjs'

const number = (value) => ({ type: 'string', default: String(value) })
const { values } = parseArgs({ options: { gb: number(10), rate: number(200), minutes: number(5), rounds: number(3) } })
const [gb, rate, minutes, rounds] = [values.gb, values.rate, values.minutes, values.rounds].map(Number)
/** The size of pgbench's tables and indexes for each unit of --scale. */
const SCALE_BYTES = 15.7e6
const LOAD = `exec pgbench --no-vacuum --client 4 --rate ${rate} --time 100000 --progress 1 2>/tmp/progress`

async function deploy(lab, host) {
  const { registry } = lab.plan
  const shop = new Shop(lab)
  try {
    await shop.prepareBaseImages(fetchPackages())
    const base = ['--build-arg', `BASE_IMAGE=${registry}/debian`]
    await succeeds(host, ['build', '-q', '-t', `${registry}/db`, '--target', 'db', ...base, 'examples/shop'])
  } finally {
    shop.close()
  }
  await succeeds(host, ['secret', 'create', 'db_password', '-'], 'only-for-the-lab')
  const mount = 'src=db,dst=/var/lib/postgresql/data,volume-label=shoal.backup.max-pause=10m'
  const flags = ['--detach', '--name', 'db', '--secret', 'db_password', '--mount', mount]
  await succeeds(host, ['service', 'create', ...flags, `${registry}/db`])
  await running(host, 'db', 1, 120)
  const scale = String(Math.round((gb * 1e9) / SCALE_BYTES))
  await succeeds(host, ['exec', 'db.1', 'pgbench', '--initialize', '--quiet', '--scale', scale])
  await succeeds(host, ['exec', 'db.1', 'psql', '-c', 'checkpoint'])
}

/** Runs one backup, and prints its figures. */
async function backUp(host, title) {
  await succeeds(host, ['backup', 'run', 'db'])
  const [job] = await call(host.socket, 'GET', '/shoal/backups/runs?volume=db')
  const run = job.Runs.toSorted((a, b) => a.StartedAt.localeCompare(b.StartedAt)).at(-1)
  const figures = {
    seconds: (Date.parse(run.EndedAt) - Date.parse(run.StartedAt)) / 1000,
    paused: run.Paused / 1e9,
    addedMb: run.Added / 1e6,
  }
  console.log(`${title}, ${(run.Snapshot.Size / 1e9).toFixed(1)} GB: ${describe(figures)}`)
  return figures
}

const describe = ({ seconds, paused, addedMb }) =>
  `${seconds.toFixed(1)} s, paused for ${paused.toFixed(1)} s, added ${addedMb.toFixed(0)} MB`

header(`backups of a database of ${gb} GB with ${rate} transactions a second, every ${minutes} minutes`)
const target = mkdtempSync('/var/tmp/shoal-bench-backups-')
try {
  await withLab({ name: 'bback', subnet: '10.89.8', engine: SHOALD }, async (lab) => {
    const [host] = lab.plan.hosts
    await swarm(lab)
    await deploy(lab, host)
    await succeeds(host, ['backup', 'target', 'add', 'disk', target])
    await succeeds(host, ['exec', '--detach', 'db.1', 'sh', '-c', LOAD])
    const progress = () => succeeds(host, ['exec', 'db.1', 'tail', '-n', '1', '/tmp/progress'])
    await until('pgbench runs', 60, async () => (await progress()).startsWith('progress'))
    const begunMs = clock.monotonic()
    await backUp(host, 'first')
    const later = []
    for (let round = 1; round <= rounds; round++) {
      await clock.sleep(Math.max(0, begunMs + round * minutes * 60_000 - clock.monotonic()))
      console.log(`  ${await progress()}`)
      later.push(await backUp(host, `after ${round * minutes} minutes`))
    }
    const medians = Object.keys(later[0]).map((key) => [key, median(later.map((figures) => figures[key]))])
    console.log(`median of the later ones: ${describe(Object.fromEntries(medians))}`)
  })
} finally {
  rmSync(target, { recursive: true })
}
