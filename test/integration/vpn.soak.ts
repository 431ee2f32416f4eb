// Changed addresses and broken paths on the cluster of vpn-lab.ts: the cases that wait for several timeouts.
import assert from 'node:assert/strict'
import { clock, ok, running, until } from './support.js'
import { shoal } from './updates.js'
import { VpnLab, WAIT_S } from './vpn-lab.js'

/** Longer than a node waits before it changes its address, or reports a peer. */
const QUIET_MS = 22_000
const v = await VpnLab.up('svpn', '10.97.15')

async function step(what: string, work: () => Promise<unknown>): Promise<void> {
  try {
    await work()
    console.log(`ok      ${what}`)
  } catch (error) {
    console.log(`FAILED  ${what}\n${(error as Error).stack}\n${v.logs()}`)
    process.exitCode = 1
  }
}

await step('blocked tunnel ports are reported, and the doctor finds the largest packet of a tunnel', async () => {
  const [m1, w1, w2] = v.hosts
  await ok(m1, 'network', 'create', '-d', 'overlay', '--opt', 'encrypted', 'private')
  const where = ['--mode', 'global', '--constraint', 'node.role==worker', '--network', 'private']
  await ok(m1, 'service', 'create', '-d', '--name', 'db', ...where, '--stop-signal', 'KILL', v.image)
  await running(m1, 'db', 2, WAIT_S)
  await until('the doctor finds nothing', WAIT_S, async () => (await v.shoal(m1, 'network', 'doctor')) === '')

  const unlimit = await v.block(w1, 'udp dport { 4790, 4791 } ip length > 1100')
  assert.match(
    (await shoal(m1, 'network', 'doctor')).stdout,
    /^w\d <-> w\d, network private: packets of more than 1100 bytes are dropped on the path, and the network sends up to 1280;[^\n]*\n$/,
  )
  await unlimit()

  const unblock = await v.block(w2, 'udp dport { 4790, 4791 }')
  await v.untilProblems(
    'data_path_broken',
    /^w\d: cannot exchange overlay traffic with w\d on UDP ports 4790, 4791; [^\n]*$/,
  )
  assert.match(
    (await shoal(m1, 'network', 'doctor')).stdout,
    /^w\d <-> w\d, network private: .* open UDP ports 4790, 4791 /,
  )
  await unblock()
  await v.untilProblems('data_path_broken', /^$/)
  await ok(m1, 'service', 'rm', 'db')
})

await step(
  'a worker that boots without its VPN waits for it, follows its new address, and is no broken path',
  async () => {
    const [m1, w1, w2] = v.hosts
    const kinds = new Set<string>()
    const sampling = clock.every(250, () => {
      void v.problems().then(
        (problems) => problems.map((p) => kinds.add(p.Kind)),
        () => {},
      )
    })
    await v.stopVpn(w1)
    await v.lab.kill(w1)
    await v.lab.start(w1)
    await v.lab.stopDaemon(w2)
    await v.lab.startDaemon(w2)
    await clock.sleep(QUIET_MS)
    await v.untilProblems(
      'address_missing',
      /^w1: its advertised address 100\.64\.2\.1 is on no interface; svpn-w1 is gone/,
      w1,
    )
    assert.equal(await ok(w1, 'info', '-f', '{{.Swarm.NodeAddr}}'), v.address(w1))

    await v.startVpn(w1, 7)
    await v.untilAddress(w1, v.address(w1, 7))
    await v.untilTransfers()
    await until('no problem is left', WAIT_S, async () => (await v.problems(m1)).length === 0)
    sampling.cancel()
    assert.ok(kinds.has('node_down'))
    assert.ok(!kinds.has('data_path_broken'))
  },
)

await step('a manager that boots before its VPN gives containers the MTU of the VPN', async () => {
  const [m1] = v.hosts
  await v.stopVpn(m1)
  await v.lab.kill(m1)
  await v.lab.start(m1)
  await until('the container starts', WAIT_S, () => ok(m1, 'start', 'client'))
  assert.match(await ok(m1, 'exec', 'client', 'sh', '-c', 'cat /sys/class/net/*/mtu'), /^1230$/m)
  await v.startVpn(m1)
  await v.untilTransfers()
})

await step(
  'the only manager follows its address, also one that it listens on, and names the command for its workers',
  async () => {
    const [m1, ...workers] = v.hosts
    await v.shoal(m1, 'node', 'update', '--listen-addr', v.address(m1), 'self')
    await v.lab.stopDaemon(m1)
    await v.setAddress(m1, 9)
    await v.lab.startDaemon(m1)
    await v.untilAddress(m1, v.address(m1, 9))
    const command = 'shoal node update --manager 100.64.1.9:2377 self'
    await v.untilProblems('manager_address_changed', new RegExp(`^m1: .* only the old one: w1, w2; .*: ${command}$`))
    for (const w of workers) await v.shoal(w, ...command.split(' ').slice(1))
    await until('the container runs', WAIT_S, () => ok(m1, 'start', 'client'))
    await v.untilTransfers()
    await until('no problem is left', WAIT_S, async () => (await v.problems()).length === 0)
  },
)

await step('one of three managers reports its lost address, and the remedy brings it back', async () => {
  const [m1, , w2] = v.hosts
  await ok(m1, 'node', 'promote', 'w1', 'w2')
  const reachable = (): Promise<boolean> =>
    until(
      'all managers are reachable',
      WAIT_S,
      async () => (await ok(m1, 'node', 'ls')).match(/Reachable|Leader/g)?.length === 3,
    )
  await reachable()
  await v.setAddress(w2, 5)
  const command = 'shoal node update --advertise-addr 100.64.3.5 self'
  const problem = new RegExp(`^w2: its advertised address 100.64.3.1 is on no interface; .*: ${command}$`)
  for (const host of [m1, w2]) await v.untilProblems('address_missing', problem, host)
  assert.equal(await ok(w2, 'info', '-f', '{{.Swarm.NodeAddr}}'), v.address(w2))
  await v.shoal(w2, ...command.split(' ').slice(1))
  await reachable()
  await until('no problem is left', WAIT_S, async () => (await v.problems()).length === 0)
})

await v.down()
