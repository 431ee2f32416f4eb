// The eBPF fast path of overlay networks, with real traffic on one host and between two.
import { release } from 'node:os'
import test, { type ExecutionContext } from 'ava'
import { linkAlias } from '../../src/overlay/drivers/link-alias.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { whyNoFastPath } from '../../src/overlay/swarm/fast-path.js'
import { run as runProgram } from '../support/run.js'
import { missingKernelFeature } from '../support/skip.js'
import { endpoint, fullUpdate, joinAll, OVERLAY, overlayNetwork } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
const oldKernel = whyNoFastPath(true, release())
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial
const native = loadNetNative()

const SERVER = '10.0.1.11'
const sandboxOf = (h: Host): string => `${h.runDir}/netns/ov-${OVERLAY}`

interface Container {
  readonly netns: string
  readonly endpoint: { readonly ipv4Address: string }
}

/** A server and a client on the host `here`, and a client on the other one. */
async function twoHosts(t: ExecutionContext) {
  const lab = await labFor(t, 2)
  const [here, there] = lab.hosts as [Host, Host]
  await joinAll([here, there])
  const net = overlayNetwork()
  for (const h of [here, there]) await h.service.ensureSwarmNetwork(net)
  const server = await here.container('server', OVERLAY, { address: SERVER })
  const remote = await there.container('remote', OVERLAY, { address: '10.0.1.12' })
  const endpoints = [endpoint('server', here, SERVER), endpoint('remote', there, '10.0.1.12')]
  for (const h of [here, there]) await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints }))
  const local = await here.container('local', OVERLAY, { address: '10.0.1.13' })
  await lab.serve(server.netns, 'server', 80)

  const link = async (netns: string, name: string) => (await native.netLinks(netns)).find((l) => l.name === name)
  /** The packets that the bridge has sent to containers. Its ports do not count what the fast path delivers. */
  const bridged = async (): Promise<number> =>
    (await native.netLinks(sandboxOf(here))).reduce((sum, l) => sum + (l.kind === 'veth' ? l.txPackets : 0), 0)
  /** Sends more than a megabyte to the server, checks that its statistics count that, and returns the path it took. */
  const pathTo = async (to: Container, from: Container): Promise<'bridge' | 'fast path'> => {
    const before = { bridged: await bridged(), received: (await link(to.netns, 'eth0'))!.rxBytes }
    t.deepEqual(await lab.flood(from.netns, SERVER, 80, 4), { answers: Array(4).fill('same'), error: null })
    t.true((await link(to.netns, 'eth0'))!.rxBytes - before.received > 1_000_000)
    // ARP requests are broadcasts, which the bridge always carries.
    return (await bridged()) - before.bridged >= 20 ? 'bridge' : 'fast path'
  }
  const tc = async (...words: string[]): Promise<string> => {
    const r = await runProgram('nsenter', [`--net=${sandboxOf(here)}`, 'tc', ...words])
    t.is(r.status, 0, r.stderr)
    return r.stdout
  }
  return { lab, here, server, remote, local, link, pathTo, tc }
}

run('frames bypass the bridge, after a crash too, and the bridge takes over after a failure', async (t) => {
  if (oldKernel) return missingKernelFeature(t, 'statistics for bpf_redirect_peer (Linux 6.7)')
  const { lab, here, server, remote, local, pathTo, tc } = await twoHosts(t)
  t.is(await here.service.fastPathStatus(), 'enabled')
  for (const client of [remote, local]) t.is(await pathTo(server, client), 'fast path')
  t.is((await lab.get(local.netns, '10.0.1.1', 80)).error, 'ECONNREFUSED', 'the gateway is the bridge itself')

  await here.kill()
  t.is(await pathTo(server, remote), 'fast path', 'without a daemon')
  await here.start({}, [server.id, local.id])
  for (const client of [remote, local]) t.is(await pathTo(server, client), 'fast path')

  await here.service.deleteSandbox(server.id)
  const next = await here.container('next', OVERLAY, { address: SERVER })
  await lab.serve(next.netns, 'next', 80)
  for (const client of [remote, local]) t.is(await pathTo(next, client), 'fast path', 'to the new owner of the address')

  await tc('qdisc', 'delete', 'dev', 'vxlan0', 'clsact')
  await here.container('late', OVERLAY, { address: '10.0.1.14' })
  t.regex(await here.service.fastPathStatus(), /^failed on 1 network \(.*removed from the VXLAN device\)$/)
  for (const client of [remote, local]) t.is(await pathTo(next, client), 'bridge')
})

run('with the setting off, a daemon removes all eBPF programs of earlier ones, and uses the bridge', async (t) => {
  const { here, server, remote, local, link, pathTo, tc } = await twoHosts(t)
  if (oldKernel) t.is(await here.service.fastPathStatus(), 'disabled (requires Linux 6.7 or later)')
  else t.regex(await tc('qdisc', 'show'), /clsact/)

  await here.kill()
  // Earlier releases had a veth pair from the host into each network's namespace, with eBPF programs on both ends.
  const alias = linkAlias({ options: { instance: 'shoal', runDir: here.runDir } }, 'in:4097')
  await native.netLink(here.netns, [
    { op: 'linkAdd', name: 'shoalin4097', kind: 'veth', peerName: 'in0', peerNetns: sandboxOf(here) },
    { op: 'linkSet', name: 'shoalin4097', alias, up: true },
  ])
  await here.start({ fastPath: false }, [server.id, local.id])
  await here.container('late', OVERLAY, { address: '10.0.1.14' })

  t.is(await here.service.fastPathStatus(), 'disabled (overlay-fast-path=false)')
  t.is(await link(here.netns, 'shoalin4097'), undefined)
  t.is(await link(sandboxOf(here), 'in0'), undefined)
  t.notRegex(await tc('qdisc', 'show'), /clsact/)
  for (const client of [remote, local]) t.is(await pathTo(server, client), 'bridge')
})
