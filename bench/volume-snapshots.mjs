// npm run bench -- volume-snapshots [--rounds 9] [--scale 20] [--flushoncommit] [--dir /var/tmp]: what it costs to freeze PostgreSQL for
// the snapshots of a sized volume. Runs of pgbench take 10 s, and each has one snapshot that is sent to a standby. They alternate
// between a plain btrfs snapshot and Shoal's; --flushoncommit adds plain ones with that mount option. Needs Debian's postgresql.
import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmdirSync, rmSync } from 'node:fs'
import { loadavg } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { freezerHierarchy } from '../build/src/runtime/freezer.js'
import { LayerTool } from '../build/src/runtime/snapshot/layer-tool.js'
import { VolumeImage } from '../build/src/runtime/volume/volume-image.js'
import { median } from './lib.mjs'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '9' },
    scale: { type: 'string', default: '20' },
    flushoncommit: { type: 'boolean' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const PROGRAMS = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`
const MODES = ['plain', 'frozen', ...(values.flushoncommit ? ['flushoncommit'] : [])]

const root = mkdtempSync(join(values.dir, 'shoal-snapshots-'))
chmodSync(root, 0o1777)
const cgroup = join((await freezerHierarchy()).path, basename(root))
const tool = new LayerTool(resolve('build/native/shoal-layer'))
const [home, standby] = ['home', 'standby'].map((name) => {
  mkdirSync(join(root, name))
  return new VolumeImage(join(root, name), tool)
})
const data = join(home.data, 'pg')
const sh = async (script) =>
  (await promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { cwd: root })).stdout
const asPostgres = (command) => `setpriv --reuid postgres --regid postgres --clear-groups ${PROGRAMS}/${command}`
const pgbench = (flags) => sh(asPostgres(`pgbench -h ${root} ${flags} postgres`))

let snapshots = 0
const pausesMs = []

async function sendSnapshot(mode) {
  const [previous, next] = [snapshots, ++snapshots].map((n) => `fs/snapshots/${n}`)
  const withWriters = (_device, snapshot) => snapshot([cgroup])
  if (mode === 'frozen')
    pausesMs.push(await home.snapshotTo(join(root, 'home', next), { isReadOnly: true, withWriters }))
  else await sh(`btrfs subvolume snapshot -r home/fs/live home/${next}; btrfs subvolume list -o home/fs/live`)
  await sh(
    `btrfs send -q ${snapshots > 1 ? `-p home/${previous}` : ''} home/${next} | btrfs receive standby/fs/snapshots`,
  )
  await standby.flush()
  if (snapshots > 1) await sh(`btrfs subvolume delete {home,standby}/${previous}`)
}

/** Transactions a second. */
async function measure(mode) {
  if (values.flushoncommit) await sh(`mount -o remount,${mode === 'flushoncommit' ? '' : 'no'}flushoncommit home/fs`)
  const [output] = await Promise.all([pgbench('-n -c 4 -T 10'), sleep(2000).then(() => sendSnapshot(mode))])
  return Number(/^tps = (\d+)/m.exec(output)[1])
}

try {
  mkdirSync(cgroup)
  for (const image of [home, standby]) await image.create(Math.ceil(4 + values.scale / 16) * 2 ** 30)
  await sh(`install -d -o postgres -m 700 ${data}; ${asPostgres(`initdb -N ${data}`)}
    echo $$ >${cgroup}/cgroup.procs
    ${asPostgres(`pg_ctl -w -D ${data} -l postgres.log -o '-c listen_addresses= -k ${root}' start`)}`)
  await pgbench(`-q -i -s ${values.scale}`)
  await sendSnapshot('plain')
  await measure('plain')
  const rounds = []
  for (let i = 0; i < Number(values.rounds); i++) {
    const round = {}
    // The volume ages, so no mode may always come first.
    for (const mode of i % 2 ? MODES.toReversed() : MODES) round[mode] = await measure(mode)
    rounds.push(round)
    console.log(`${MODES.map((mode) => `${mode} ${round[mode]}`).join(', ')} tps; load ${loadavg()[0].toFixed(1)}`)
  }
  for (const mode of MODES.slice(1)) {
    const ratios = rounds.map((round) => round[mode] / round.plain)
    const [middle, low, high] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((r) => r.toFixed(2))
    console.log(`${mode} / plain: ${middle} (${low} to ${high})`)
  }
  console.log(`frozen for ${median(pausesMs)} ms, at most ${Math.max(...pausesMs)} ms`)
} finally {
  // It may never have been started.
  await sh(asPostgres(`pg_ctl -D ${data} -m immediate stop`)).catch(() => {})
  const devices = (await Promise.all([home, standby].map((image) => image.unmount()))).flat()
  rmSync(root, { recursive: true })
  for (const device of devices) await tool.run('loop-remove', ['--source', device])
  rmdirSync(cgroup)
}
