import test from 'ava'
import { nullLogger } from '../../src/common/index.js'
import { PROBE_INTERVAL_MS } from '../../src/common/rules/data-path-probes.js'
import { DataPathMonitor, type DataPathMonitorModules } from '../../src/node/data-path-monitor.js'
import { FakeClock } from '../manager/support/fake-clock.js'

function start() {
  const clock = new FakeClock()
  const agent = { connected: true }
  let silent: readonly string[] | null = []
  const unserved: string[] = []
  const routes = { diverting: '' }
  const setup = { error: '' }
  const monitor = new DataPathMonitor({
    clock,
    logger: nullLogger,
    node: { agent, state: {} } as DataPathMonitorModules['node'],
    networks: {
      unservedPorts: () => unserved,
      divertingInterface: async () => routes.diverting,
      dataPathError: () => setup.error,
      probePeers: async () =>
        silent && ['a', 'b'].map((nodeId) => ({ nodeId, isTunnel: false, isReachable: !silent!.includes(nodeId) })),
    },
  })
  monitor.start()
  /** The reported peers after so many rounds. */
  const rounds = async (count: number, failing: typeof silent): Promise<string[]> => {
    silent = failing
    await clock.advance(count * PROBE_INTERVAL_MS)
    return monitor.status.unreachablePeers.map((peer) => peer.nodeId)
  }
  return { monitor, agent, rounds, unserved, routes, setup }
}

test('a peer is reported once, after three failures in a row, until it answers', async (t) => {
  const { monitor, rounds } = start()
  let changes = 0
  monitor.onChange(() => changes++)
  await rounds(2, ['a'])
  await rounds(1, [])
  t.deepEqual(await rounds(2, ['a']), [])
  t.deepEqual(await rounds(100, ['a']), ['a'])
  t.deepEqual([changes, monitor.status.reachesNoPeer], [1, false])
  t.deepEqual(await rounds(3, ['a', 'b']), ['a', 'b'])
  t.true(monitor.status.reachesNoPeer)
  t.deepEqual(await rounds(1, []), [])
})

test('failures without a session do not count, and do not end a report', async (t) => {
  const { agent, rounds } = start()
  await rounds(3, ['a'])
  agent.connected = false
  t.deepEqual(await rounds(100, ['a', 'b']), ['a'])
})

test('a node that cannot probe says so, and reports no peer', async (t) => {
  const { monitor, rounds } = start()
  await rounds(3, ['a'])
  t.deepEqual(await rounds(1, null), [])
  t.false(monitor.status.answersProbes)
})

test('a published port is reported from its second round in use, until it is free', async (t) => {
  const { monitor, rounds, unserved } = start()
  unserved.push('tcp/22')
  await rounds(1, [])
  t.deepEqual(monitor.status.unservedPorts, [])
  await rounds(1, null)
  t.deepEqual(monitor.status.unservedPorts, ['tcp/22'])
  unserved.pop()
  await rounds(1, [])
  t.deepEqual(monitor.status.unservedPorts, [])
})

test('diverted routes are reported from their second round, until they are restored', async (t) => {
  const { monitor, rounds, routes } = start()
  const reported: string[] = []
  for (const name of ['vpn0', '', 'vpn0', 'vpn0', '']) {
    routes.diverting = name
    await rounds(1, [])
    reported.push(monitor.status.divertingInterface)
  }
  t.deepEqual(reported, ['', '', '', 'vpn0', ''])
})

test('a failure to set up the data path is reported from its second round until it is over', async (t) => {
  const { monitor, rounds, setup } = start()
  const reported: string[] = []
  for (const error of ['no device', '', 'no device', 'no device', '']) {
    setup.error = error
    await rounds(1, [])
    reported.push(monitor.status.dataPathError)
  }
  t.deepEqual(reported, ['', '', '', 'no device', ''])
})
