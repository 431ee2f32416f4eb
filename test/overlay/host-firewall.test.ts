// Beside the host's other firewalls: what they drop by default, flush and reload. In real namespaces.
import { execFileSync } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { until } from '../support/until.js'
import { endpoint, fullUpdate, INGRESS, joinAll, OVERLAY, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, Lab, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const PORTS = [{ containerPort: 80, protocol: 'tcp' as const, hostIp: '', hostPort: 8080 }]
/** What an iptables whose FORWARD chain is on drop leaves in the kernel, and what `iptables -F` does to it. */
const DROPPING = (family: string) =>
  `table ${family} filter { chain FORWARD { type filter hook forward priority filter; policy drop; }; }`

/** Another program: the daemon does not take its changes for its own. */
const sh = (netns: string, command: string): string =>
  execFileSync('nsenter', [`--net=${netns}`, 'sh', '-c', command], { encoding: 'utf8' })
// By its path: under npm another program of that name comes first.
const nft = (netns: string, text: string): string => sh(netns, `/usr/sbin/nft '${text}'`)

/** A host with a container on the default network and one on a network of its own, each with a server, and a server outside. */
async function hostWithContainers(t: { teardown(f: () => Promise<void>): void }) {
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  await lab.serve(lab.outside, 'out', 99)
  const fill = async () => {
    const web = await h.container('web', (await h.service.findNetwork('bridge')).id)
    const own = await h.container('own', (await h.network('front')).id)
    await lab.serve(web.netns, 'web', 80)
    await lab.serve(own.netns, 'own', 80)
    await h.service.publish(web.id, PORTS)
    await h.service.publish(own.id, [{ ...PORTS[0]!, hostPort: 8081 }])
    return { web, own }
  }
  /** At once or not: what opens later is asked for again. */
  const reaches = async (netns: string, address: string, port: number) =>
    (await lab.knock(netns, address, port)).error === null
  const opens = (netns: string, address: string, port: number) =>
    until(`${address} port ${port} is open`, () => reaches(netns, address, port))
  return { lab, h, fill, reaches, opens }
}

type Setup = Awaited<ReturnType<typeof hostWithContainers>>

/** What is open, as soon as all is as wanted; else as it was at last. */
async function openPaths({ lab, h, reaches }: Setup, boxes: Awaited<ReturnType<Setup['fill']>>) {
  const ways: Record<string, [netns: string, address: string, port: number]> = {
    'default network, outwards': [boxes.web.netns, '10.88.0.100', 99],
    'own network, outwards': [boxes.own.netns, '10.88.0.100', 99],
    'default network, published': [lab.outside, h.address, 8080],
    'own network, published': [lab.outside, h.address, 8081],
    'published, from this host': [h.netns, '127.0.0.1', 8080],
  }
  let open: Record<string, boolean> = {}
  await until('all are open', async () => {
    const looks = Object.entries(ways).map(async ([name, way]) => [name, await reaches(...way)] as const)
    open = Object.fromEntries(await Promise.all(looks))
    return Object.values(open).every(Boolean)
  }).catch(() => {})
  return open
}

/** The listing may fail for want of the table. */
function isSame(table: () => string, wanted: string): boolean {
  try {
    return table() === wanted
  } catch {
    return false
  }
}

const ALL = {
  'default network, outwards': true,
  'own network, outwards': true,
  'default network, published': true,
  'own network, published': true,
  'published, from this host': true,
}

for (const [when, before] of [
  ['before', true],
  ['after', false],
] as const)
  run(`containers are reached and reach out where FORWARD was set to drop ${when} the start`, async (t) => {
    t.timeout(240_000)
    const s = await hostWithContainers(t)
    const close = () => {
      nft(s.h.netns, DROPPING('ip'))
      // As people write it by hand, with something that stays closed.
      nft(
        s.h.netns,
        'table inet mine { chain forward { type filter hook forward priority 0; policy drop; tcp dport 81 drop; }; }',
      )
    }
    if (before) close()
    await s.h.start()
    const boxes = await s.fill()
    if (!before) close()
    t.deepEqual(await openPaths(s, boxes), ALL)
    await s.lab.serve(s.lab.outside, 'out', 81)
    t.false(await s.reaches(boxes.web.netns, '10.88.0.100', 81), 'what somebody closes expressly stays closed')
    // What does not concern containers is dropped as before: one rule for each chain, by our mark alone.
    const rules = nft(s.h.netns, 'list ruleset')
      .split('\n')
      .filter((l) => l.includes('comment "shoal"'))
    t.is(rules.length, 2)
    for (const r of rules) t.regex(r, /^\s*meta mark & 0x20000000 == 0x20000000 counter packets \d+ bytes \d+ accept/)
    await s.h.service.deleteSandbox(boxes.web.id)
    await s.h.service.deleteSandbox(boxes.own.id)
    await s.h.service.stop()
    t.notRegex(nft(s.h.netns, 'list ruleset'), /comment "shoal"/, 'taken back when nothing needs it')
  })

run('what others flush comes back by itself, and isolation with it', async (t) => {
  t.timeout(240_000)
  const s = await hostWithContainers(t)
  const { lab, h } = s
  await h.start()
  const boxes = await s.fill()
  await lab.serve(boxes.own.netns, 'closed', 81)
  sh(lab.outside, `ip route add ${boxes.own.endpoint.ipv4Address} via ${h.address}`)
  const table = () => nft(h.netns, 'list table inet shoal').split('\n').sort().join('\n')
  const wanted = table()
  nft(h.netns, 'flush ruleset')
  t.deepEqual(await openPaths(s, boxes), ALL)
  t.false(await s.reaches(lab.outside, boxes.own.endpoint.ipv4Address, 81))
  for (const command of [
    'flush chain inet shoal forw',
    'delete table inet shoal',
    'delete element inet shoal pub-any { tcp . 8080 }',
  ]) {
    nft(h.netns, command)
    await until(`${command} is undone`, () => isSame(table, wanted))
  }
})

/** Does a process there get the kernel's messages about nftables? Those are the seventh group of netfilter's. */
const isListening = (pid: number): boolean =>
  readFileSync(`/proc/${pid}/net/netlink`, 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .some(([, protocol, , groups]) => protocol === '12' && (Number.parseInt(groups!, 16) & 0x40) !== 0)

run(
  'the nftables monitor is paused while tables of containers are written, and what others change meanwhile is undone',
  async (t) => {
    const s = await hostWithContainers(t)
    const { lab, h } = s
    await h.start()
    await s.fill()
    const table = () => nft(h.netns, 'list table inet shoal').split('\n').sort().join('\n')
    const wanted = table()
    t.true(isListening(h.pid))
    // Opening it as a namespace waits until somebody writes there.
    const gate = `${lab.dir}/gate`
    execFileSync('mkfifo', [gate])
    const written = h.native('netBatch', [gate], Buffer.alloc(0))
    await until('nobody listens', () => !isListening(h.pid))
    nft(h.netns, 'delete table inet shoal')
    closeSync(openSync(gate, 'w'))
    t.deepEqual(await written, ['EINVAL'])
    await until('the table is there again', () => isSame(table, wanted))
    t.true(isListening(h.pid))
  },
)

run('overlay networks and the mesh work where hosts drop what comes in and goes through', async (t) => {
  const lab = await labFor(t, 2)
  const hosts = lab.hosts as [Host, Host]
  const close = (h: Host) =>
    nft(
      h.netns,
      `table ip filter {
         chain INPUT { type filter hook input priority filter; policy drop; ct state established,related accept; }
         chain FORWARD { type filter hook forward priority filter; policy drop; }
       }`,
    )
  close(hosts[0])
  await joinAll(hosts)
  close(hosts[1])
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const net = overlayNetwork()
  const web = endpoint('web.1', hosts[0], '10.0.0.22', { serviceId: 'web' })
  const services = [service('web', '10.0.0.5', { ports: [port(8080, 80)] })]
  const ends = hosts.map((h, i) => endpoint(`c${i}`, h, `10.0.1.1${i}`))
  for (const h of hosts) {
    await h.service.applyNetworkUpdate(fullUpdate(ingress, 1, { services, endpoints: [web] }))
    await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints: ends }))
  }
  const task = await hosts[0].container('web.1', INGRESS, { address: '10.0.0.22' })
  await lab.serve(task.netns, 'web', 80)
  const one = await hosts[0].container('c0', OVERLAY, { address: '10.0.1.10' })
  const two = await hosts[1].container('c1', OVERLAY, { address: '10.0.1.11' })
  await lab.serve(one.netns, 'one', 80)
  await lab.serve(lab.outside, 'out', 99)
  const ways = async () => {
    const all = async () =>
      (
        await Promise.all([
          lab.knock(two.netns, '10.0.1.10', 80),
          lab.knock(two.netns, '10.88.0.100', 99),
          lab.knock(lab.outside, hosts[0].address, 8080),
          lab.knock(lab.outside, hosts[1].address, 8080),
        ])
      ).map((r) => r.answers[0] ?? '')
    let got: string[] = []
    await until('all answer', async () => {
      got = await all()
      return !got.includes('')
    }).catch(() => {})
    return got
  }
  const wanted = ['one 10.0.1.11', `out ${hosts[1].address}`, 'web 10.88.0.100', 'web 10.88.0.100']
  t.deepEqual(await ways(), wanted)
  for (const h of hosts) {
    nft(h.netns, 'flush ruleset')
    close(h)
  }
  t.deepEqual(await ways(), wanted, 'flushed')
  // Only members may send VXLAN, and only to its port.
  for (const h of hosts) t.regex(nft(h.netns, 'list chain inet shoal-cluster vx-in'), /ip saddr @nodes goto pass/)
  const other = await lab.serve(hosts[0].netns, 'other', 7070)
  t.is((await lab.knock(lab.outside, hosts[0].address, 7070)).error, 'TIMEOUT', 'other ports stay closed')
  await other.stop()
})

run('a port that the relay carries is open where IPv6 is dropped by default', async (t) => {
  t.timeout(240_000)
  const { lab, h, reaches, opens } = await hostWithContainers(t)
  sh(h.netns, 'ip addr add fd00:88::11/64 dev eth0 nodad')
  sh(lab.outside, 'ip addr add fd00:88::100/64 dev eth0 nodad')
  await h.start({ relay: fileURLToPath(new URL('../../native/shoal-relay', import.meta.url)) })
  const c = await h.container('c', (await h.service.findNetwork('bridge')).id)
  await lab.serve(c.netns, 'c', 80)
  await h.service.publish(c.id, PORTS)
  nft(
    h.netns,
    `table ip6 filter { chain INPUT { type filter hook input priority filter; policy drop;
       meta l4proto ipv6-icmp accept; ct state established,related accept; }; }`,
  )
  t.true(await opens(lab.outside, 'fd00:88::11', 8080))
  await lab.serve(h.netns, 'host', 7070, '::')
  t.false(await reaches(lab.outside, 'fd00:88::11', 7070))
})

run('what accepts on a condition that only iptables knows does not pass for an open chain', async (t) => {
  const { h } = await hostWithContainers(t)
  nft(h.netns, DROPPING('ip'))
  sh(h.netns, '/usr/sbin/iptables-nft -A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT')
  await h.start()
  t.regex(nft(h.netns, 'list chain ip filter FORWARD'), /accept comment "shoal"/)
})

run('the chain for own rules goes with its table, unless somebody has something there', async (t) => {
  const { h } = await hostWithContainers(t)
  const asIptablesDoes = (family: string, own: string): string =>
    `table ${family} filter { chain FORWARD { type filter hook forward priority filter; policy accept; }; chain DOCKER-USER { }; ${own} }`
  nft(h.netns, asIptablesDoes('ip', ''))
  nft(h.netns, asIptablesDoes('ip6', 'chain mine { accept; };'))
  await h.start()
  t.regex(nft(h.netns, 'list chain ip filter FORWARD'), /jump DOCKER-USER/)
  await h.service.stop()
  const left = nft(h.netns, 'list ruleset')
  t.notRegex(left, /table ip filter|FORWARD|DOCKER-USER/)
  t.regex(left, /table ip6 filter \{\s+chain mine/)
})

run('iptables=false leaves chains of others alone', async (t) => {
  const { h } = await hostWithContainers(t)
  nft(h.netns, DROPPING('ip'))
  await h.start()
  t.regex(nft(h.netns, 'list chain ip filter FORWARD'), /comment "shoal"/)
  await h.kill()
  await h.start({ packetRules: false })
  t.notRegex(nft(h.netns, 'list ruleset'), /comment "shoal"/, 'what an earlier start put there is gone')
})

run('with iptables=false containers do not reach what listens on 127.0.0.1 of the host', async (t) => {
  t.timeout(240_000)
  const { lab, h, reaches } = await hostWithContainers(t)
  await h.start({ packetRules: false })
  const c = await h.container('c', (await h.service.findNetwork('bridge')).id)
  await lab.serve(h.netns, 'local', 7070, '127.0.0.1')
  // A container that may change its routes can send such packets; its host must not take them.
  sh(
    c.netns,
    `echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet; ip rule add pref 10 to 127.0.0.1 lookup 7
     ip route add 127.0.0.1 via ${c.endpoint.gateway} dev eth0 table 7; ip rule add pref 20 lookup local; ip rule del pref 0`,
  )
  t.false(await reaches(c.netns, '127.0.0.1', 7070))
})

for (const [title, before] of [
  ['a host that forwards only for Shoal is no router for its neighbours', '0'],
  ['a host that was a router stays one', '1'],
] as const)
  run(title, async (t) => {
    t.timeout(240_000)
    const { lab, h, reaches, opens, fill } = await hostWithContainers(t)
    // A second neighbour, on a network of its own.
    sh(
      h.netns,
      `echo ${before} >/proc/sys/net/ipv4/ip_forward
       ip link add far0 type veth peer name far1; ip addr add 10.89.0.1/24 dev far0; ip link set far0 up`,
    )
    const far = `${lab.dir}/ns/far`
    execFileSync('sh', ['-c', `touch ${far}; unshare --net=${far} true`])
    sh(h.netns, `exec 3<${far}; ip link set far1 netns /proc/self/fd/3`)
    sh(
      far,
      `ip link set lo up; ip addr add 10.89.0.2/24 dev far1; ip link set far1 up; ip route add default via 10.89.0.1`,
    )
    sh(lab.outside, `ip route add 10.89.0.0/24 via ${h.address}`)
    for (let start = 0; start < 2; start++) {
      await h.start()
      if (before === '1') t.true(await opens(far, '10.88.0.100', 99), `start ${start}`)
      else t.false(await reaches(far, '10.88.0.100', 99), `start ${start}`)
      await h.kill()
    }
    await h.start()
    await fill()
    t.true(await opens(far, h.address, 8080), 'published ports are for all')
    // Another engine comes: its containers reach out and are reached. It writes rules, which is how it is noticed.
    const theirs = `${lab.dir}/ns/theirs`
    execFileSync('sh', ['-c', `touch ${theirs}; unshare --net=${theirs} true`])
    sh(
      h.netns,
      `ip link add docker0 type bridge; ip addr add 172.17.0.1/16 dev docker0; ip link set docker0 up
       ip link add t0 type veth peer name t1; ip link set t0 master docker0 up
       exec 3<${theirs}; ip link set t1 netns /proc/self/fd/3`,
    )
    sh(theirs, 'ip addr add 172.17.0.2/16 dev t1; ip link set t1 up; ip route add default via 172.17.0.1')
    sh(lab.outside, `ip route add 172.17.0.0/16 via ${h.address}`)
    nft(h.netns, 'table ip theirs { chain c { }; }')
    t.true(await opens(theirs, '10.88.0.100', 99))
  })
