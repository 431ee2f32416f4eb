// npm run bench -- volume-snapshots [--rounds 9] [--scale 20] [--flushoncommit] [--dir /var/tmp]: what it costs to freeze PostgreSQL for
// the snapshots of a sized volume. Runs of pgbench take 10 s, and each has one snapshot that is sent to a standby. They alternate
// between a plain btrfs snapshot and Shoal's; --flushoncommit adds plain ones with that mount option. Needs Debian's postgresql.
import { loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { median } from './lib.mjs'
import { PostgresVolume } from './volume/postgres-volume.mjs'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '9' },
    scale: { type: 'string', default: '20' },
    flushoncommit: { type: 'boolean' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const MODES = ['plain', 'frozen', ...(values.flushoncommit ? ['flushoncommit'] : [])]

const volume = PostgresVolume.temporary(values.dir)
const { pausesMs } = volume

/** Transactions a second. */
async function measure(mode) {
  if (values.flushoncommit)
    await volume.sh(`mount -o remount,${mode === 'flushoncommit' ? '' : 'no'}flushoncommit home/fs`)
  const send = () => volume.sendSnapshot({ freezes: mode === 'frozen' })
  return (await Promise.all([volume.server.rate(10), sleep(2000).then(send)]))[0]
}

try {
  await volume.start(Number(values.scale))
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
  await volume.remove()
}
