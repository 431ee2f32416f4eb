// Other programs reset settings of the host's network while the daemon runs.
import { execFileSync } from 'node:child_process'
import test from 'ava'
import { bridgeName } from '../../src/overlay/bridge-options.js'
import { until } from '../support/until.js'
import { endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from './support/cluster.js'
import { Lab, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

run('ports and containers answer again after another program has changed links, routes or sysctls', async (t) => {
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

  const pools = [{ subnet: '10.77.0.0/24' }, { subnet: 'fd00:77:0:0::/64' }]
  const network = await h.network('front', { ipv6: true, ipam: { driver: 'default', options: {}, pools } })
  const web = await h.container('web', network.id)
  await lab.serve(web.netns, 'web', 80)
  const sh = (command: string): string =>
    execFileSync('nsenter', [`--net=${h.netns}`, 'sh', '-c', command], { encoding: 'utf8' })
  const bridge = bridgeName(network)
  const state = (): string =>
    sh(
      `ip -o addr show dev ${bridge} | grep -o ' \\(10.77\\|fd00\\)[^ ]*'; cat /proc/sys/net/ipv4/conf/${bridge}/route_localnet /proc/sys/net/ipv4/conf/shoal_ingress/route_localnet; true`,
    )
  const before = state()
  t.is(before, ' 10.77.0.1/24\n fd00:77::1/64\n1\n1\n')
  for (const change of [
    'ip route del 10.77.0.0/24',
    `ip addr flush dev ${bridge}`,
    `ip link set ${bridge} down`,
    `ip link del ${bridge}`,
    'echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6',
    'for file in /proc/sys/net/ipv4/conf/*/route_localnet; do echo 0 >$file; done',
  ]) {
    sh(change)
    const isRestored = async (): Promise<boolean> =>
      state() === before && (await lab.knock(h.netns, web.endpoint.ipv4Address, 80)).error === null
    await t.notThrowsAsync(until(`the container answers after: ${change}`, isRestored))
  }
})
