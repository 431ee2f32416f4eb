import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { systemClock as clock } from '../common/clock.js'
import { call } from './api-client.js'
import type { Lab } from './lab.js'
import { until } from './wait.js'

/** The demonstration's domain. Its suffix gets a certificate from the internal CA, so no public CA is asked. */
export const DEMO_DOMAIN = 'web.test'

/** Runs on the switch, with a gateway's address, the domain and the root's file. Prints the certificate's serial number. */
const CLIENT = `
const [host, name, root] = process.argv.slice(1)
const options = { host, headers: { host: name }, ca: require('node:fs').readFileSync(root), timeout: 5000, agent: false }
require('node:https').get(options, (response) => {
  if (response.statusCode !== 200) throw new Error('status ' + response.statusCode)
  console.log(response.socket.getPeerCertificate().serialNumber.toLowerCase())
  response.resume()
}).on('timeout', () => process.exit(1))
`

/** Makes the managers gateways, and fetches the page from each by HTTPS, trusting only the cluster's internal CA. */
export async function showHttps(lab: Lab, print: (line: string) => void): Promise<void> {
  const managers = lab.plan.hosts.filter((h) => h.role === 'manager')
  const gateway = await call<{ InternalCA: string }>(managers[0]!.socket, 'POST', '/shoal/gateway/enable', {
    body: {},
    timeoutMs: 120_000,
  }).catch((e: Error) => {
    // A package only suggests HAProxy, and the other steps do not need it.
    const missing = /HAProxy (is not installed|\S+ is too old)[^;]*/.exec(e.message)
    if (!missing) throw e
    print(`    skipped: ${missing[0]}`)
    return null
  })
  if (!gateway) return
  const root = join(lab.plan.dir, 'internal-ca.pem')
  await writeFile(root, gateway.InternalCA)
  for (const host of managers) {
    const command = [process.execPath, '-e', CLIENT, host.address, DEMO_DOMAIN, root]
    const serial = await until(`${host.name} serves HTTPS`, clock, () => lab.inNetns(lab.plan.switchNetns, command))
    print(`    ${host.name} serves ${DEMO_DOMAIN} with the certificate ${serial.trim()}`)
  }
}
