// npm run soak -- data-path: the WireGuard data path through restarts, failures and a restore, with a manager behind a
// mapped address and two workers behind one NAT.
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { processesIn } from '../../src/lab/kernel.js'
import { SHOALD } from '../support/programs.js'
import { run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { DataPathLab, step } from './data-path-lab.js'
import { DOCKER, until } from './support.js'

const lab = new DataPathLab('dpsoak', '10.97.24')
const HOSTS = ['m1', 'pc1', 'pc2']
const ADDRESS = '10.97.24.11'
/** The keepalive's interval, and time for a request that was lost. */
const KEEPALIVE_S = 25 + 10

async function checkEncrypted(): Promise<void> {
  await until('the swarm has its data path', 60, async () => {
    const format = '{{.Swarm.Cluster.DataPath}} {{.Swarm.Cluster.DataPathMTU}}'
    return (await lab.shoal('m1', 'info', '-f', format)) === 'wireguard 1500'
  })
  await lab.connects(HOSTS, 'port')
}

async function joinSpare(): Promise<string> {
  const token = await lab.shoal('m1', 'swarm', 'join-token', '-q', 'worker')
  return lab.refusal('spare', 'swarm', 'join', '--token', token, `${ADDRESS}:2377`)
}

/** A daemon for which wireguard-go is not installed. */
function engineWithoutWireGuard(): string {
  const file = join(lab.dir, 'shoald')
  const hide = `mount --bind /dev/null $(command -v wireguard-go)`
  const script = `#!/bin/sh\nexec unshare --mount --propagation slave sh -ec '${hide}; exec "$0" "$@"' ${SHOALD} "$@"\n`
  writeFileSync(file, script, { mode: 0o755 })
  return file
}

/** Only with wireguard-go, the tunnels have processes that can die. */
async function killTunnels(host: string): Promise<void> {
  const isTunnel = (pid: number): boolean => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'wireguard-go\n'
  for (const pid of processesIn(lab.host(host).cgroup).filter(isTunnel)) process.kill(pid, 'SIGKILL')
  for (const link of (await lab.on(host, 'ip', '-br', 'link', 'show', 'type', 'wireguard')).match(/^\S+/gm) ?? [])
    await lab.on(host, 'ip', 'link', 'delete', link)
}

async function soak(): Promise<void> {
  await step('all nodes reach each other', async () => {
    await lab.makeImage('m1', 'web')
    await lab.shoal('m1', 'network', 'create', '--driver', 'overlay', 'app')
    for (const host of HOSTS) await lab.serve('m1', host, 'web')
    await lab.connects(HOSTS, 'name')
    await checkEncrypted()
    console.log(await lab.shoal('m1', 'network', 'doctor'))
  })
  await step("a keepalive restores the tunnel after the NAT's address has changed", async () => {
    await lab.ok('change-address', 'office')
    await Promise.all(['pc1', 'pc2'].map((to) => lab.answers('m1', to, 'port', KEEPALIVE_S)))
  })
  await step('restarting the daemons interrupts no request, and keeps the learned endpoints', async () => {
    let isRestarting = true
    const requests = (async (): Promise<void> => {
      while (isRestarting) await lab.request('m1', 'pc1', 'port')
    })()
    const restarts = (async (): Promise<void> => {
      for (const host of ['m1', 'pc1']) await lab.ok('restart', host)
    })().finally(() => {
      isRestarting = false
    })
    await Promise.all([requests, restarts])
  })
  await step('without its daemon, tunnels and firewall, a node sends nothing; the daemon restores them', async () => {
    await lab.ok('kill', '--daemon', 'pc1')
    await killTunnels('pc1')
    await assert.rejects(lab.request('pc1', 'm1', 'port'))
    await lab.on('pc1', 'nft', 'flush', 'chain', 'inet', 'shoal-cluster', 'vx-out')
    await assert.rejects(lab.request('pc1', 'm1', 'port'))
    await lab.ok('start', 'pc1')
    await checkEncrypted()
  })
  await step('a running daemon restores tunnels that have disappeared', async () => {
    await killTunnels('pc2')
    await checkEncrypted()
  })
  await step('the manager and a worker reboot, and get new keys', async () => {
    for (const host of ['m1', 'pc2']) await lab.ok('kill', host)
    await lab.ok('start')
    await checkEncrypted()
  })
  await step('an update by docker and --force-new-cluster keep the data path', async () => {
    const updated = await run(DOCKER, [
      '-H',
      `unix://${lab.host('m1').socket}`,
      'swarm',
      'update',
      '--task-history-limit',
      '2',
    ])
    assert.equal(updated.status, 0, updated.stderr)
    assert.match(
      await lab.refusal('m1', 'swarm', 'init', '--force-new-cluster', '--data-path', 'vxlan'),
      /the data path of this swarm is wireguard with MTU 1500, and cannot be changed/,
    )
    await lab.shoal('m1', 'swarm', 'init', '--force-new-cluster')
    await checkEncrypted()
  })
  await step('a host without WireGuard can neither join, create nor restore such a swarm', async () => {
    await lab.shoal('m1', 'swarm', 'backup', 'swarm.backup')
    if (existsSync('/sys/module/wireguard')) return console.log('skipped: this kernel has WireGuard')
    await lab.ok('add', 'spare', '--role', 'none', '--engine', engineWithoutWireGuard())
    const remedy = /WireGuard.*run "apt install wireguard-go"/
    assert.match(await joinSpare(), remedy)
    assert.match(await lab.refusal('spare', 'swarm', 'init', '--data-path', 'wireguard'), remedy)
    assert.match(await lab.refusal('spare', 'swarm', 'restore', 'swarm.backup'), remedy)
    assert.equal(await lab.shoal('m1', 'node', 'ls', '--format', '{{.Hostname}}'), 'm1\npc1\npc2')
    await lab.ok('rm', 'spare')
  })
  await step('a restored swarm has the data path', async () => {
    await lab.shoal('m1', 'swarm', 'restore', '--force', '--advertise-addr', ADDRESS, 'swarm.backup')
    await checkEncrypted()
  })
}

requireProgram('docker')
try {
  await lab.up(`data-path: wireguard
hosts:
  m1: { mapped-address: true }
  pc: { count: 2, site: office }
sites:
  office: { nat: true }`)
  const capture = await lab.capture()
  await soak().finally(() => capture.stop())
  assert.equal(capture.hasPayload(), false, 'the capture has the payload')
  assert.deepEqual(await capture.packets('udp port 4789'), [])
  console.log('ok         nothing was sent in clear text')
} catch (e) {
  for (const host of HOSTS) console.error(`${host}:\n${(await lab.run('logs', '--tail', '15', host)).stdout}`)
  throw e
} finally {
  await lab.close()
}
