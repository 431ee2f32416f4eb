// Other programs reset settings of the host's network while the daemon runs.
import { execFileSync } from 'node:child_process'
import test from 'ava'
import { until } from '../support/until.js'
import { endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from './support/cluster.js'
import { Lab, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

run('a published port answers again after forwarding was disabled, or the link to the mesh was changed', async (t) => {
  t.timeout(120_000)
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  await joinAll([h])
  await h.kill()
  await h.start({ hostCheckIntervalMs: 100 })
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const endpoints = [endpoint('task', h, '10.0.0.12', { serviceId: 'web' })]
  const services = [service('web', '10.0.0.100', { ports: [port(8080, 80)] })]
  await h.service.applyNetworkUpdate(fullUpdate(ingress, 1, { endpoints, services }))
  await lab.serve((await h.container('task', INGRESS, { address: '10.0.0.12' })).netns, 'task', 80)

  for (const change of [
    'echo 0 >/proc/sys/net/ipv4/ip_forward',
    'ip route del 247.0.0.0/24',
    'ip addr flush dev shoal_ingress',
    'ip link set shoal_ingress down',
    'ip link del shoal_ingress',
  ]) {
    execFileSync('nsenter', [`--net=${h.netns}`, 'sh', '-c', change])
    await t.notThrowsAsync(
      until(
        `the port answers after: ${change}`,
        async () => (await lab.knock(lab.outside, h.address, 8080)).error === null,
      ),
    )
  }
  t.deepEqual(await h.service.unservedPorts(), [])
})
