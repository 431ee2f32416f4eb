// How the services of a project start together, and when they are ready (docs/reference/projects.md, "Starts and exits").
import test from 'ava'
import { ReleaseState, ResponseCounts } from '#proto'
import { activeCutover } from '../../../../src/manager/project-policy/index.js'
import type { Behaviour, Container } from '../model/container.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages, versionOf } from './containers.js'
import { composeFile, type Project } from './project.js'

const NEVER = Number.POSITIVE_INFINITY
const EXITS: Behaviour = { listenMs: NEVER, runMs: 100, exitCode: 1 }
const DATABASE = { env: true, mounts: ['db:/db'] }
const WITH_DOMAIN = ['gateway enable', 'protect --size 8G --no-rehearse --domain web=shop.internal:80']

interface Result {
  readonly status: number | null
  readonly output: string
}

/** Deploys version 1 after these commands. `behave` gets the key of a container's service, also on a copy. */
async function deployShop(
  sim: Simulation,
  services: Project['services'],
  behave: (key: string, version: string, container: Container) => Behaviour | undefined,
  commands: readonly string[] = [],
) {
  publishImages(sim)
  sim.programs.push((container) => behave(container.service.split('_').at(-1)!, versionOf(container), container))
  const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
  const run = async (line: string, version?: string): Promise<Result> => {
    if (version) project.write({ '.env': `VERSION=${version}` })
    const { status, stdout, stderr } = await project.start(line).ended
    return { status, output: stdout + stderr }
  }
  project.write({ '.env': 'VERSION=1' })
  for (const line of commands) await project.succeed(line)
  const first = await project.succeed('deploy')
  return { run, first }
}

/** Has a container answer with a status for some time, and then with 200. */
function startingPage(container: Container, checkStatus: number, ms: number): Behaviour {
  container.host.sim.clock.after(ms, () => Object.assign(container.behaviour, { checkStatus: 200 }))
  return { listenMs: 0, checkStatus }
}

test.serial('an exit does not count while a database that was restarted with it does not listen', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const isUp = (): boolean => sim.containers('shop_db').some(({ listeningPorts }) => listeningPorts!.length > 0)
    const { run } = await deployShop(sim, { app: { env: true }, db: DATABASE }, (key, version) => {
      if (key === 'db') return { listenMs: version === 'crashes' ? 0 : 60_000 }
      // It finds the old database, which then stops.
      if (version === '2' && isUp() && versionOf(sim.containers('shop_db')[0]!) === '1') return EXITS
      return isUp() && version !== 'crashes' ? undefined : EXITS
    })
    await run(`alert add ops --webhook ${WEBHOOK_URL}`)
    const good = await run('deploy', '2')
    t.is(good.status, 0, good.output)
    await sim.clock.sleep(60_000)
    t.deepEqual(sim.receiver.notifications, [], 'those exits cause no alert')
    t.true(isUp() && sim.containers('shop_app').length === 1)

    const beganMs = sim.time.now
    const bad = run('deploy', 'crashes')
    await sim.until('it has failed', () => sim.view().list('deployment').at(-1)!.error !== '', 60_000)
    t.true(sim.time.now - beganMs < 35_000, 'a crash beside a ready database fails soon')
    // The rollback restarts the database too.
    t.regex((await bad).output, /the deploy failed and was rolled back: service shop_app/)
  }),
)

test.serial('rollbacks start a service when the conditions in its depends_on hold', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const early: string[] = []
    const app = { env: true, more: { depends_on: { db: { condition: 'service_healthy' } } } }
    const db = { ...DATABASE, more: { healthcheck: { test: 'true' } } }
    const behave = (key: string, version: string): Behaviour | undefined => {
      if (key === 'db') return { startMs: 40_000 }
      if (!sim.containers('shop_db').some((c) => c.isHealthy && versionOf(c) === version) && version !== 'bad')
        early.push(version)
      return version === 'bad' ? EXITS : undefined
    }
    const { run } = await deployShop(sim, { app, db }, behave, ['protect --size 8G --no-rehearse'])
    t.regex((await run('deploy', 'bad')).output, /the deploy failed and was rolled back/)
    for (const [line, version] of [
      ['deploy', '2'],
      ['stack rollback shop'],
      ['deploy', '3'],
      ['stack rollback --with-data --force shop'],
    ]) {
      const { status, output } = await run(line!, version)
      t.is(status, 0, output)
    }
    t.deepEqual(early, [])
  }),
)

test.serial('a rollback with data succeeds after a rollback without it has failed', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const behave = (_key: string, version: string, { files }: Container): Behaviour | undefined => {
      if (Number(files.read('/db/format')) > Number(version)) return EXITS
      files.write('/db/format', version)
      return undefined
    }
    const { run } = await deployShop(sim, { db: DATABASE }, behave, ['protect --size 8G --no-rehearse'])
    t.is((await run('deploy', '2')).status, 0)
    t.is((await run('stack rollback shop')).status, 1)
    const { status, output } = await run('stack rollback --with-data --force shop 1')
    t.is(status, 0, output)
    t.notRegex((await run('stack status shop')).output, /paused/)
  }),
)

test.serial('a starting page delays a deploy and is no failing release, and one that stays fails the deploy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const pages: Record<string, [number, number]> = {
      1: [503, 150_000],
      2: [503, 60_000],
      404: [404, 40_000],
      502: [502, 3_600_000],
    }
    const behave = (_key: string, version: string, c: Container): Behaviour => startingPage(c, ...pages[version]!)
    const { run, first } = await deployShop(sim, { web: { env: true, mounts: ['db:/db'] } }, behave, WITH_DOMAIN)
    t.regex(first, /shop_web runs, but answers \/ with status 503/)
    await sim.clock.sleep(60_000)

    sim.leader()!.takeResponses = () =>
      sim.containers('shop_web').map(({ id, behaviour }) => ({
        taskId: id,
        ageMs: 0,
        counts: ResponseCounts.create(behaviour.checkStatus === 503 ? { errors: 20 } : { successes: 20 }),
      }))
    let wasFailing = false
    sim.onCommit(() => {
      wasFailing ||= sim
        .view()
        .list('serviceRelease')
        .some(({ state }) => state === ReleaseState.RELEASE_FAILING)
    })
    for (const version of ['2', '404']) {
      const { status, output } = await run('deploy', version)
      t.is(status, 0, output)
      t.is(sim.containers('shop_web')[0]!.behaviour.checkStatus, 200)
    }
    t.false(wasFailing)

    const { status, output } = await run('deploy', '502')
    t.is(status, 1)
    t.regex(
      output,
      /was rolled back: service shop_web: shop.internal\/ has failed: status 502 after 2m\d+s; if it needs longer/,
    )
  }),
)

test.serial('a cutover starts all replicas at once, and opens as soon as they answer', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const web = { env: true, replicas: 3, more: { deploy: { update_config: { delay: '40s' } } } }
    const behave = (key: string, version: string, container: Container): Behaviour | undefined => {
      if (key !== 'web') return undefined
      return startingPage(container, 502, version === '1' ? 0 : container.service === 'shop_web' ? 20_000 : 230_000)
    }
    const { run } = await deployShop(sim, { web, db: DATABASE }, behave, WITH_DOMAIN)
    let closedSeconds = 0
    const timer = sim.clock.every(1000, () => {
      if (sim.view().list('deployment').some(activeCutover)) closedSeconds++
    })
    const { status, output } = await run('deploy --rehearse', '2')
    timer.cancel()
    t.is(status, 0, output)
    t.true(closedSeconds > 20 && closedSeconds < 40, `closed for ${closedSeconds} s`)
  }),
)

test.serial('a cutover is undone if production does not do what the copy did', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    let exits = 0
    const behave = (key: string, version: string, { service }: Container): Behaviour | undefined => {
      if (key !== 'web') return undefined
      if (version === 'slow') return { listenMs: 0, checkStatus: 502 }
      if (version === '1' || service !== 'shop_web') return { listenMs: 0 }
      if (version === 'exits') {
        exits++
        return { listenMs: 15_000, runMs: 17_000, exitCode: 1 }
      }
      return version === 'healthy' ? { checkStatus: 502 } : { listenMs: 0, checkStatus: Number(version) }
    }
    const { run } = await deployShop(sim, { web: { env: true }, db: DATABASE }, behave, WITH_DOMAIN)
    for (const [version, error] of [
      ['502', /after 1m0s, a task answers \/ with status 502, unlike on the copy/],
      ['healthy', /shop.internal\/ has failed: status 502 after 1m0s/],
      ['exits', /non-zero exit/],
    ] as const) {
      const { output } = await run('deploy --rehearse', version)
      t.regex(output, error)
      t.regex(output, /passed on the copy.*The data is as before/s)
    }
    t.is(exits, 1)
    t.regex(
      (await run('deploy --rehearse --wait-timeout 90', 'slow')).output,
      /status 502 after 1m30s; if it needs longer, give a --wait-timeout.*Production was not changed/s,
    )
  }),
)

test.serial('an application that begins each start with 404 is awaited from its second deploy on', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const behave = (_key: string, _version: string, container: Container) => startingPage(container, 404, 40_000)
    const { run } = await deployShop(sim, { web: { env: true } }, behave, WITH_DOMAIN)
    await sim.clock.sleep(60_000)
    t.is((await run('deploy', '2')).status, 0)
    t.is(sim.containers('shop_web').at(-1)!.behaviour.checkStatus, 200)
  }),
)

for (const [status, what] of [
  [200, 'waits until / answers as before'],
  [404, 'does not wait if / has given 404 before'],
] as const)
  test.serial(`the deploy that adds the first domain ${what}`, (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      const behave = (_key: string, _version: string, container: Container): Behaviour =>
        status === 200 ? startingPage(container, 404, 40_000) : { listenMs: 0, checkStatus: 404 }
      const { run } = await deployShop(sim, { web: { env: true, mounts: ['db:/db'] } }, behave)
      await sim.clock.sleep(60_000)
      // The conversion of the volume restarts the task without its domain first.
      for (const line of WITH_DOMAIN) await run(line)
      const beganMs = sim.time.now
      const result = await run('deploy')
      t.is(result.status, 0, result.output)
      t.is(sim.containers('shop_web').at(-1)!.behaviour.checkStatus, status)
      t.true(sim.time.now - beganMs < 110_000)
    }),
  )

for (const hasHealthCheck of [false, true])
  test.serial(
    `a rolling update that breaks / is rolled back, ${hasHealthCheck ? 'with' : 'without'} a health check`,
    (t) =>
      simulate({ hosts: ['m1'] }, async (sim) => {
        const errorMs: Record<string, number> = { 2: 15_000, 3: 3_600_000 }
        const behave = (_key: string, version: string, container: Container): Behaviour => ({
          ...(version in errorMs ? startingPage(container, 500, errorMs[version]!) : { listenMs: 0 }),
          hasHealthCheck,
        })
        const commands = ['gateway enable', 'protect --size 8G --domain web=shop.internal:80']
        const { run } = await deployShop(sim, { web: { env: true, mounts: ['db:/db'] } }, behave, commands)
        await sim.clock.sleep(60_000)
        const recovered = await run('deploy --no-rehearse', '2')
        t.is(recovered.status, 0, recovered.output)
        const { status, output } = await run('deploy --no-rehearse', '3')
        t.is(status, 1, output)
        t.regex(output, /shop.internal\/ has failed: status 500/)
        t.deepEqual(sim.containers('shop_web').map(versionOf), ['2'])
      }),
  )

test.serial('a rolling update that fails its check is rolled back, and a first deploy is not', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const behave = (_key: string, version: string): Behaviour => ({
      listenMs: 0,
      hasHealthCheck: true,
      pages: { '/up': version === '2' ? 200 : 500 },
    })
    const commands = ['gateway enable', 'protect --domain web=shop.internal:80 --check-path web=/up']
    const { run } = await deployShop(sim, { web: { env: true } }, behave, commands)
    t.is((await run('deploy', '2')).status, 0)
    const { status, output } = await run('deploy', '3')
    t.is(status, 1, output)
    t.regex(output, /the shoal.domain.check of shop.internal has failed: status 500/)
    t.deepEqual(sim.containers('shop_web').map(versionOf), ['2'])
  }),
)

test.serial('a health check that has passed in production runs early on the copy too', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const behave = (key: string): Behaviour => ({ listenMs: 0, hasHealthCheck: key === 'web' })
    const { run } = await deployShop(sim, { db: DATABASE, web: { env: true } }, behave, ['protect --size 8G'])
    const early = new Set<string>()
    sim.onCommit(() => {
      for (const { serviceAnnotations, startupProbe } of sim.view().list('task'))
        if (startupProbe?.wasHealthy) early.add(serviceAnnotations!.name.replace(/-rehearsal-\w{4}/, '-copy'))
    })
    t.is((await run('deploy --rehearse', '2')).status, 0)
    t.deepEqual([...early], ['shop-copy_web', 'shop_web'])
  }),
)

test.serial('a deploy with a limit shows the error rate, and warns of new errors below the limit', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const commands = [...WITH_DOMAIN, 'protect --max-error-rate web=10%']
    const { run } = await deployShop(sim, { web: { env: true } }, () => ({ listenMs: 0 }), commands)
    sim.leader()!.takeResponses = () =>
      sim.containers('shop_web').map((container) => ({
        taskId: container.id,
        ageMs: 0,
        counts: ResponseCounts.create(
          versionOf(container) === '2' ? { successes: 192, errors: 8 } : { successes: 200 },
        ),
      }))
    await sim.clock.sleep(120_000)
    const { status, output } = await run('deploy', '2')
    t.is(status, 0, output)
    t.regex(output, /monitoring the error rate: 24 of 600 requests \(4 %\) have failed, and the limit is 10%/)
    t.regex(output, /shop_web has failed \d+ of \d+ requests \(4 %\) since its update/)
    t.notRegex(output, /update delay/)
  }),
)

test.serial('a task that answers / only after 15 s is ready', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const behave = (_key: string, version: string): Behaviour => ({ listenMs: 0, responseMs: Number(version) })
    const { run } = await deployShop(sim, { web: { env: true } }, behave, WITH_DOMAIN)
    const { status, output } = await run('deploy --wait-timeout 60', '15000')
    t.is(status, 0, output)
  }),
)
