// Kills the leader at each step of an ACME order, after the CA has carried it out and before the leader learns of that.
import { writeFileSync } from 'node:fs'
import test from 'ava'
import { GatewayLab, WAIT_S } from './gateway-lab.js'
import { until } from './support.js'

/** Pebble's paths, in the order of their first use. */
const STEPS = ['/order-plz', '/my-order/', '/authZ/', '/chalZ/', '/finalize-order/', '/certZ/']

test('with the leader killed at each step of an order, one certificate is issued', async (t) => {
  t.timeout(900_000)
  const g = await GatewayLab.up('sgw', '10.93.31')
  t.teardown(() => g.down())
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
    const serial = await g.served(name).catch((e: Error) => Promise.reject(new Error(`${e.message}\n${g.logs()}`)))
    for (const host of g.hosts) t.is(BigInt(`0x${await g.serial(host, name)}`), BigInt(`0x${serial}`))
    t.is(g.issued, i + 1, step)
    t.log(`${step}: ${leader.name} killed; ${g.orders} orders and ${g.issued} certificates so far`)
  }
})
