// npm run soak -- standby-vm [KERNEL [HOME_KERNEL]]: an armed volume on two workers with systemd, through fstrim, restarts of
// the daemons, a reboot and the loss of its home.
import { Machine } from './machine.js'
import { Results, rows } from './results.js'

const results = new Results('three machines')
const [kernel = 'bookworm', homeKernel = kernel] = process.argv.slice(2)
const options = { root: 'bookworm', build: true, cpus: 1 }

async function step(m: Machine, part: string): Promise<void> {
  const { status } = await m.run(`./standby.sh ${part}`, { seconds: 1800, print: results.print })
  if (status === 0) return
  results.add(`standby.sh ${part} ended with ${status}`, false)
  await m.run('./standby.sh state', { seconds: 300, print: results.print })
}

const machines: Machine[] = []
try {
  for (const suite of [kernel, homeKernel, kernel])
    machines.push(await Machine.boot({ ...options, kernel: suite, beside: machines[0] }))
  const [standby, home, manager] = machines as [Machine, Machine, Machine]
  const workers = [standby, home]
  await Promise.all(machines.map((m) => m.ok('./install.sh', 1800)))
  const token = await manager.ok(`./standby.sh init ${manager.address}`, 600)
  await Promise.all(workers.map((m) => m.ok(`./standby.sh join ${token} ${manager.address}`, 600)))
  await step(manager, 'create')
  await step(manager, 'armed "at first" vm2')
  for (const part of ['trim', 'restart']) await Promise.all(workers.map((m) => step(m, part)))
  await step(manager, 'armed "after the restarts" vm2')
  // An emulated home that reboots alone would be away for long enough to fail over.
  await Promise.all(workers.map((m) => m.reboot()))
  await step(manager, 'armed "after the reboot" "vm2 vm2"')
  for (const part of ['shutdown', 'trim']) await Promise.all(workers.map((m) => step(m, part)))
  await home.close()
  await step(manager, 'failover "vm2 vm2 vm1"')
} finally {
  for (const machine of machines) await machine.close()
}
const failed = rows.filter((row) => !row.ok).length
console.log(`${rows.length - failed} passed, ${failed} failed`)
process.exitCode = failed > 0 ? 1 : 0
