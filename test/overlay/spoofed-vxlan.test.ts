// Overlay frames that no node has sent. In real namespaces.
import test from 'ava'
import { loadNetNative } from '../../src/overlay/native.js'
import { endpoint, fullUpdate, joinAll, membersOf, OVERLAY, overlayNetwork } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial
const native = loadNetNative()

const NOBODY = '65534'

run('containers and programs of a member host cannot forge frames of an overlay network', async (t) => {
  const lab = await labFor(t, 3)
  // The third one is a member too, but has no rules that keep its programs from anything.
  const [one, two, third] = lab.hosts as [Host, Host, Host]
  for (const h of [one, two])
    await native.netSysctl(h.netns, { 'net.ipv4.conf.all.rp_filter': '0', 'net.ipv4.conf.default.rp_filter': '0' })
  await joinAll([one, two])
  const net = overlayNetwork()
  const endpoints = [endpoint('a', one, '10.0.1.11'), endpoint('b', two, '10.0.1.12')]
  for (const port of [4789, 4790]) {
    for (const h of [one, two]) {
      await h.service.applyMembers({ ...membersOf(lab.hosts), dataPathPort: port })
      await h.service.ensureSwarmNetwork(net)
    }
    const a = await one.container(`a${port}`, OVERLAY, { address: '10.0.1.11' })
    const b = await two.container(`b${port}`, OVERLAY, { address: '10.0.1.12' })
    for (const h of [one, two]) await h.service.applyNetworkUpdate(fullUpdate(net, port, { endpoints }))
    const bridge = await two.service.findNetwork('bridge')
    const intruder = await two.container(`intruder${port}`, bridge.id)
    const heard = lab.program(a.netns, 'hear', '7')
    const heardToo = lab.program(b.netns, 'hear', '7')
    for (const p of [heard, heardToo]) await p.until('ready')
    const forge = async (netns: string, text: string, to: Host, ...more: string[]): Promise<void> => {
      const [from, target] = to === one ? ['10.0.1.12', '10.0.1.11'] : ['10.0.1.11', '10.0.1.12']
      await lab
        .program(netns, 'frame', to.address, String(port), '4097', from!, target!, `${text};`, ...more)
        .until('\n')
    }
    await forge(intruder.netns, 'masqueraded', one)
    await forge(two.netns, 'program', one)
    await forge(two.netns, 'user', one, NOBODY)
    await forge(two.netns, 'masqueraded-user', one, NOBODY, bridge.ipam.pools[0]!.gateway!)
    await forge(two.netns, 'own', two, NOBODY)
    await native.netNft(
      intruder.netns,
      `table ip liar { chain out { type filter hook output priority 0; udp dport ${port} ip saddr set ${third.address}; }; }`,
    )
    await forge(intruder.netns, 'liar', one)
    await forge(intruder.netns, 'liar', two)

    await forge(third.netns, 'member', one)
    await forge(third.netns, 'member', two)
    const chat = lab.program(b.netns, 'chat', '10.0.1.11', '7')
    chat.write('container;')
    t.is(await heard.until('container;'), 'ready\nmember;\ncontainer;\n', `port ${port}`)
    t.is(await heardToo.until('member;'), 'ready\nmember;\n', `port ${port}`)
    for (const c of [a, b, intruder]) await (c === a ? one : two).service.deleteSandbox(c.id)
  }
})

run('overlay networks pass by a member that is the router between two others', async (t) => {
  const lab = await labFor(t, 3)
  const hosts = lab.hosts as [Host, Host, Host]
  const [one, router, far] = hosts
  await native.netSysctl(router.netns, {
    'net.ipv4.ip_forward': '1',
    'net.ipv4.conf.all.send_redirects': '0',
    'net.ipv4.conf.eth0.send_redirects': '0',
  })
  for (const [from, to] of [
    [one, far],
    [far, one],
  ] as const)
    await native.netLink(from.netns, [{ op: 'routeReplace', to: `${to.address}/32`, via: router.address }])
  await joinAll(hosts)
  // Frames that are masqueraded on their way still are those of a member.
  const seen = 'table ip seen { chain out { type nat hook postrouting priority 100;'
  const net = overlayNetwork()
  const endpoints = [endpoint('a', one, '10.0.1.11'), endpoint('c', far, '10.0.1.13')]
  for (const h of hosts) {
    await h.service.ensureSwarmNetwork(net)
    await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints }))
  }
  const a = await one.container('a', OVERLAY, { address: '10.0.1.11' })
  const c = await far.container('c', OVERLAY, { address: '10.0.1.13' })
  await lab.serve(c.netns, 'c', 80)
  t.deepEqual((await lab.get(a.netns, '10.0.1.13', 80)).answers, ['c 10.0.1.11'])
  await native.netNft(router.netns, `${seen} ip saddr ${one.address} udp dport 4789 counter masquerade; }; }`)
  await native.netConntrackDelete(router.netns, { protocol: 'udp', replySources: [far.address] })
  t.deepEqual((await lab.get(a.netns, '10.0.1.13', 80)).answers, ['c 10.0.1.11'], 'masqueraded')
  t.regex(await native.netNft(router.netns, 'list table ip seen'), /counter packets [1-9]/, 'it was the way')
})
