// npm run soak -- standby-vm [KERNEL [HOME_KERNEL]]: an armed volume on two machines with systemd, through fstrim, restarts of
// the daemons, a reboot and the loss of its home.
import { Machine } from './machine.js'
import { Results, rows } from './results.js'

const results = new Results('two machines')
const [kernel = 'bookworm', homeKernel = kernel] = process.argv.slice(2)
const options = { root: 'bookworm', build: true, cpus: 1 }

async function step(m: Machine, part: string): Promise<void> {
  const { status } = await m.run(`./standby.sh ${part}`, { seconds: 1800, print: results.print })
  if (status === 0) return
  results.add(`standby.sh ${part} ended with ${status}`, false)
  await m.run('./standby.sh state', { seconds: 300, print: results.print })
}

const standby = await Machine.boot({ ...options, kernel })
let home: Machine | undefined
try {
  const token = standby.ok('./install.sh', 1800).then(() => standby.ok(`./standby.sh init ${standby.address}`, 600))
  token.catch(() => {}) // reported below
  home = await Machine.boot({ ...options, kernel: homeKernel, beside: standby })
  const both = [standby, home]
  await home.ok('./install.sh', 1800)
  await home.ok(`./standby.sh join ${await token} ${standby.address}`, 600)
  await step(standby, 'create')
  await step(standby, 'armed "at first" vm2')
  for (const part of ['trim', 'restart']) await Promise.all(both.map((m) => step(m, part)))
  await step(standby, 'armed "after the restarts" vm2')
  // An emulated home that reboots alone would be away for long enough to fail over.
  await Promise.all(both.map((m) => m.reboot()))
  await step(standby, 'armed "after the reboot" "vm2 vm2"')
  for (const part of ['shutdown', 'trim']) await Promise.all(both.map((m) => step(m, part)))
  await home.close()
  await step(standby, 'failover "vm2 vm2 vm1"')
} finally {
  await home?.close()
  await standby.close()
}
const failed = rows.filter((row) => !row.ok).length
console.log(`${rows.length - failed} passed, ${failed} failed`)
process.exitCode = failed > 0 ? 1 : 0
