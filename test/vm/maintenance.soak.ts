// npm run soak -- maintenance: two virtual machines install Shoal from a signed apt source, and are upgraded, rolled back and
// rebooted under HTTP load.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { systemClock } from '../../src/common/index.js'
import { Host, STAGES } from './maintenance.js'
import { makeSites } from './maintenance-sites.js'
import { rows } from './results.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-maintenance-'))
const hosts: Host[] = []
try {
  makeSites(dir)
  hosts.push(await Host.boot(dir))
  hosts.push(await Host.boot(dir, hosts[0]))
  for (const [name, stage] of Object.entries(STAGES)) {
    const beganMs = systemClock.monotonic()
    await stage(hosts[0]!, hosts[1]!)
    console.log(`== ${name}: ${Math.round((systemClock.monotonic() - beganMs) / 1000)} s`)
  }
  console.log(`${rows.length} checks passed`)
} finally {
  for (const { machine } of hosts) await machine.close()
  rmSync(dir, { recursive: true })
}
