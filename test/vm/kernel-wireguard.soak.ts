// npm run soak -- kernel-wireguard [KERNEL]: the WireGuard data path on two machines with a Debian kernel, which has WireGuard.
import { Machine, make } from './machine.js'
import { Results, rows } from './results.js'

const results = new Results('two machines')
const files = [await make('package.sh', 'wireguard-tools')]
const options = { kernel: process.argv[2] ?? 'bookworm', root: 'bookworm', build: true, files, cpus: 1 }
const install = (m: Machine): Promise<string> => m.ok('dpkg -i package-wireguard-tools.deb && ./install.sh', 1800)

async function step(m: Machine, part: string): Promise<void> {
  const { status } = await m.run(`./data-path.sh ${part}`, { seconds: 1800, print: results.print })
  if (status !== 0) results.add(`data-path.sh ${part} ended with ${status}`, false)
}

const first = await Machine.boot({ ...options, isCaptured: true })
let second: Machine | undefined
try {
  const created = install(first).then(() => first.ok(`./data-path.sh init ${first.address}`, 600))
  created.catch(() => {}) // reported below
  second = await Machine.boot({ ...options, beside: first })
  await Promise.all([created, install(second)])
  await second.ok(`./data-path.sh join ${await first.ok('./data-path.sh token', 300)} ${first.address}`, 600)
  results.add('the second joins with --behind-nat', true)
  await step(first, 'services')
  await Promise.all([step(first, 'check'), step(second, 'check')])
  results.add('the capture has the request of a client outside the swarm', first.captured().includes('in-the-open'))
  results.add('it has no request between containers', !first.captured().includes('for-nobody-else'))
  await step(first, 'firewalld')
} finally {
  await second?.close()
  await first.close()
}
const failed = rows.filter((row) => !row.ok).length
console.log(`${rows.length - failed} passed, ${failed} failed`)
process.exitCode = failed > 0 ? 1 : 0
