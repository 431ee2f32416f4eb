// The host's IPsec policies apply to overlay traffic.
import test from 'ava'
import { run as runProgram } from '../support/run.js'
import { missingKernelFeature } from '../support/skip.js'
import { endpoint, fullUpdate, joinAll, OVERLAY, overlayNetwork } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

run('a host whose policy requires ESP for VXLAN neither accepts nor sends it in clear text', async (t) => {
  const xfrm = await runProgram('unshare', ['--net', 'ip', 'xfrm', 'policy', 'list'])
  if (xfrm.status !== 0) return missingKernelFeature(t, `IPsec policies (${xfrm.stderr.trim()})`)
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

  const xfrmPolicy = async (words: string): Promise<void> => {
    const r = await runProgram('nsenter', [`--net=${here.netns}`, 'ip', 'xfrm', 'policy', ...words.split(' ')])
    t.is(r.status, 0, r.stderr)
  }
  const answered = { answers: ['server 10.0.1.12'], error: null }
  t.deepEqual(await lab.get(client.netns, '10.0.1.11', 80), answered)
  for (const selector of [
    `src ${there.address} proto udp dport 4789 dir in`,
    `dst ${there.address} proto udp dir out`,
  ]) {
    await xfrmPolicy(`add ${selector} tmpl proto esp mode transport`)
    t.deepEqual((await lab.knock(client.netns, '10.0.1.11', 80)).answers, [], selector)
    await xfrmPolicy(`delete ${selector}`)
    t.deepEqual(await lab.get(client.netns, '10.0.1.11', 80), answered, `after ${selector}`)
  }
})
