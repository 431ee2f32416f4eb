// `deploy --rehearse` of a project without health checks: the verdict of its probes, and the error limit after the release.
import test from 'ava'
import { type Deployment, ResponseCounts } from '#proto'
import type { PhaseName } from '../../../../src/common/api/project-plan.js'
import { currentPhase } from '../../../../src/manager/deploys/projects/phases.js'
import { activeCutover } from '../../../../src/manager/project-policy/index.js'
import type { Behaviour } from '../model/container.js'
import { Gateways } from '../model/gateway-holds.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages, versionOf } from './containers.js'
import { composeFile } from './project.js'

/** Deploys version 1 of a proxy with a domain, an application, a database and a worker. Its `rehearse` deploys another version. */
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
  for (const line of ['gateway enable', 'protect --size 8G --no-rehearse --domain web=shop.internal:80', 'deploy'])
    await project.succeed(line)
  const rehearse = async (version: string): Promise<{ status: number | null; output: string }> => {
    project.write({ '.env': `VERSION=${version}` })
    const { status, stdout, stderr } = await project.start('deploy --rehearse').ended
    return { status, output: stdout + stderr }
  }
  return { project, rehearse }
}

test.serial('what fails with both revisions is not verified, and production waits for the port', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let earlyStarts = 0
    sim.programs.push((container): Behaviour | undefined => {
      const [version, isCopy] = [versionOf(container), container.service.includes('rehearsal')]
      if (container.service.endsWith('_web')) return { pages: { '/': version === 'error' ? 500 : 404 } }
      if (container.service.endsWith('_db')) return { listenMs: version === 'waits' && isCopy ? 60_000 : 0 }
      if (container.service.endsWith('_worker')) return { listenMs: Number.POSITIVE_INFINITY }
      if (!container.service.endsWith('_app')) return undefined
      if (version === 'waits' && isCopy && earlyStarts++ < 3) return { listenMs: 3_600_000, runMs: 15_000, exitCode: 1 }
      if (version === 'exits' && !isCopy) return { listenMs: 3_600_000, runMs: 20_000, exitCode: 1 }
      return { listenMs: version === 'slow' ? 40_000 : 0 }
    })
    const { rehearse } = await deployShop(sim)

    const slow = await rehearse('slow')
    t.is(slow.status, 0, slow.output)
    t.regex(slow.output, /passed on the copy, where it started in 4\d/)
    t.deepEqual(slow.output.match(/Not verified.*/g), [
      'Not verified: shop_worker: it has no health check, and listens on no port',
      'Not verified: writes, pages behind a login, the content of pages and data, and calls to the outside: the copy is sealed, and only the status of GET requests without credentials counts',
      'Not verified: shop_web: as with the present revision on a copy, shop.internal/ has failed: status 404',
    ])
    t.regex(slow.output, /Waiting up to 15m\S* for shop-rehearsal-\w+_app to open port 80/)
    t.deepEqual(sim.containers('shop_app')[0]!.listeningPorts, [80])

    // The application exits three times on the copy while the service that it needs is starting.
    t.is((await rehearse('waits')).status, 0)
    t.regex((await rehearse('error')).output, /shop.internal\/ has failed: status 500.*Production was not changed/s)
    t.regex((await rehearse('exits')).output, /shop_app: .*non-zero exit.*The data is as before/s)
  }),
)

test.serial('the monitor period on a copy begins when a task has opened its port, and a worker may exit with 0', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const NEVER = Number.POSITIVE_INFINITY
    const onCopy: Record<string, Behaviour> = {
      'web good': { listenMs: 20_000 },
      'worker good': { listenMs: NEVER, runMs: 8000 },
      'web crashes': { listenMs: 100_000, runMs: 120_000, exitCode: 1 },
      'app closed': { listenMs: NEVER },
    }
    let [release, readyMs] = ['', 0]
    sim.programs.push((container) => {
      const [stack, key] = container.service.split('_')
      const isNewCopy = stack !== 'shop' && (key === 'worker' || versionOf(container) === release)
      if (isNewCopy && key === 'web') readyMs = sim.time.now + 20_000
      return (isNewCopy && onCopy[`${key} ${release}`]) || { listenMs: key === 'worker' ? NEVER : 0 }
    })
    const { project, rehearse } = await deployShop(sim)
    await project.succeed('swarm update --task-history-limit 5')
    release = 'good'
    const good = rehearse(release)
    const hasPassed = (): boolean =>
      sim
        .view()
        .list('deployment')
        .some(({ project }) => project?.rehearsal?.startMs)
    await sim.until('the rehearsal has passed', hasPassed, 120_000)
    const monitoredMs = sim.time.now - readyMs
    t.true(monitoredMs >= 30_000 && monitoredMs < 33_000, `${monitoredMs} ms`)
    t.is((await good).status, 0)
    for (const [version, error] of [
      ['crashes', /_web: its tasks do not keep running: .*non-zero exit.*Production was not changed/s],
      ['closed', /_app: it has not opened port 80 after 15m.*Production was not changed/s],
    ] as const) {
      release = version
      t.regex((await rehearse(version)).output, error)
    }
  }),
)

test.serial('a rehearsal that a short --wait-timeout has ended names that flag', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const { project } = await deployShop(sim)
    project.write({ '.env': 'VERSION=2' })
    const { status, stderr } = await project.run('deploy --rehearse --wait-timeout 1')
    t.is(status, 1)
    t.regex(stderr, /fails on a copy too, so a --wait-timeout of 1s is too short for it, or /)
  }),
)

test.serial('a task may exit once, on the copy and in production, and has to keep running after that', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const started = new Set<string>()
    sim.programs.push((container): Behaviour | undefined => {
      if (!container.service.endsWith('_web')) return undefined
      const [version, key] = [versionOf(container), `${container.service} ${versionOf(container)}`]
      const isFirst = !started.has(key)
      started.add(key)
      if (version === 'crashes') return { listenMs: 0, runMs: 15_000, exitCode: 1 }
      if (version === 'degrades') {
        const behaviour = { listenMs: 0, checkStatus: 200 }
        sim.clock.after(25_000, () => Object.assign(container.behaviour, { checkStatus: 500 }))
        return behaviour
      }
      const migrationMs = { quick: 1000, slow: 20_000, late: 40_000 }[version]
      return isFirst && migrationMs ? { listenMs: 3_600_000, runMs: migrationMs, exitCode: 1 } : { listenMs: 0 }
    })
    const { project, rehearse } = await deployShop(sim)

    const quick = await rehearse('quick')
    t.is(quick.status, 0, quick.output)
    // The monitor period on the copy is no part of the start.
    t.regex(quick.output, /Monitoring the services of \S+ for 30s\n.*where it started in 1?\ds/s)
    const slow = await rehearse('slow')
    t.is(slow.status, 0, slow.output)
    t.regex((await rehearse('crashes')).output, /_web: its tasks do not keep running.*Production was not changed/s)
    t.regex((await rehearse('degrades')).output, /shop.internal\/ has failed: status 500.*Production was not changed/s)

    // An ordinary deploy still fails at the first exit, once the other services are ready.
    project.write({ '.env': 'VERSION=late' })
    t.regex(
      (await project.start('deploy').ended).stderr,
      /the deploy failed and was rolled back: service shop_web: update paused/,
    )
  }),
)

test.serial('the paths of API clients may answer 404 only as they do with the present revision', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    sim.programs.push((container): Behaviour | undefined => {
      const me = versionOf(container) === 'no-api' ? 404 : 401
      return container.service.endsWith('_web') ? { pages: { '/v1/me': me, '/private/repo': 404 } } : undefined
    })
    const ApiPaths = ['/v1/me', '/private/repo'].map((Path) => ({ Path, Requests: 3 }))
    sim.state(Gateways).visitedPaths.push({ Route: 'shop.internal', Paths: [], ApiPaths })
    const { rehearse } = await deployShop(sim)

    const good = await rehearse('2')
    t.is(good.status, 0, good.output)
    t.notRegex(good.output, /has failed/)
    const { output } = await rehearse('no-api')
    t.deepEqual(output.match(/^ {2}shop.internal.*/gm), ['  shop.internal/v1/me: status 404'])
    t.regex(output, /Production was not changed/)
  }),
)

test.serial('the release waits for the port of a task that has restarted, and the status names the deploy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let starts = 0
    sim.programs.push((container): Behaviour | undefined => {
      const isNew = versionOf(container) === '2'
      if (container.service.endsWith('_app'))
        return { listenMs: 0, ...(isNew && container.service === 'shop_app' && { startMs: 30_000 }) }
      if (!isNew || container.service !== 'shop_web') return undefined
      return starts++ === 0 ? { listenMs: 0, runMs: 20_000, exitCode: 1 } : { listenMs: 50_000 }
    })
    const { project, rehearse } = await deployShop(sim)
    const ended = rehearse('2')
    const statusIn = async (phase: PhaseName): Promise<string> => {
      const isRunning = (d: Deployment): boolean => d.stack === 'shop' && currentPhase(d)?.name === phase
      await sim.until(`the phase ${phase}`, () => sim.view().list('deployment').some(isRunning), 300_000)
      await sim.clock.sleep(3000)
      return (await project.start('stack status shop').ended).stdout
    }
    t.regex(await statusIn('rehearse'), /^A rehearsed deploy of shop is running, in the phase rehearse$/m)
    t.regex(await statusIn('services'), /closed to clients/)
    const { status, output } = await ended
    t.is(status, 0, output)
    t.deepEqual(sim.containers('shop_web')[0]!.listeningPorts, [80])
    t.regex(output, /waiting for a task to accept connections on port 80/)
  }),
)

test.serial('the release waits for an application that answers 503 while it migrates', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let closedAtReady: boolean | undefined
    sim.programs.push((container): Behaviour | undefined => {
      if (versionOf(container) !== '2' || !container.service.endsWith('_web')) return undefined
      sim.clock.after(60_000, () => {
        Object.assign(container.behaviour, { checkStatus: 200 })
        if (container.service === 'shop_web') closedAtReady = sim.view().list('deployment').some(activeCutover)
      })
      return { listenMs: 0, checkStatus: 503 }
    })
    const { rehearse } = await deployShop(sim)
    const { status, output } = await rehearse('2')
    t.is(status, 0, output)
    t.true(closedAtReady, output)
    t.regex(output, /has passed on the copy, where it started in 1m/)
  }),
)

test.serial('the status advises no rollback to a release that a deploy has undone', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let isFailing = false
    sim.programs.push((container): Behaviour | undefined => {
      if (container.service !== 'shop_web') return undefined
      return isFailing || versionOf(container) === 'bad' ? { runMs: 1000, exitCode: 1 } : undefined
    })
    const { project, rehearse } = await deployShop(sim)
    t.regex((await rehearse('bad')).output, /The data is as before/)
    isFailing = true
    sim.containers('shop_web')[0]!.end(1)
    await sim.clock.sleep(60_000)
    const { stdout } = await project.start('stack status shop').ended
    t.regex(stdout, /crash loop.*shoal service logs shop_web/s)
    t.notRegex(stdout, /service rollback/)
  }),
)

test.serial('the error limit applies once the routes are open, and rolls back only the services', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const { rehearse } = await deployShop(sim, { 'shoal.domain.max-error-rate': '5%' })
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
    t.regex(good.output, /Released the requests\n.*\nMonitoring the error rate/)
    t.regex(good.output, /shop_web: 0 of \d+ requests \(0 %\) have failed, and the limit is 5%/)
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
