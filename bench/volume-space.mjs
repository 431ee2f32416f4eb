// npm run bench -- volume-space [--gb 0.25] [--size 3] [--point-hours 3] [--dir /var/tmp] [HOUR...]: the space of a sized volume at
// these hours of pgbench, without and with restore points. Each page is rewritten as often as with 100 transactions a second on 11 GB.
// --size is a multiple of the data. Points are taken for --point-hours before each hour. Needs Debian's postgresql.
import { parseArgs } from 'node:util'
import { Aging, describeSpace, HOUR_MS } from './volume/aging.mjs'
import { PostgresVolume } from './volume/postgres-volume.mjs'
import { Protection } from './volume/protection.mjs'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    gb: { type: 'string', default: '0.25' },
    size: { type: 'string', default: '3' },
    'point-hours': { type: 'string', default: '3' },
    dir: { type: 'string', default: '/var/tmp' },
  },
})
const hours = positionals.length > 0 ? positionals.map(Number) : [6, 24, 48, 168]

const volume = PostgresVolume.temporary(values.dir)
const protection = new Protection(volume)
try {
  const aging = new Aging(protection, (100 * values.gb) / 11)
  await aging.create(Number(values.gb), Number(values.size))
  for (const hour of hours) {
    const firstPointHour = hour - values['point-hours']
    await aging.withoutPoints(firstPointHour * HOUR_MS)
    console.log(`hour ${firstPointHour}: ${await describeSpace(protection)}`)
    protection.deletions = 0
    await aging.withPoints(hour * HOUR_MS)
    console.log(`hour ${hour}: ${await describeSpace(protection)}; ${protection.deletions} deletions for space`)
  }
} finally {
  await protection.stop().finally(() => volume.remove())
}
