import test from 'ava'
import { GatewayAssignment, GatewayUpdate } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import type { GatewayHealth, RouteStats } from '../../../src/worker/gateway/contract.js'
import { GatewaySupervisor } from '../../../src/worker/gateway/supervisor.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const route = (domain: string, ...addresses: string[]): RouteStats => ({
  ...{ domain, path: '', checkPath: '/', responses: {}, connectErrors: 0, responseErrors: 0, responseMs: 0 },
  readyServers: addresses.length,
  servers: addresses.map((address) => ({ taskId: address, address, isReady: true, errors: 0 })),
})

/** A gateway whose tasks have the addresses "local" and "remote". */
class Gateway {
  readonly #clock = new FakeClock()
  readonly supervisor: GatewaySupervisor
  #health: GatewayHealth = 'ok'
  hasManager = true
  reachable = ['local', 'remote']
  checkStatus = 200

  constructor(...routes: RouteStats[]) {
    this.supervisor = new GatewaySupervisor(
      {
        isRunning: true,
        apply: async () => ({ revision: 1, domainsVersion: 0, proxyVersion: '', rejected: {} }),
        remove: async () => {},
        waitForExit: () => new Promise(() => {}),
        check: async () => this.checkStatus,
        stats: async () => routes,
        setHealth: async (health) => {
          this.#health = health
        },
      },
      {
        clock: this.#clock,
        logger: nullLogger,
        hasManager: () => this.hasManager,
        ping: async (addresses) => new Set(addresses.filter((address) => this.reachable.includes(address))),
      },
    )
    this.supervisor.start()
  }

  async healthAfter(seconds: number, change: Partial<Gateway> = {}): Promise<GatewayHealth> {
    Object.assign(this, change)
    await this.#clock.advance(seconds * 1000)
    return this.#health
  }
}

const CUT_OFF = { hasManager: false, reachable: ['local'] }

test('a gateway that is cut off from managers and tasks fails its check, until it reaches a task', async (t) => {
  const gateway = new Gateway(route('a', 'remote'), route('stopped'))
  t.is(await gateway.healthAfter(15, CUT_OFF), 'ok', 'an election takes less')
  t.is(await gateway.healthAfter(5), 'unreachable')
  t.is(await gateway.healthAfter(5, { reachable: ['remote'] }), 'ok')
})

test('a lost quorum alone changes nothing', async (t) => {
  for (const routes of [[], [route('stopped')], [route('a', 'remote'), route('stopped')]])
    t.is(await new Gateway(...routes).healthAfter(300, { hasManager: false }), 'ok')
})

test("a gateway that is cut off serves with a local task, unless the route's check fails", async (t) => {
  const gateway = new Gateway(route('a', 'remote', 'local'))
  t.is(await gateway.healthAfter(60, CUT_OFF), 'ok')
  t.is(await gateway.healthAfter(60, { checkStatus: 500 }), 'unreachable')
})

test('a gateway that may be the last one fails only the strict check while it serves some domain', async (t) => {
  t.is(await new Gateway(route('a', 'remote'), route('b', 'local')).healthAfter(60, CUT_OFF), 'partial')
})

test('with a manager, unreachable tasks fail the check only if another gateway reaches more', async (t) => {
  const gateway = new Gateway(route('a', 'remote'), route('b', 'local'))
  t.is(await gateway.healthAfter(60, { reachable: ['local'] }), 'ok')
  t.is(gateway.supervisor.status?.unreachableRoutes, 1)
  const assignment = GatewayAssignment.create({ reachesFewerRoutes: true })
  gateway.supervisor.handleUpdate(GatewayUpdate.create({ assignment }), () => {})
  t.is(await gateway.healthAfter(20), 'unreachable')
  t.is(await gateway.healthAfter(5, { reachable: ['local', 'remote'] }), 'ok')
})
