// npm run bench -- lossless [--dir DIR] [--seconds 60] [--name NAME] [--subnet A.B.C] [reads|writes]: the cost of a lossless failover, beside
// --no-lossless. `reads`: POSTs that write nothing, through the gateways of a lab. `writes`: 20 transactions a second on the aged volume
// of 11 GB in --dir. If that is missing, `steady-load prepare` first creates it, which takes over ten minutes and 55 GB.
// Needs haproxy, btrfs-progs, busybox-static and Debian's postgresql.
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { fail } from '../scripts/options.mjs'
import { header, median, percentile } from './lib.mjs'
import { measureReads } from './lossless/reads.mjs'
import { measureWrites } from './lossless/writes.mjs'

const option = (value) => ({ type: 'string', default: value })
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    dir: option('/var/tmp/shoal-aged'),
    seconds: option('60'),
    name: option('lossless'),
    subnet: option('10.89.7'),
  },
})
const parts = positionals.length > 0 ? positionals : ['reads', 'writes']
for (const part of parts) if (!['reads', 'writes'].includes(part)) fail(`no part "${part}": reads, writes`)
if (!(values.seconds > 0)) fail(`--seconds ${values.seconds}: give a number above 0`)

/** Prints one line for each mode. */
function print(what, results) {
  for (const [mode, { timesMs, bytesPerS, notes = [] }] of Object.entries(results)) {
    const times = `median ${median(timesMs).toFixed(1)} ms, p99 ${percentile(timesMs, 0.99).toFixed(1)} ms, of ${timesMs.length}`
    const [home, standby] = bytesPerS.map((bytes) => (bytes / 1e6).toFixed(3))
    const disks = `standby ${standby} MB/s, home ${home} MB/s`
    console.log(`  ${mode}: ${timesMs.length > 0 ? `${what} ${times}` : 'no wait'}; ${disks}`)
    for (const note of notes) console.log(`    ${note}`)
  }
  console.log(`  load ${loadavg()[0].toFixed(1)}`)
}

header('the lossless failover')
if (parts.includes('reads')) {
  console.log('a POST that writes nothing, on an idle volume')
  const results = await measureReads(values)
  print('a request takes', results)
  console.log(`  ${(median(results.lossless.timesMs) - median(results['--no-lossless'].timesMs)).toFixed(1)} ms more`)
}
if (parts.includes('writes')) {
  if (!existsSync(values.dir))
    execFileSync(process.execPath, ['bench/steady-load.mjs', 'prepare', '--dir', values.dir], { stdio: 'inherit' })
  console.log('20 writes a second on 11 GB')
  print('a write waits', await measureWrites(values.dir, Number(values.seconds)))
}
