// npm run soak -- gateway-orders: kills the leader at each step of an ACME order, after the CA has carried the step out and
// before the leader learns of that. Each domain must get exactly one certificate. Then a gateway is rebooted.
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { GatewayLab, WAIT_S } from './gateway-lab.js'
import { until } from './support.js'

/** Pebble's paths, in the order of their first use. */
const STEPS = ['/order-plz', '/my-order/', '/authZ/', '/chalZ/', '/finalize-order/', '/certZ/']

const g = await GatewayLab.up('sgw', '10.93.31')
try {
  const proxy = await g.startProgram('ca-proxy', g.file('ca.crt'), g.file('ca.key'), '14001', '14000', g.file('hold'))
  await g.shoal('gateway', 'enable', ...g.acmeFlags(14001))
  for (const [i, step] of STEPS.entries()) {
    const name = `step${i}.example.com`
    await g.setAddress(name, g.hosts[i % 3]!.address)
    writeFileSync(g.file('hold'), step)
    await g.shoal('service', 'create', '-d', '--name', `step${i}`, '--replicas', '0', '--domain', name, g.image)
    const held = new RegExp(`held ${step} of (\\S+)`)
    const address = await until(`the leader reaches ${step}`, WAIT_S, async () => held.exec(proxy.output)?.[1])
    const leader = g.hosts.find((h) => h.address === address)!
    await g.lab.killDaemon(leader)
    await g.startDaemon(leader)
    const serial = await g.served(name)
    for (const host of g.hosts) assert.equal(BigInt(`0x${await g.serial(host, name)}`), BigInt(`0x${serial}`))
    assert.equal(g.issued, i + 1, step)
    console.log(`${step}: ${leader.name} killed; ${g.orders} orders and ${g.issued} certificates so far`)
  }
  const rebooted = g.hosts[1]
  await g.lab.kill(rebooted)
  await g.lab.start(rebooted)
  await until('the gateway serves after a reboot', WAIT_S, () => g.serial(rebooted, 'step0.example.com'))
  assert.equal(g.issued, STEPS.length)
  console.log(`${rebooted.name} serves again after a reboot, without another order`)
} catch (e) {
  console.error(g.logs())
  throw e
} finally {
  await g.down()
}
