// What has to happen to releases that fail late, and to good ones beside them (docs/reference/release-errors.md).
import assert from 'node:assert/strict'
import { clusterMs } from '../../../../../src/manager/objects/index.js'
import { Checkout } from '../../operator/checkout.js'
import { runStep } from '../../run.js'
import type { Simulation } from '../../simulation.js'
import { publishImages } from '../containers.js'
import { composeFile } from '../project.js'
import { type Result, Shop } from './shop.js'

export interface LateFailureScenario {
  readonly title: string
  /** By default one manager. */
  readonly hosts?: readonly string[]
  /** @throws if a check fails */
  readonly run: (sim: Simulation) => Promise<void>
}

const MINUTE_MS = 60_000

const succeeded = ({ status, output }: Result): void => assert.equal(status, 0, output)

async function expectRollback(sim: Simulation, shop: Shop, code: string, limitMs = 75_000): Promise<void> {
  await sim.until(`release ${code} runs again`, () => shop.code === code, limitMs)
  await sim.clock.sleep(40_000)
}

/** Checks that the release fails long enough for its alert, and still runs. */
async function expectOnlyAlert(sim: Simulation, shop: Shop, code: string): Promise<void> {
  await sim.clock.sleep(100_000)
  assert.equal(shop.code, code, 'the release stays')
  assert.match(await shop.status(), /has failed \d+ of \d+ requests/)
}

async function deployGood(sim: Simulation, shop: Shop, code: string): Promise<void> {
  succeeded(await shop.release(code))
  await sim.clock.sleep(40_000)
}

export const LATE_FAILURES = {
  rollback: {
    title: 'a release of code that fails requests is rolled back with an alert, and the next deploy is not',
    async run(sim) {
      const shop = await Shop.deploy(sim)
      succeeded(await shop.release('errors'))
      await expectRollback(sim, shop, 'first')
      const cause = /was rolled back automatically from revision 2 to 1, because service shop_app has failed \d+ of/
      assert.match(shop.alerts('release_rolled_back')[0]?.cause ?? '', cause)
      assert.match(await shop.status(), cause)
      assert.match(await shop.succeed('stack history shop'), /^3 .* automatic rollback to 1 /m)

      succeeded(await shop.release('errors again'))
      await expectOnlyAlert(sim, shop, 'errors again')
      assert.doesNotMatch(await shop.status(), /rolled back automatically/)
      // The revision just before has failed too.
      succeeded(await shop.release('still errors'))
      await expectOnlyAlert(sim, shop, 'still errors')
    },
  },
  job: {
    title: 'a release is rolled back also if a job still has the code of a refused one',
    async run(sim) {
      const shop = await Shop.deploy(sim, { hasJob: true })
      shop.behave = (_, code) => (code === 'refused' ? { pages: { '/': 500 } } : undefined)
      assert.equal((await shop.release('refused')).status, 1)
      await sim.clock.sleep(40_000)
      succeeded(await shop.release('errors'))
      await expectRollback(sim, shop, 'first')
      assert.match(await shop.status(), /rolled back automatically/)
    },
  },
  proxy: {
    title: 'behind an unchanged proxy, a slow good release stays, and a new leader rolls a slow bad one back',
    hosts: ['m1', 'm2', 'm3'],
    async run(sim) {
      const shop = await Shop.deploy(sim, { hasProxy: true, hasWorker: true })
      shop.behave = (service) => (service === 'app' ? { listenMs: 35_000 } : undefined)
      succeeded(await shop.release('good'))
      await sim.clock.sleep(90_000)
      assert.equal(shop.code, 'good')
      succeeded(await shop.release('errors'))
      await runStep(sim, { name: 'election' })
      await expectRollback(sim, shop, 'good', 2 * MINUTE_MS)
      assert.match(await shop.status(), /because service shop_web has failed .*, which has updated shop_(app|worker)/s)
    },
  },
  limits: {
    title:
      'a failing release stays after --no-rollback, with other variables, after a later change, and with a migration',
    async run(sim) {
      const shop = await Shop.deploy(sim)
      const releases: Record<string, (code: string) => Promise<unknown>> = {
        flag: (code) => shop.release(code, ' --no-rollback'),
        variable(code) {
          shop.write({ '.env': 'V=2' })
          return shop.release(code)
        },
        update: (code) => shop.release(code).then(() => shop.succeed('service update -d --label-add a=b shop_app')),
        env: (code) => shop.release(code).then(() => shop.succeed('env set TOKEN=new')),
        migration(code) {
          shop.write({ 'app/migrations/2.sql': 'alter' })
          return shop.release(code, ' --no-rehearse')
        },
      }
      for (const [name, release] of Object.entries(releases)) {
        await release(`errors, ${name}`)
        await expectOnlyAlert(sim, shop, `errors, ${name}`)
        await deployGood(sim, shop, `after ${name}`)
      }
    },
  },
  threshold: {
    title: 'a release stays if its errors are below the limit of its label, or begin after it has worked',
    async run(sim) {
      const shop = await Shop.deploy(sim, { hasProxy: true, flags: ' --max-error-rate web=50%' })
      succeeded(await shop.release('errors'))
      await expectOnlyAlert(sim, shop, 'errors')
      assert.match(await shop.status(), /shoal stack rollback shop 1/)
      await shop.succeed('protect --max-error-rate web=none')
      await deployGood(sim, shop, 'fixed')
      await deployGood(sim, shop, 'good')
      await sim.clock.sleep(15_000)
      shop.hasErrors = true
      await sim.clock.sleep(2 * MINUTE_MS)
      assert.equal(shop.code, 'good')
    },
  },
  crashLoop: {
    title: 'a worker that begins a crash loop is rolled back within five minutes after its deploy, and not later',
    async run(sim) {
      const shop = await Shop.deploy(sim, { hasWorker: true })
      await shop.succeed('swarm update --task-history-limit 5')
      const exitsAfter: Record<string, number> = { late: 2 * MINUTE_MS, soon: 20_000 }
      shop.behave = (service, code) =>
        service === 'worker' && exitsAfter[code]
          ? { listenMs: Infinity, runMs: exitsAfter[code], exitCode: 1 }
          : undefined
      succeeded(await shop.release('soon'))
      await expectRollback(sim, shop, 'first', 2 * MINUTE_MS)
      await deployGood(sim, shop, 'good')
      succeeded(await shop.release('late'))
      await sim.clock.sleep(6 * MINUTE_MS + 30_000)
      assert.equal(shop.code, 'late')
      assert.match(await shop.status(), /crash loop/)
    },
  },
  outage: {
    title: 'errors of a domain during a deploy are alerted after a minute, and held requests are not',
    async run(sim) {
      const shop = await Shop.deploy(sim)
      shop.behave = (_, code) => ({ listenMs: code === 'first' ? 0 : 4 * MINUTE_MS })
      shop.write({ 'app/migrations/2.sql': 'alter' })
      const deploy = shop.release('slow', ' --no-rehearse')
      await sim.until('the new task runs', () => shop.code === 'slow', MINUTE_MS)
      shop.reportFailure({ hasLongHold: true })
      await sim.clock.sleep(80_000)
      sim.hosts[0]!.describe({})
      await sim.clock.sleep(20_000)
      // A gateway reports errors after 15 s.
      shop.reportFailure({})
      await sim.clock.sleep(35_000)
      assert.deepEqual(sim.receiver.notifications, [])
      await sim.until('the outage is alerted', () => shop.alerts('domain_failing').length > 0, 20_000)
      assert.doesNotMatch(sim.receiver.requests.at(-1)!.body!, /no action needed/i)
      succeeded(await deploy)
      assert.doesNotMatch(await shop.status(), /no action needed/i)
    },
  },
  clocks: {
    title: 'the times that a node reports are converted, also if its clock is wrong',
    hosts: ['m1', 'w1'],
    async run(sim) {
      const shop = await Shop.deploy(sim, { app: { deploy: { placement: { constraints: ['node.role==worker'] } } } })
      sim.hosts[1]!.clockOffsetMs = 4 * MINUTE_MS
      await sim.clock.sleep(30_000)
      shop.behave = (_, code) => ({ listenMs: 10_000, checkStatus: code === 'broken' ? 500 : 200 })
      const beganMs = sim.clock.now()
      const { status, output } = await shop.release('broken')
      assert.equal(status, 1, output)
      assert.ok(sim.clock.now() - beganMs < 100_000, 'the rollback is not late')
      const { status: stored } = sim.view().get('task', sim.containers('shop_app')[0]!.id)!
      const lagMs = clusterMs(stored!.appliedAt) - clusterMs(stored!.startup!.listeningSince)
      assert.ok(lagMs >= 0 && lagMs < 10_000, `the task has opened its port ${lagMs} ms before its last report`)
    },
  },
  worker: {
    title: 'a worker that keeps exiting fails the deploy, and one that has only waited for a server does not',
    async run(sim) {
      const shop = await Shop.deploy(sim, { hasWorker: true })
      const isUp = (): boolean => sim.containers('shop_app').some((app) => app.listeningPorts!.length > 0)
      shop.behave = (service, code) => {
        if (service === 'app') return { listenMs: code === 'first' ? 0 : 30_000 }
        const exits = code === 'exits' || (code === 'waits' && !isUp())
        return exits ? { listenMs: Infinity, runMs: code === 'exits' ? 20_000 : 3000, exitCode: 1 } : undefined
      }
      for (const limit of [1, 5]) {
        await shop.succeed(`swarm update --task-history-limit ${limit}`)
        const { status, output } = await shop.release('exits')
        assert.equal(status, 1, output)
        assert.match(output, /rolled back: service shop_worker: .*(exit|tasks have ended)/)
      }
      succeeded(await shop.release('waits'))
    },
  },
  unusedPort: {
    title: 'a first deploy waits for one of the published ports, and not for the others',
    async run(sim) {
      publishImages(sim)
      sim.programs.push(() => ({ listenMs: 20_000 }))
      const services = { web: { more: { ports: ['8443:443', '8080:80'] } } }
      const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
      const beganMs = sim.clock.now()
      assert.doesNotMatch(await project.succeed('deploy'), /WARNING: .*listen/)
      const tookMs = sim.clock.now() - beganMs
      assert.ok(tookMs > 20_000 && tookMs < MINUTE_MS, `the deploy has taken ${tookMs} ms`)
    },
  },
  minimum: {
    title: 'an edited file is a rolling update if a cutover would stop a service with a minimum',
    async run(sim) {
      publishImages(sim)
      const define = (labels: object): Record<string, string> => {
        const api = { mounts: ['./api.conf:/api.conf:ro'], dependsOn: 'db', replicas: 3, more: { deploy: { labels } } }
        return { 'compose.yaml': composeFile({ name: 'shop', services: { api, db: { mounts: ['db:/db'] } } }) }
      }
      const project = new Checkout(sim, 'shop', { ...define({ 'shoal.min-available': '2' }), 'api.conf': '1' })
      await project.succeed('protect --size 256M')
      await project.succeed('deploy')
      let fewest = 3
      const timer = sim.clock.every(200, () => (fewest = Math.min(fewest, sim.containers('shop_api').length)))
      project.write({ 'api.conf': '2' })
      const output = await project.succeed('deploy')
      timer.cancel()
      assert.ok(fewest >= 2, `only ${fewest} tasks have run`)
      assert.match(output, /rolling update, since .* a cutover would stop shop_api, which has shoal.min-available=2/)
      project.write({ ...define({}), 'api.conf': '3' })
      assert.match(await project.succeed('deploy --dry-run'), /^Update production/m)
    },
  },
} as const satisfies Record<string, LateFailureScenario>
