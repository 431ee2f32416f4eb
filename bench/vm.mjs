// npm run bench -- vm [mesh|stats]...: the benchmarks that need IPVS or cgroup v2, in a machine with Debian 12's kernel and dockerd.
// Without KVM the machine is emulated, and only the ratios have a meaning.
import { Machine, make } from '../build/test/vm/machine.js'
import { end, program } from './network/traffic.mjs'

const PARTS = { mesh: 'mesh.mjs 12', stats: 'stats.mjs 20 15' }
const PACKAGES = ['docker.io', 'containerd', 'runc', 'tini', 'docker-registry']
const SETUP = `for deb in package-*.deb; do dpkg -x $deb packages; done
cp -a packages/usr/. /usr/
mkdir -p /mnt/build /usr/lib/shoal
mount -o ro /dev/vdd /mnt/build
mount --bind /mnt/build/usr/lib/shoal /usr/lib/shoal
ln -s /usr/lib/shoal/build build
ln -s /usr/lib/shoal/runtime/node /usr/local/bin/node
modprobe -a ip_vs ip_vs_rr br_netfilter overlay
# dockerd's ingress sandbox needs it, and inherits it from the machine's first network namespace.
sysctl -w net.ipv4.ip_forward=1`
/** The tests' machines run Node.js without its compilers, which would slow down only Shoal. */
const WITH_COMPILERS = 'mount --bind /usr/lib/shoal/runtime/node-program /usr/lib/shoal/runtime/node'

const parts = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS)
try {
  for (const part of parts) if (!PARTS[part]) throw new Error(`no part "${part}": ${Object.keys(PARTS).join(', ')}`)
  const files = ['bench', program]
  for (const name of PACKAGES) files.push(await make('package.sh', name))
  const machine = await Machine.boot({ kernel: 'bookworm', root: 'bookworm', build: true, memoryMb: 4096, files })
  try {
    await machine.ok(`set -e\n${SETUP}`, 600)
    const options = { seconds: 1800, print: (text) => process.stdout.write(text) }
    for (const [part, command] of Object.entries(PARTS).filter(([name]) => parts.includes(name))) {
      if (part === 'stats') await machine.ok(WITH_COMPILERS)
      const { status } = await machine.run(`TRAFFIC=/run/vm/traffic node bench/${command}`, options)
      if (status !== 0) process.exitCode = 1
    }
  } finally {
    await machine.close()
  }
} finally {
  await end()
}
