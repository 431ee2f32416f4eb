// `deploy --rehearse` of a project without health checks: the verdict of its probes, and the error limit after the release.
import test from 'ava'
import { ResponseCounts } from '#proto'
import { activeCutover } from '../../../../src/manager/objects/index.js'
import type { Behaviour } from '../model/container.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages, versionOf } from './containers.js'
import { composeFile } from './project.js'

/** Deploys version 1 of a proxy with a domain, an application, a database and a worker. Returns a function that rehearses another version. */
async function deployShop(sim: Simulation, labels = {}) {
  publishImages(sim)
  const services = {
    web: { env: true, more: { labels } },
    app: { env: true },
    db: { env: true, mounts: ['db:/db'] },
    worker: {},
  }
  const project = new Checkout(sim, 'shop', {
    'compose.yaml': composeFile({ name: 'shop', services }),
    '.env': 'VERSION=1',
  })
  for (const line of ['gateway enable', 'protect --size 512M --domain web=shop.internal:80', 'deploy'])
    await project.succeed(line)
  return async (version: string): Promise<{ status: number | null; output: string }> => {
    project.write({ '.env': `VERSION=${version}` })
    const { status, stdout, stderr } = await project.start('deploy --rehearse').ended
    return { status, output: stdout + stderr }
  }
}

test.serial('what fails with both revisions is not verified, and production waits for the port', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let earlyStarts = 0
    sim.programs.push((container): Behaviour | undefined => {
      const [version, isCopy] = [versionOf(container), container.service.includes('rehearsal')]
      if (container.service.endsWith('_web')) return { pages: { '/': version === 'error' ? 500 : 404 } }
      if (container.service.endsWith('_db')) return { listenMs: version === 'waits' && isCopy ? 60_000 : 0 }
      if (!container.service.endsWith('_app')) return undefined
      if (version === 'waits' && isCopy && earlyStarts++ < 3) return { listenMs: 3_600_000, runMs: 15_000, exitCode: 1 }
      if (version === 'exits' && !isCopy) return { listenMs: 3_600_000, runMs: 20_000, exitCode: 1 }
      return { listenMs: version === 'slow' ? 40_000 : 0 }
    })
    const rehearse = await deployShop(sim)

    const slow = await rehearse('slow')
    t.is(slow.status, 0, slow.output)
    t.regex(slow.output, /passed on the copy, where it started in 4\d/)
    t.deepEqual(slow.output.match(/Not verified.*/g), [
      'Not verified: shop_worker: it has no health check, and listens on no port',
      'Not verified: shop_web: as with the present revision on a copy, shop.internal/ has failed: status 404',
    ])
    t.deepEqual(sim.containers('shop_app')[0]!.listeningPorts, [80])

    // The application exits three times on the copy while the service that it needs is starting.
    t.is((await rehearse('waits')).status, 0)
    t.regex((await rehearse('error')).output, /shop.internal\/ has failed: status 500.*Production was not changed/s)
    t.regex(
      (await rehearse('exits')).output,
      /shop_app: a task has ended before it opened port 80.*The data is as before/s,
    )
  }),
)

test.serial('the error limit applies once the routes are open, and rolls back only the services', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const rehearse = await deployShop(sim, { 'shoal.domain.max-error-rate': '5%' })
    const isClosed = (): boolean => sim.view().list('deployment').some(activeCutover)
    let closedSeconds = 0
    const timer = sim.clock.every(1000, () => {
      if (isClosed()) closedSeconds++
    })
    sim.leader()!.takeResponses = () =>
      (isClosed() ? [] : sim.containers('shop_web')).map((container) => ({
        taskId: container.id,
        ageMs: 0,
        counts: ResponseCounts.create(versionOf(container) === 'errors' ? { errors: 20 } : { successes: 20 }),
      }))

    const good = await rehearse('2')
    t.is(good.status, 0, good.output)
    t.regex(good.output, /Released the requests\nMonitoring the error rate/)
    t.true(closedSeconds < 30, `closed for ${closedSeconds} s`)

    const { status, output } = await rehearse('errors')
    t.is(status, 1)
    t.regex(output, /rolled back: service shop_web: .*above shoal.domain.max-error-rate=5%/)
    t.regex(output, /The data was not restored, since the routes had opened.*shoal stack rollback --with-data shop 2/s)
    t.deepEqual(
      ['shop_web', 'shop_app'].flatMap((name) => sim.containers(name).map(versionOf)),
      ['2', '2'],
    )
    timer.cancel()
  }),
)
