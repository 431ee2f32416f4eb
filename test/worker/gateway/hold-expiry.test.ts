// When a gateway's hold begins and expires, and when it is reported as an outage.
import test from 'ava'
import { DomainRoute, GatewayAssignment, NetworkEndpoint, RouteHold, ServedDomain } from '#proto'
import type { HoldStats } from '../../../src/worker/gateway/contract.js'
import { FailingRouteMonitor } from '../../../src/worker/gateway/failing-routes.js'
import { withHolds } from '../../../src/worker/gateway/holds.js'
import { initialState, type ProxyState } from '../../../src/worker/gateway/proxy-state.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

test('nothing extends a hold, and only another hold of the leader follows one that has expired', (t) => {
  let state: ProxyState | null = null
  for (const [nowS, id, ready, untilS] of [
    [1, '', true, undefined],
    [2, 'h1', true, 32],
    [10, 'h2', true, 32],
    // The leader's release may arrive before the new task's address.
    [20, '', false, 32],
    [40, '', false, 32],
    [50, 'h3', false, 80],
    [90, 'h3', true, 80],
    [91, '', true, undefined],
    [92, '', false, 122],
    // A starting page lengthens a hold, and begins none.
    [93, '', 'starting', 122],
    [94, '', true, undefined],
    [95, '', 'starting', undefined],
  ] as const) {
    const route = DomainRoute.create({
      serviceId: 'web',
      holdLimitMs: 30_000,
      hold: id ? RouteHold.create({ id }) : null,
    })
    const next = initialState({
      assignment: GatewayAssignment.create(),
      domains: [ServedDomain.create({ name: 'a.test', routes: [route] })],
      endpoints: [
        NetworkEndpoint.create({
          id: 'task',
          serviceId: 'web',
          ready: ready !== false,
          isStarting: ready === 'starting',
        }),
      ],
    })
    state = withHolds(next, state, nowS * 1000)
    t.is(state.backends[0]!.heldUntilMs, untilS && untilS * 1000, `at ${nowS} s`)
  }
})

test('a long hold is reported while it lasts, if a request has waited', async (t) => {
  const clock = new FakeClock()
  const counters = { responses: {}, connectErrors: 0, responseErrors: 0, responseMs: 0, readyServers: 1 }
  let hold: HoldStats | undefined
  const monitor = new FailingRouteMonitor({
    clock,
    stats: async () => [{ domain: 'a.test', path: '', ...counters, hold }],
    check: async () => 200,
    onChange: () => {},
  })
  monitor.start()
  for (const [elapsedMs, heldRequests, expected] of [
    [14_000, 50, []],
    [20_000, 0, []],
    [20_000, 1, [true]],
    [0, 0, []],
  ] as const) {
    hold = elapsedMs ? { id: '', elapsedMs, heldRequests, runningRequests: 0 } : undefined
    await clock.advance(5000)
    t.deepEqual(
      monitor.routes.map((route) => route.hasLongHold),
      [...expected],
    )
  }
})
