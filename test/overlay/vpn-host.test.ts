// A host with the small MTU and the policy routing of a VPN such as Tailscale.
import { execFileSync } from 'node:child_process'
import test from 'ava'
import { endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const sh = (h: Host, script: string) => execFileSync('nsenter', [`--net=${h.netns}`, 'sh', '-ec', script])

run('an overlay network with IPv6 is refused with the remedy if the MTU is too small for it', async (t) => {
  const h = (await labFor(t, 1)).hosts[0]!
  sh(h, 'ip link set eth0 mtu 1280')
  await joinAll([h])
  await t.throwsAsync(h.service.ensureSwarmNetwork(overlayNetwork({ subnet6: 'fd00:1::/64' })), {
    message: /ov1 .* MTU of 1230, and IPv6 needs 1280: create it without --ipv6, or with --opt \S+mtu=1330/,
  })
  await t.notThrowsAsync(h.service.ensureSwarmNetwork(overlayNetwork({ id: INGRESS, subnet: '10.0.2.0/24', vni: 4099 })))
})
