// A host with the small MTU and the policy routing of a VPN such as Tailscale.
import { execFileSync } from 'node:child_process'
import test from 'ava'
import { endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const sh = (h: Host, script: string) => execFileSync('nsenter', [`--net=${h.netns}`, 'sh', '-ec', script])

run('a container with IPv6 is refused with the remedy if the MTU is too small for it', async (t) => {
  const h = (await labFor(t, 1)).hosts[0]!
  sh(h, 'ip link set eth0 mtu 1280')
  await joinAll([h])
  const { id } = await h.service.ensureSwarmNetwork(overlayNetwork({ subnet6: 'fd00:1::/64' }))
  await t.notThrowsAsync(h.container('four', id, { address: '10.0.1.3' }))
  await t.throwsAsync(h.container('six', id, { address: '10.0.1.2', join: { ipv6Address: 'fd00:1::2' } }), {
    message: /ov1 has an MTU of 1230 .* IPv6 needs 1280: create it without --ipv6, or with --opt \S+mtu=1330/,
  })
})

run("a policy rule that takes the containers' packets is found, and the remedy works", async (t) => {
  const lab = await labFor(t, 1)
  const h = lab.hosts[0]!
  await joinAll([h])
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const endpoints = [endpoint('task', h, '10.0.0.12', { serviceId: 'web' })]
  const services = [service('web', '10.0.0.100', { ports: [port(8080, 80)] })]
  await h.service.applyNetworkUpdate(fullUpdate(ingress, 1, { endpoints, services }))
  await lab.serve((await h.container('task', INGRESS, { address: '10.0.0.12' })).netns, 'task', 80)
  sh(h, 'ip link add vpn0 type veth peer name vpn1; ip link set vpn1 up; ip link set vpn0 up')
  sh(h, 'ip address add 100.64.0.1/32 dev vpn0; ip route add default dev vpn0 table 52')
  t.is(await h.service.divertingInterface(), '')
  sh(h, 'ip rule add priority 5270 lookup 52')
  t.is(await h.service.divertingInterface(), 'vpn0')
  sh(h, 'ip route add throw 247.0.0.0/8 table 52')
  const [problem] = await h.service.examine([], false)
  t.regex(problem!.cause, /containers to interface vpn0/, 'the bridge alone')
  sh(h, /ip rule add .*/.exec(problem!.remedy)![0])
  t.is(await h.service.divertingInterface(), '')
  t.is((await lab.get(lab.outside, h.address, 8080)).error, null)
})
