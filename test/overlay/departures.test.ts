// Frames of busy TCP connections leave past the VXLAN device, with the headers that the kernel has just made for them.
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { loadNetNative } from '../../src/overlay/native.js'
import { run as runProgram } from '../support/run.js'
import { until } from '../support/until.js'
import { endpoint, fullUpdate, joinAll, OVERLAY, overlayNetwork } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const native = loadNetNative()
const run = reason ? test.serial.skip : test.serial

/** Connections of one flood, which has 1.8 MB. */
const CONNECTIONS = 4

/** A client on the host `here`, and a server on the other. */
async function twoHosts(t: ExecutionContext) {
  const lab = await labFor(t, 2)
  const [here, there] = lab.hosts as [Host, Host]
  await joinAll([here, there])
  const net = overlayNetwork()
  for (const h of [here, there]) await h.service.ensureSwarmNetwork(net)
  const client = await here.container('client', OVERLAY, { address: '10.0.1.12' })
  const server = await there.container('server', OVERLAY, { address: '10.0.1.11' })
  const endpoints = [endpoint('server', there, '10.0.1.11'), endpoint('client', here, '10.0.1.12')]
  for (const h of [here, there]) await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints }))
  await lab.serve(server.netns, 'server', 80)

  const flood = async (count = CONNECTIONS): Promise<void> => {
    t.deepEqual((await lab.flood(client.netns, '10.0.1.11', 80, count)).answers, Array(count).fill('same'))
  }
  const receivesOfFlood = async (netns: string, link: string): Promise<boolean> => {
    const count = async (): Promise<number> =>
      (await native.netLinks(netns)).find((l) => l.name === link)?.rxPackets ?? 0
    const before = await count()
    await flood()
    return (await count()) > before
  }
  /** Whether packets of a flood leave past the device. They alone come into the host by its link to the network. */
  const goesPast = (): Promise<boolean> => receivesOfFlood(here.netns, 'shoalin4097')
  /** Waits until the daemon has decided about both directions, as frames that arrive past the device show. */
  const looked = (): Promise<unknown> =>
    until('frames arrive past the device', () => receivesOfFlood(`${here.runDir}/netns/ov-${OVERLAY}`, 'in0'))
  const becomes = (wanted: boolean): Promise<unknown> =>
    until(`frames ${wanted ? 'go' : 'do not go'} past the device`, async () => (await goesPast()) === wanted)
  const inside = async (netns: string, command: string): Promise<string> => {
    const r = await runProgram('nsenter', [`--net=${netns}`, ...command.split(' ')])
    if (r.status !== 0) throw new Error(`${command}: ${r.stderr}`)
    return r.stdout
  }
  const foreign = (h: Host, chain: string, rule: string): Promise<unknown> =>
    native.netNft(h.netns, `table inet others {\nchain c {\n${chain}\n${rule}\n}\n}`)
  await becomes(true)
  return { lab, here, there, client, flood, goesPast, becomes, looked, inside, foreign }
}

run('cut into segments by the wire, their packets are right for a kernel that checks all of them', async (t) => {
  const { lab, there, becomes, inside, foreign } = await twoHosts(t)
  await inside(join(lab.dir, 'ns', 'underlay'), `ethtool -K ${there.name} tx off`)
  await inside(there.netns, 'ethtool -K eth0 rx off')
  // With this rule the other host unpacks as every Linux does.
  await foreign(there, 'type filter hook input priority 0;', 'udp dport 4789 udp checksum 0 udp length 1480 counter')
  const whole = async (): Promise<number> =>
    Number(/packets (\d+)/.exec(await native.netNft(there.netns, 'list table inet others'))![1])
  await until(
    'a thousand full segments have come that way',
    async () => (await becomes(true)) && (await whole()) > 1000,
  )
  const errors = await inside(
    there.netns,
    'nstat -asz IpInHdrErrors IpExtInCsumErrors IpExtInTruncatedPkts UdpInErrors',
  )
  t.deepEqual(errors.match(/(?<=^\w+ +)\d+/gm), ['0', '0', '0', '0'])
})

run('they go by the device while others have a rule for leaving packets, and while no daemon runs', async (t) => {
  const { here, client, goesPast, becomes, looked, foreign, flood } = await twoHosts(t)
  for (const chain of ['filter hook output', 'route hook output', 'filter hook postrouting']) {
    await foreign(here, `type ${chain} priority 0;`, 'udp dport 4789 counter')
    await becomes(false)
    await looked()
    t.false(await goesPast(), chain)
    await native.netNft(here.netns, 'delete table inet others')
    await becomes(true)
  }
  await Promise.all([flood(12), here.kill()])
  t.false(await goesPast())
  await foreign(here, 'type filter hook input priority 0;', 'ip saddr 192.0.2.1 drop')
  await here.start({}, [client.id])
  await becomes(true)
})

run('what the host decides about packets counts for connections that are under way', async (t) => {
  const { lab, here, there, client, inside } = await twoHosts(t)
  const stream = lab.program(client.netns, 'stream', '10.0.1.11', '80')
  await stream.until('ready')
  const sent = async (): Promise<number> => (await native.netLinks(here.netns)).find((l) => l.name === 'eth0')!.txBytes
  const arePassing = async (): Promise<boolean> => {
    const before = await sent()
    await setTimeout(100)
    return (await sent()) - before > 10_000
  }
  await until('the stream flows', arePassing)
  const policy = `dst ${there.address} proto udp dir out`
  for (const [forbid, allow] of [
    [`route add blackhole ${there.address}`, `route del blackhole ${there.address}`],
    // There is no key for it, so nothing may leave.
    [`xfrm policy add ${policy} tmpl proto esp mode transport`, `xfrm policy del ${policy}`],
  ]) {
    await inside(here.netns, `ip ${forbid}`)
    await until(`nothing leaves after ${forbid}`, async () => !(await arePassing()), 20_000)
    await inside(here.netns, `ip ${allow}`)
    await until(`the same connection goes on after ${allow}`, arePassing)
  }
})

run('frames that do not fit the path are left to the kernel, which makes fragments', async (t) => {
  const { lab, here, there, inside, flood } = await twoHosts(t)
  await inside(here.netns, `ip route add ${there.address} dev eth0 mtu lock 1000`)
  const underlay = join(lab.dir, 'ns', 'underlay')
  await inside(underlay, `ethtool -K ${there.name} tx off`)
  await native.netNft(
    there.netns,
    'table inet others {\nchain c {\ntype filter hook ingress device eth0 priority 0;\nip length > 1000 counter\n}\n}',
  )
  await flood(8)
  t.regex(await native.netNft(there.netns, 'list table inet others'), /packets 0 /)
})

run('an interface that knows no tunnels gets only packets with a checksum', async (t) => {
  const { here, client, inside, goesPast, looked } = await twoHosts(t)
  await here.kill()
  await inside(here.netns, 'ethtool -K eth0 tx-udp_tnl-segmentation off')
  await here.start({}, [client.id])
  await looked()
  t.false(await goesPast())
})
