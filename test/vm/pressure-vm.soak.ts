// npm run soak -- pressure-vm [KERNEL]: a memory leak and a fork loop on Debian 13, with systemd and cgroup v2.
import { Machine } from './machine.js'
import { UML } from './uml.js'

const machine = await Machine.boot({
  kernel: process.argv[2] ?? UML,
  root: 'trixie',
  build: true,
  cpus: 1,
  memoryMb: 1024,
  files: ['test/integration/greedy-task.sh'],
})
try {
  process.exitCode = await machine.script('pressure.sh', { print: (text) => process.stdout.write(text) })
} finally {
  await machine.close()
}
