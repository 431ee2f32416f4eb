// The loss of a gateway's host: the manual's keepalived example moves the address, and a download from there fails.
import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import test from 'ava'
import { netnsPath } from '../../src/lab/kernel.js'
import { requireProgram } from '../support/skip.js'
import { GatewayLab, WAIT_S } from './gateway-lab.js'
import { type LabHost, ok, running, until } from './support.js'

const SUBNET = '10.93.33'
const ADDRESS = `${SUBNET}.100`
const CURL_TIMEOUT = 28

test('with keepalived, clients are served again after the active gateway or its host is lost', async (t) => {
  t.timeout(500_000)
  const keepalived = requireProgram('keepalived')
  const g = await GatewayLab.up('igf', SUBNET)
  t.teardown(() => g.down())
  await g.shoal('gateway', 'enable')
  g.trust(await g.shoal('domain', 'ca'))
  await g.shoal('service', 'create', '-d', '--name', 'web', '--mode', 'global', '--domain', 'web.test', g.image)
  await running(g.hosts[0], 'web', 3, WAIT_S)
  await g.served('web.test')

  const example = /```conf keepalived\.conf\n([^`]*)```/.exec(readFileSync('docs/reference/gateway.md', 'utf8'))![1]!
  writeFileSync(g.file('keepalived.conf'), example.replace('192.0.2.100', ADDRESS))
  for (const { name, netns } of g.hosts) {
    const pidFiles = ['-p', g.file(`${name}.pid`), '-r', g.file(`${name}-vrrp.pid`)]
    const args = [`--net=${netnsPath(netns)}`, keepalived, '-nlP', '-f', g.file('keepalived.conf'), ...pidFiles]
    const child = spawn('nsenter', args, { stdio: 'ignore' })
    t.teardown(() => void child.kill())
  }
  const isServed = async (): Promise<boolean> => {
    const { status } = await g.curl(ADDRESS, 'https://web.test/', '-f', '--connect-timeout', '0.3', '-m', '5')
    return status === 0
  }
  const holder = async (): Promise<LabHost> => {
    await until('the address is served', WAIT_S, isServed)
    for (const host of g.hosts.filter((h) => g.lab.isPoweredOn(h)))
      if ((await g.lab.inNetns(host.netns, ['ip', '-br', 'address'])).includes(`${ADDRESS}/`)) return host
    throw new Error('no host has the address')
  }

  /** The seconds from the failure to the first complete response. */
  const outage = async (fail: () => Promise<unknown>): Promise<number> => {
    const begunMs = performance.now()
    await fail()
    while (!(await isServed())) if (performance.now() - begunMs > WAIT_S * 1000) throw new Error('not served again')
    return (performance.now() - begunMs) / 1000
  }

  const first = await holder()
  const frozenSeconds = await outage(() => ok(first, 'pause', 'shoal-gateway'))
  await ok(first, 'unpause', 'shoal-gateway')
  const active = await holder()
  t.not(active, first)

  const placement = ['--constraint', `node.hostname==${active.name}`, '--domain', 'files.test:3000']
  await g.shoal('service', 'create', '-d', '--name', 'files', ...placement, ...g.application())
  await until(
    'the task answers',
    WAIT_S,
    async () => (await g.curl(first.address, 'https://files.test/', '-f')).status === 0,
  )
  const download = g.curl(first.address, 'https://files.test/stalled', '-N', '-m', '200', '-o', g.file('part'))
  await until('the download has begun', WAIT_S, async () => readFileSync(g.file('part')).length > 0)
  const killedMs = performance.now()
  const lostSeconds = await outage(() => g.lab.kill(active))
  t.not(await holder(), active)
  const { status, stderr } = await download
  const downloadSeconds = (performance.now() - killedMs) / 1000
  t.false([0, CURL_TIMEOUT].includes(status!), stderr)
  t.log(
    `served again ${frozenSeconds.toFixed(1)} s after HAProxy froze, ${lostSeconds.toFixed(1)} s after its host was lost`,
  )
  t.log(`the download failed after ${downloadSeconds.toFixed(1)} s: ${stderr.trim()}`)
})
