// A cluster over a VPN, in which a host changes its address and a firewall blocks VXLAN. vpn.soak.ts has more cases.
import test from 'ava'
import { ok, until } from './support.js'
import { shoal } from './updates.js'
import { VpnLab, WAIT_S } from './vpn-lab.js'

let v: VpnLab

test.before(async (t) => {
  t.timeout(400_000)
  v = await VpnLab.up('ivpn', '10.97.5')
})
test.beforeEach((t) => t.timeout(400_000))
test.afterEach.always((t) => {
  if (!t.passed && v) t.log(v.logs())
})
test.after.always(() => v?.down())

test.serial(
  'over a VPN with MTU 1280, large transfers pass by overlay network, routing mesh and gateway',
  async (t) => {
    const [m1] = v.hosts
    t.is(await ok(m1, 'node', 'inspect', '-f', '{{.ManagerStatus.Addr}}', 'self'), `${v.address(m1)}:2377`)
    t.regex(await ok(m1, 'exec', 'client', 'sh', '-c', 'cat /sys/class/net/*/mtu'), /^1230$/m)
    await v.untilTransfers()
    await until('the doctor finds nothing', WAIT_S, async () => (await v.shoal(m1, 'network', 'doctor')) === '')
  },
)

test.serial('a worker follows its new address, and one whose VXLAN port is blocked is one problem', async (t) => {
  const [m1, w1, w2] = v.hosts
  const unblock = await v.block(w2, 'udp dport 4789')
  await v.setAddress(w1, 2)
  await v.untilAddress(w1, v.address(w1, 2))
  await v.untilProblems(
    'data_path_broken',
    /^w2: cannot exchange overlay traffic with any other node \(m1, w1\) on UDP port 4789; open UDP port 4789 [^\n]*$/,
  )
  const report = await until('the doctor finds nothing between m1 and w1', WAIT_S, async () => {
    const { stdout } = await shoal(m1, 'network', 'doctor')
    if (/m1 <?-> w1|w1 <?-> m1/.test(stdout)) throw new Error(stdout)
    return stdout
  })
  t.regex(report, /^(m1 <-> w2|w2 <-> m1).*: .* open UDP port 4789 /m)
  await unblock()
  await v.untilTransfers()
  await v.untilProblems('data_path_broken', /^$/)
})
