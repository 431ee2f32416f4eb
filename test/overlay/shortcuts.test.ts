// Frames between containers need no bridge, on one host and between two.
import test from 'ava'
import { linkAlias } from '../../src/overlay/drivers/link-alias.js'
import { endpoint, fullUpdate, joinAll, OVERLAY, overlayNetwork } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

run(
  'they go past the bridge, after a crash of the daemon too, and an address is found where it lives now',
  async (t) => {
    const lab = await labFor(t, 2)
    const [here, there] = lab.hosts as [Host, Host]
    await joinAll([here, there])
    const net = overlayNetwork()
    for (const h of [here, there]) await h.service.ensureSwarmNetwork(net)
    const server = await here.container('server', OVERLAY, { address: '10.0.1.11' })
    const client = await there.container('client', OVERLAY, { address: '10.0.1.12' })
    const endpoints = [endpoint('server', here, '10.0.1.11'), endpoint('client', there, '10.0.1.12')]
    for (const h of [here, there]) await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints }))
    await lab.serve(server.netns, 'server', 80)

    const setBridges = async (up: boolean): Promise<void> => {
      for (const h of [here, there])
        await h.native('netLink', `${h.runDir}/netns/ov-${OVERLAY}`, [{ op: 'linkSet', name: 'br0', up }])
    }
    /** A client asks the server while no bridge carries anything. */
    const goPast = async (
      name: string,
      { netns }: { readonly netns: string },
      from = client,
      address = '10.0.1.12',
    ): Promise<void> => {
      const once = await lab.get(from.netns, '10.0.1.11', 80)
      t.deepEqual(once, { answers: [`${name} ${address}`], error: null }, 'they know their addresses now')
      await setBridges(false)
      const more = await lab.get(from.netns, '10.0.1.11', 80, 5)
      await setBridges(true)
      t.deepEqual(more, { answers: Array(5).fill(`${name} ${address}`), error: null })
      const inside = (await here.native('netLinks', netns)).find((l) => l.name === 'eth0')!
      t.true(inside.rxPackets >= 5, 'docker stats counts them')
    }
    await goPast('server', server)

    const local = await here.container('local', OVERLAY, { address: '10.0.1.13' })
    await goPast('server', server, local, '10.0.1.13')
    t.is((await lab.get(local.netns, '10.0.1.1', 80)).error, 'ECONNREFUSED', 'the gateway is the bridge itself')
    await here.kill()
    // Earlier releases had a veth pair from the host into each network's namespace, with eBPF programs on both ends.
    const sandbox = `${here.runDir}/netns/ov-${OVERLAY}`
    const alias = linkAlias({ options: { instance: 'shoal', runDir: here.runDir } }, 'in:4097')
    await there.native('netLink', here.netns, [
      { op: 'linkAdd', name: 'shoalin4097', kind: 'veth', peerName: 'in0', peerNetns: sandbox },
      { op: 'linkSet', name: 'shoalin4097', alias, up: true },
    ])
    await here.start({}, [server.id, local.id])
    const links = [...(await here.native('netLinks', null)), ...(await here.native('netLinks', sandbox))]
    t.deepEqual(
      links.filter((l) => ['shoalin4097', 'in0'].includes(l.name)),
      [],
    )
    await goPast('server', server)
    await goPast('server', server, local, '10.0.1.13')

    await here.service.deleteSandbox(server.id)
    const next = await here.container('next', OVERLAY, { address: '10.0.1.11' })
    await lab.serve(next.netns, 'next', 80)
    await goPast('next', next)
  },
)
