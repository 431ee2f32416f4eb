// npm run soak -- swarm-import-vm [PACKAGE.deb]: imports a swarm of Debian's dockerd on a machine with systemd and IPVS, and reverts.
import { Machine, make } from './machine.js'

const files = process.argv.slice(2)
const build = files.length === 0
for (const name of ['docker.io', 'containerd', 'runc', 'tini']) files.push(await make('package.sh', name))
const machine = await Machine.boot({ kernel: 'bookworm', root: 'bookworm', build, files })
try {
  process.exitCode = await machine.script('swarm-import.sh', { print: (text) => process.stdout.write(text) })
} finally {
  await machine.close()
}
