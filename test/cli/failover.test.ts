import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { Api } from '../../src/cli/api.js'
import {
  Failover,
  IDLE_MS,
  NEXT_HOST_DELAY_MS,
  PROBE_TIMEOUT_MS,
  SLOW_PROBE_TIMEOUT_MS,
} from '../../src/cli/failover.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { until } from '../support/until.js'

type State = 'up' | 'down' | 'silent' | 'no quorum' | 'crashes' | 'loses power' | 'revokes'

async function cluster(t: ExecutionContext, states: State[], { Role = 'deployer', command = 'stack deploy' } = {}) {
  /** The managers that have received a change, and a probe. */
  const [changes, probes]: [number[], number[]] = [[], []]
  const hosts: string[] = []
  const unanswered: ServerResponse[] = []
  for (const i of states.keys()) {
    const server = createServer((request, response) => {
      ;(request.method === 'POST' ? changes : probes).push(i)
      if (request.method === 'POST' && states[i] === 'crashes') states[i] = 'down'
      if (request.method === 'POST' && states[i] === 'loses power') states[i] = 'silent'
      const status = states[i] === 'no quorum' ? 503 : states[i] === 'revokes' ? 401 : 200
      const Labels = request.url!.includes('web.1') ? { 'com.docker.swarm.task.id': 'a' } : {}
      const project = {
        IsDeployed: /(shop|both)\/deployed/.test(request.url!),
        HasContainers: /both/.test(request.url!),
      }
      if (states[i] === 'down') request.socket.destroy()
      else if (states[i] === 'silent') unanswered[i] = response
      else response.writeHead(status).end(JSON.stringify({ Role, message: states[i], Config: { Labels }, ...project }))
    })
    t.teardown(() => server.close().closeAllConnections())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    hosts.push(`tcp://127.0.0.1:${(server.address() as AddressInfo).port}`)
  }
  const clock = new FakeClock()
  const dial = (host: string) => connect(Number(new URL(host).port), '127.0.0.1')
  const api = new Api({ host: hosts[0]!, tls: null }, {}, new Failover(hosts, command, { clock, dial, warn() {} }))
  return { api, clock, changes, probes, unanswered, change: () => api.post('/services/create') }
}

test('managers that are down, without a quorum or silent get no change', async (t) => {
  const { change, changes, probes, clock } = await cluster(t, ['down', 'no quorum', 'silent', 'up', 'up'])
  const done = change()
  await until('the silent one is probed', () => probes.includes(2))
  await clock.advance(NEXT_HOST_DELAY_MS)
  await done
  t.deepEqual([changes, probes], [[3], [0, 1, 2, 3]])
})

test('a change whose manager crashes is not sent again, and the next request finds another', async (t) => {
  const { change, changes } = await cluster(t, ['crashes', 'up'])
  await t.throwsAsync(change())
  t.deepEqual(changes, [0])
  await change()
  t.deepEqual(changes, [0, 1])
})

test('a change whose manager loses power fails, and is not sent again', async (t) => {
  const { change, changes, probes, clock } = await cluster(t, ['loses power', 'up'])
  const failed = t.throwsAsync(change(), { message: /the result is unknown/ })
  await until('it has the change', () => changes.length === 1)
  await clock.advance(IDLE_MS)
  await until('it is probed again', () => probes.length === 2)
  await clock.advance(PROBE_TIMEOUT_MS)
  await failed
  t.deepEqual(changes, [0])
})

test("an admin's command goes to another manager only if it concerns the whole cluster", async (t) => {
  const prune = await cluster(t, ['down', 'up'], { Role: 'admin', command: 'volume prune' })
  await t.throwsAsync(prune.change(), { message: /no manager is available.*may act on one host/s })
  const scale = await cluster(t, ['down', 'up'], { Role: 'admin', command: 'service scale' })
  await scale.change()
  t.deepEqual([prune.changes, scale.changes], [[], [1]])
})

test('exec goes to another manager for a task, and not for a container of a host', async (t) => {
  for (const [name, expected] of Object.entries({ 'web.1': [1], 'my.db': [], db: [] })) {
    const { api, change, changes } = await cluster(t, ['down', 'up'], { Role: 'admin', command: 'exec' })
    api.setContainer(name)
    if (expected.length > 0) await change()
    else await t.throwsAsync(change(), { message: /may act on one host; a task, such as/ })
    t.deepEqual(changes, expected)
  }
})

test('compose goes to another manager for a deployed project, unless that has containers of it', async (t) => {
  for (const [name, expected] of Object.entries({ shop: [1], both: [], local: [] })) {
    const { api, change, changes } = await cluster(t, ['down', 'up'], { Role: 'admin', command: 'compose exec' })
    api.setProject(name)
    if (expected.length > 0) await change()
    else await t.throwsAsync(change(), { message: /may act on one host/ })
    t.deepEqual(changes, expected)
  }
})

test('a user who is refused gets the reason, and no other manager is tried', async (t) => {
  const { change, changes } = await cluster(t, ['revokes', 'up'])
  await t.throwsAsync(change(), { message: 'Error response from daemon: revokes' })
  t.deepEqual(changes, [0])
})

test("if no manager has a quorum, the context's own gets the request", async (t) => {
  const { change, changes } = await cluster(t, ['no quorum', 'no quorum', 'down'])
  await t.throwsAsync(change(), { message: 'Error response from daemon: no quorum' })
  t.deepEqual(changes, [0])
})

for (const command of ['protect', 'swarm maintenance', 'swarm reboot', 'swarm upgrade'])
  test(`"${command}" uses another manager while the first is down`, async (t) => {
    const { change, changes } = await cluster(t, ['down', 'up'], { Role: 'admin', command })
    await change()
    t.deepEqual(changes, [1])
  })

/** Starts a change, and waits until both managers have got their probes. */
async function probeBoth(t: ExecutionContext, states: [State, State]) {
  const managers = await cluster(t, states)
  const result = managers.change().then(
    () => 'done',
    (e: Error) => e.message,
  )
  await until('the first is probed', () => managers.probes.includes(0))
  await managers.clock.advance(NEXT_HOST_DELAY_MS)
  await until('the second is probed', () => managers.probes.includes(1))
  return { ...managers, result }
}

test('if all managers are slow, the first that answers gets the request', async (t) => {
  const states: [State, State] = ['silent', 'silent']
  const { result, changes, unanswered, clock } = await probeBoth(t, states)
  await clock.advance(3 * PROBE_TIMEOUT_MS)
  states[1] = 'up'
  unanswered[1]!.end('{}')
  t.is(await result, 'done')
  t.deepEqual(changes, [1])
})

test('a manager that was slow to answer its probe may be as slow with the request', async (t) => {
  const { result, changes, probes, unanswered, clock } = await probeBoth(t, ['silent', 'silent'])
  await clock.advance(3 * PROBE_TIMEOUT_MS)
  unanswered[1]!.end('{}')
  await until('it has the change', () => changes.length === 1)
  const response = unanswered[1]!
  await clock.advance(IDLE_MS)
  await until('it is probed again', () => probes.length === 3)
  await clock.advance(3 * PROBE_TIMEOUT_MS)
  response.end('{}')
  t.is(await result, 'done')
})

test('a command fails if no manager ever answers', async (t) => {
  const { result, clock } = await probeBoth(t, ['silent', 'silent'])
  await clock.advance(SLOW_PROBE_TIMEOUT_MS)
  t.regex(await result, /no manager is available:(\n.*no answer in 120 s){2}/)
})

test("a silent manager gets no extra time if the context's own has answered without a quorum", async (t) => {
  const { result, clock } = await probeBoth(t, ['no quorum', 'silent'])
  await clock.advance(PROBE_TIMEOUT_MS)
  t.is(await result, 'Error response from daemon: no quorum')
})
