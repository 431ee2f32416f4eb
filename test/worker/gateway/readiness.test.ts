import test from 'ava'
import {
  DomainRoute,
  GatewayAssignment,
  Network,
  NetworkAttachment,
  NetworkEndpoint,
  NetworkSpec,
  ServedDomain,
  Task,
} from '#proto'
import { hasVisiblePorts } from '../../../src/worker/executor/readiness.js'
import { LISTEN_POLL_MS, LISTEN_TIMEOUT_MS } from '../../../src/worker/gateway/options.js'
import { initialState } from '../../../src/worker/gateway/proxy-state.js'
import { waitForListener } from '../../../src/worker/gateway/readiness.js'
import { listeningPorts, loopbackSockets, reachablePorts } from '../../../src/worker/gateway/task-sockets.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const HEADER = '  sl  local_address rem_address   st\n'
const socket = (local: string, state = '0A'): string => `   0: ${local} 00000000:0000 ${state} 00000000:00000000\n`
/** The embedded DNS server, a debugger on ::1, and a connection to a database. */
const STARTING =
  HEADER + socket('0B00007F:9C75') + socket(`${'0'.repeat(24)}01000000:2409`) + socket('0A01010A:A000', '01')

/** How long the wait takes if the task has these sockets from its second 4 on. */
async function waitedMs(later: string, gateway = true): Promise<number> {
  const clock = new FakeClock()
  const startMs = clock.monotonic()
  const elapsedMs = (): number => clock.monotonic() - startMs
  const network = Network.create({ spec: NetworkSpec.create({ gateway }) })
  const task = Task.create({ networks: [NetworkAttachment.create({ network, addresses: ['10.1.1.10/19'] })] })
  const waited = waitForListener(task, {
    clock,
    signal: new AbortController().signal,
    sockets: async () => (elapsedMs() < 4000 ? STARTING : later),
    onWaiting: async () => {},
  }).then(elapsedMs)
  await new Promise(setImmediate)
  await clock.advance(LISTEN_TIMEOUT_MS + LISTEN_POLL_MS)
  return waited
}

test('a task with a domain is ready when gateways can connect to it, or when it has exited', async (t) => {
  for (const local of ['00000000:0050', `${'0'.repeat(32)}:0BB8`, '0A01010A:0050'])
    t.is(await waitedMs(STARTING + socket(local)), 4000, local)
  t.is(await waitedMs(''), 4000)
})

test('a task that never listens is ready after the timeout, and one without a domain at once', async (t) => {
  t.is(await waitedMs(STARTING), LISTEN_TIMEOUT_MS)
  t.is(await waitedMs(STARTING, false), 0)
})

test('only ports on the gateway address or on all addresses count, and only if sockets show them', (t) => {
  const list = STARTING + socket('00000000:0016') + socket(`${'0'.repeat(32)}:0BB8`) + socket('0100007F:0050')
  t.deepEqual(listeningPorts(list, '10.1.1.10'), [22, 3000])
  t.true(hasVisiblePorts({ Runtime: 'shoal', CapAdd: ['CAP_CHOWN'] }))
  for (const host of [{ Runtime: 'runsc' }, { Privileged: true }, { CapAdd: ['CAP_NET_ADMIN'] }])
    t.false(hasVisiblePorts(host))
})

test('a route uses the tasks that have opened its port, and those that report no ports', (t) => {
  const endpoints = Object.entries({ starting: [], web: [80], both: [80, 81], earlier: [8080], checked: null }).map(
    ([id, ports]) =>
      NetworkEndpoint.create({ id, serviceId: 's', ready: true, listening: ports && { ports, isOverdue: false } }),
  )
  const routes = [
    DomainRoute.create({ serviceId: 's', port: 80, taskPorts: { earlier: 8080 } }),
    DomainRoute.create({ serviceId: 's', port: 81, path: '/api' }),
  ]
  const domains = [ServedDomain.create({ name: 'a.test', routes })]
  const { backends } = initialState({ assignment: GatewayAssignment.create(), domains, endpoints })
  t.deepEqual(
    backends.map(({ servers }) => servers.flatMap((s) => (s.isReady ? s.taskId : []))),
    [
      ['web', 'both', 'earlier', 'checked'],
      ['both', 'checked'],
    ],
  )
})

test('a rehearsal expects the ports on any address except loopback', (t) => {
  const mapped = `${'0'.repeat(16)}FFFF0000`
  const loopback = ['0100007F:0001', '0B00007F:0035', `${'0'.repeat(24)}01000000:0002`, `${mapped}0100007F:0003`]
  const reachable = ['00000000:0050', `${'0'.repeat(32)}:0050`, '7F01010A:1538', `${mapped}0A01010A:0016`]
  t.deepEqual(
    reachablePorts(STARTING + [...loopback, ...reachable].map((local) => socket(local)).join('')),
    [22, 80, 5432],
  )
  t.deepEqual(loopbackSockets([...loopback, ...reachable].map((local) => socket(local)).join('')), [
    '127.0.0.1:1',
    '127.0.0.11:53',
    '[::1]:2',
    '127.0.0.1:3',
  ])
})
