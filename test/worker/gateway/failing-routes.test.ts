import test from 'ava'
import { FailingRouteMonitor } from '../../../src/worker/gateway/failing-routes.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** One route of a proxy, with the changes that its monitor has reported. */
class Route {
  readonly clock = new FakeClock()
  readonly reports: string[] = []
  responses = { '2xx': 0, '4xx': 0, '5xx': 0 }
  connectErrors = 0
  responseErrors = 0
  readyServers = 1

  constructor() {
    const monitor = new FailingRouteMonitor({
      clock: this.clock,
      stats: async () => {
        const { connectErrors, responseErrors, readyServers } = this
        const counters = { responses: { ...this.responses }, connectErrors, responseErrors, readyServers }
        return [{ domain: 'a.test', path: '', responseMs: 0, ...counters }]
      },
      onChange: () =>
        this.reports.push(
          monitor.routes.map((r) => (r.hasConnectErrors ? 'connect' : r.hasResponseErrors ? 'invalid' : '5xx')).join(),
        ),
    })
    monitor.start()
  }

  /** Answers one request a second. */
  async serve(seconds: number, status: keyof Route['responses'] | 'refused'): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      this.responses[status === 'refused' ? '5xx' : status]++
      if (status === 'refused') this.connectErrors++
      await this.clock.advance(1000)
    }
  }
}

test('a route that answers only with errors is reported once, until its first other response', async (t) => {
  const route = new Route()
  await route.serve(10, '2xx')
  await route.serve(120, '5xx')
  t.deepEqual(route.reports, ['5xx'])
  await route.serve(5, '4xx')
  t.deepEqual(route.reports, ['5xx', ''])
})

test('invalid responses are told apart from those with a status 5xx', async (t) => {
  const route = new Route()
  route.responseErrors++
  await route.serve(30, '5xx')
  t.deepEqual(route.reports, ['invalid'])
})

test('three failed connects are enough, and are forgotten after a long time without requests', async (t) => {
  const route = new Route()
  await route.serve(3, 'refused')
  await route.clock.advance(10 * 60_000)
  t.deepEqual(route.reports, ['connect'])
  await route.clock.advance(10 * 60_000)
  t.deepEqual(route.reports, ['connect', ''])
})

test('errors among other responses, and a short burst of them, are not reported', async (t) => {
  const route = new Route()
  for (let i = 0; i < 10; i++) {
    await route.serve(9, '5xx')
    await route.serve(1, '2xx')
  }
  await route.serve(10, '5xx')
  await route.clock.advance(120_000)
  t.deepEqual(route.reports, [])
})

test('errors end without a further request when a task becomes ready, or the route gets new counters', async (t) => {
  const route = new Route()
  route.readyServers = 0
  await route.serve(25, '5xx')
  route.readyServers = 1
  await route.clock.advance(5000)
  await route.serve(5, 'refused')
  Object.assign(route, { responses: { '2xx': 0, '4xx': 0, '5xx': 0 }, connectErrors: 0 })
  await route.clock.advance(5000)
  t.deepEqual(route.reports, ['5xx', '', 'connect', ''])
})
