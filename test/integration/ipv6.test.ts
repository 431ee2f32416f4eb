// A swarm of two hosts that have only IPv6. ipv6.soak.ts has the WireGuard data path, volumes and the demonstration.
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import test from 'ava'
import { programPath } from '../../src/overlay/find-program.js'
import { requireProgram } from '../support/skip.js'
import { failOnCrash } from './daemon-crashes.js'
import { call, clock, Lab, type LabHost, labDir, ok, SHOALD, until, webImage } from './support.js'
import { shoal } from './updates.js'

const NAME = 'ipv6'
const WAIT_S = 120
let lab: Lab
let m1: LabHost
let w1: LabHost

const sh = (host: LabHost, script: string): Promise<string> => lab.inNetns(host.netns, ['sh', '-ec', script])

/** Sends a packet of the size of the interface's MTU from m1's container to w1's. Resolves with that size. */
async function pingAcross(network: string): Promise<number> {
  const script = `mtu=$(cat /sys/class/net/eth0/mtu); ping -c1 -W2 -s $((mtu - 28)) ${network}-w1 >&2 && echo $mtu`
  return Number(await until(`${network} connects`, WAIT_S, () => ok(m1, 'exec', `${network}-m1`, 'sh', '-c', script)))
}

const untilProblems = (pattern: RegExp): Promise<boolean> =>
  until(`the problems match ${pattern}`, WAIT_S, async () => {
    type Status = { Problems: { Kind: string; Subject: { Name: string }; Cause: string }[] }
    const { Problems } = await call<Status>(m1.socket, 'GET', '/shoal/status')
    const text = Problems.filter((p) => p.Kind.startsWith('data_path'))
      .map((p) => `${p.Subject.Name} ${p.Cause}`)
      .join('\n')
    assert.match(text, pattern)
    return true
  })

test.before(async (t) => {
  t.timeout(400_000)
  for (const program of ['docker', 'wireguard-go', 'nft', 'ip6tables', 'curl']) requireProgram(program)
  if (existsSync(labDir(NAME))) await Lab.open(NAME, clock).down()
  const options = { name: NAME, subnet: '10.84.6', managers: 1, workers: 1, engine: SHOALD, engineFlags: [] }
  lab = failOnCrash(await Lab.up({ ...options, ipv6Only: true }, clock, () => {}))
  m1 = lab.host('m1')
  w1 = lab.host('w1')
  for (const host of [m1, w1]) await sh(host, `ip address add ${host.address}ff/64 dev eth0 nodad preferred_lft 0`)
  await ok(m1, 'swarm', 'init', '--advertise-addr', 'eth0')
  await ok(w1, 'swarm', 'join', '--token', await ok(m1, 'swarm', 'join-token', '-q', 'worker'), m1.address)
  const image = await webImage(lab, m1)
  for (const [network, ...flags] of [['plain'], ['secret', '--opt', 'encrypted']] as const) {
    await ok(m1, 'network', 'create', '--driver', 'overlay', '--attachable', ...flags, network)
    await Promise.all(
      [m1, w1].map((h) => ok(h, 'run', '-d', '--name', `${network}-${h.name}`, '--network', network, image)),
    )
  }
  await ok(m1, 'service', 'create', '-d', '--constraint', 'node.hostname==w1', '-p', '8080:80', image)
})
test.beforeEach((t) => t.timeout(400_000))
test.after.always(() => lab?.down())

test.serial(
  'nodes choose their stable addresses, and overlay networks and the routing mesh connect them',
  async (t) => {
    for (const host of [m1, w1]) t.is(await ok(host, 'info', '-f', '{{.Swarm.NodeAddr}}'), host.address)
    t.deepEqual([await pingAcross('plain'), await pingAcross('secret')], [1430, 1370])
    for (const host of [m1, w1]) t.regex(await sh(host, 'cat /proc/net/snmp6'), /^Ip6FragCreates\s+0$/m)
    const get = ['curl', '-sfg', '--noproxy', '*', '-m', '5', `http://[${m1.address}]:8080/`]
    t.regex(await until('m1 serves the page', WAIT_S, () => lab.inNetns(lab.plan.switchNetns, get)), /It swims/)
    t.like(await shoal(m1, 'network', 'doctor'), { status: 0, stdout: '' })
  },
)

test.serial('the VXLAN port admits no other host, and no program or container of a node', async (t) => {
  // This chain comes after Shoal's. The last datagram, to the discard port, shows that the others had time to arrive.
  const nft = await programPath('nft')
  const counters = 'udp dport 4789 udp length 9 counter; udp dport 9 counter'
  await sh(m1, `${nft} 'table inet seen { chain in { type filter hook input priority 500; ${counters}; }; }'`)
  const send = `for port in 4789 9; do printf x >/dev/udp/${m1.address}/$port; done`
  for (const netns of [lab.plan.switchNetns, w1.netns]) await lab.inNetns(netns, ['bash', '-c', send])
  const pid = await ok(w1, 'inspect', '-f', '{{.State.Pid}}', 'plain-w1')
  await sh(w1, `nsenter --net --target ${pid} bash -c '${send}'`)
  const seen = (): Promise<string> => sh(m1, `${nft} list table inet seen`)
  await until('the last datagrams arrive', 30, async () => {
    assert.match(await seen(), /dport 9 counter packets 3 /)
    return true
  })
  t.regex(await seen(), /length 9 counter packets 0 /)
})

test.serial('neither DOCKER-USER nor a policy that drops stops the packets of other nodes', async (t) => {
  const jumpOfEarlierVersions = '! -i lo -m mark --mark 0x20000000/0x20000000 -j DOCKER-USER'
  const open = ['-p tcp', '-p ipv6-icmp'].map((match) => `-A INPUT ${match} -j ACCEPT`)
  for (const rule of [`-I INPUT ${jumpOfEarlierVersions}`, '-I DOCKER-USER -j DROP', ...open, '-P INPUT DROP'])
    await sh(m1, `ip6tables -w ${rule}`)
  t.deepEqual([await pingAcross('plain'), await pingAcross('secret')], [1430, 1370])
})

test.serial('a node with IPv4, or without its VXLAN port, is a problem until that is corrected', async (t) => {
  const useAddress = async (address: string) =>
    t.like(await shoal(w1, 'node', 'update', '--data-path-addr', address, 'self'), { status: 0 })
  const mistyped = await shoal(w1, 'node', 'update', '--data-path-addr', `${w1.address}:4789`, 'self')
  t.regex(mistyped.stderr, /^WARNING: \S+:4789 is on no interface of this host/)
  await sh(w1, 'ip address add 192.0.2.12/24 dev eth0')
  await useAddress('192.0.2.12')
  await untilProblems(/^w1 is outside the data path: its address 192.0.2.12 is IPv4, and IPv6 is used by m1$/)
  t.regex((await shoal(m1, 'network', 'doctor')).stdout, /192.0.2.12 and \S+ are of different families/)
  // Devices with different checksum flags cannot share a socket.
  await sh(w1, `ip link add other type vxlan id 1 dstport 4789 local ${w1.address} udp6zerocsumrx`)
  await until('the port is free', WAIT_S, () => sh(w1, 'ip link set other up; echo up'))
  await useAddress(`[${w1.address.toUpperCase()}]`)
  await untilProblems(/^w1 cannot set up overlay network \w+ on this node: UDP port 4789 is in use .*$/)
  await sh(w1, 'ip link delete other')
  await untilProblems(/^$/)
  t.deepEqual([await pingAcross('plain'), await pingAcross('secret')], [1430, 1370])
})
