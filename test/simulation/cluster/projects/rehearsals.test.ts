// `deploy --rehearse` under a writing client. rehearsed-store.ts checks the data, the revision and the copies after each step.
import test from 'ava'
import { Checkout } from '../operator/checkout.js'
import { type RunOptions, simulate } from '../run.js'
import { publishImages } from './containers.js'
import { BROKEN, composeFile, type Project } from './project.js'
import { type RehearsalStep, RehearsedStore } from './rehearsed-store.js'
import { settle } from './settle.js'

/** Runs the steps on one cluster. Each has the pattern of its command's output. */
function testSteps(title: string, options: RunOptions, steps: readonly [RehearsalStep, RegExp][]): void {
  test.serial(title, (t) => {
    t.timeout(600_000)
    return simulate({ cluster: { taskHistoryRetentionLimit: 5 }, hasStacks: false, ...options }, async (sim) => {
      publishImages(sim)
      const store = new RehearsedStore(sim)
      for (const [step, expected] of steps) {
        const { output, isDisturbed } = await store.rehearse(step)
        t.regex(output, expected)
        t.is(isDisturbed, step.meanwhile !== undefined)
        if (isDisturbed) await settle(sim, 10_000)
      }
    })
  })
}

const UNDONE = /rolled back.*The data is as before the deploy, and no request/s
const PASSED = /it started in \d.*Released the requests$/ms

testSteps('a release goes live, fails on the copy, or is undone with its data', { hosts: ['m1'] }, [
  [{ rehearse: 'good' }, PASSED],
  [{ rehearse: 'rows' }, /service \S+_migrate: .*has failed on a copy of the data/s],
  [{ rehearse: 'production' }, /its check of store.internal\/health has failed: status 500.*The data is as before/s],
  [{ rehearse: 'slow' }, PASSED],
  [{ rehearse: 'page' }, /a page of store.internal that visitors use has failed.*store.internal\/cart: status 500/s],
  [{ rehearse: 'hang' }, /store.internal\/ has failed: no response within 9 s/],
  [{ rehearse: 'port' }, /_api: a task has ended before it opened port 80/],
  [{ rehearse: 'production', isScheduled: true }, UNDONE],
  [{ rehearse: 'good', isScheduled: true }, /Converged/],
  [
    { rehearse: 'good', isScheduled: true, meanwhile: { phase: 'rehearse', registryOffSeconds: 60 } },
    /not rehearsed: .*too many requests/,
  ],
  [{ rehearse: 'slow', meanwhile: { phase: 'services', afterMs: 20_000, shoal: 'stack cancel store' } }, UNDONE],
  [{ rehearse: 'good', meanwhile: { phase: 'stop', shoal: 'stack cancel store' } }, /was cancelled/],
  [{ rehearse: 'good', meanwhile: { phase: 'rehearse', afterMs: 3000, shoal: 'deploy --rehearse' } }, /was superseded/],
  [{ rehearse: 'good', meanwhile: { phase: 'services', shoal: 'deploy' } }, PASSED],
])

const ELECTION = { name: 'election', durationS: 1, victim: 'leader', seed: 1 } as const

testSteps('after a failover or an election, revision and data belong together', { hosts: ['m1', 'm2', 'm3', 'w1'] }, [
  [{ rehearse: 'production', meanwhile: { phase: 'restore', fault: ELECTION } }, UNDONE],
  [{ rehearse: 'slow', meanwhile: { phase: 'services', afterMs: 40_000, homeOffSeconds: 100 } }, /./],
  [{ rehearse: 'good', meanwhile: { phase: 'release', homeOffSeconds: 100 } }, /./],
  [{ rehearse: 'production', meanwhile: { phase: 'restore', homeOffSeconds: 100 } }, /./],
])

const FULL_DISK = { name: 'full disk', durationS: 7, victim: 'any', seed: 262 } as const

testSteps(
  'a failed update is undone with its data although the disk is full for a few seconds',
  { hosts: ['m1', 'm2', 'm3'], seed: 196988060, cluster: { taskHistoryRetentionLimit: 1 } },
  [[{ rehearse: 'production', meanwhile: { phase: 'restore', fault: FULL_DISK } }, UNDONE]],
)

test.serial('the plan refuses what no copy can tell, and says when a failure would keep the data', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const project = new Checkout(sim, 'shop')
    const write = (web: Project['services'][string]): void =>
      project.write({ 'compose.yaml': composeFile({ name: 'shop', services: { db: { mounts: ['db:/db'] }, web } }) })
    const refusal = async (web: Project['services'][string]): Promise<string> => {
      write(web)
      const deployments = sim.view().list('deployment').length
      const { status, stdout, stderr } = await project.run('deploy --rehearse')
      t.deepEqual([status, sim.view().list('deployment').length], [1, deployments])
      t.notRegex(stdout + stderr, /passed/)
      return stderr
    }
    t.regex(await refusal({}), /not rehearsed: stack shop is not deployed yet/)
    await project.succeed('deploy')
    t.regex(await refusal({ tag: '2' }), /not rehearsed: .*restore points/)
    await project.succeed('protect --size 8G --no-rehearse')
    write({})
    await project.succeed('deploy')
    t.regex(await refusal({ mounts: ['/srv/web:/data'] }), /not rehearsed: .*\/srv\/web/)
    t.regex((await project.run('deploy --rehearse --no-rollback')).stderr, /leave out --no-rollback/)

    write({ port: 8080 })
    const { id } = sim.containers('shop_db')[0]!
    t.regex(
      await project.succeed('deploy --rehearse'),
      /rolls back only the services, since shop_web publishes port 8080/,
    )
    t.is(sim.containers('shop_db')[0]!.id, id)
  }),
)

test.serial("a server that exits on the copy fails soon, and the stack's timeline has its task", (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const compose = composeFile({ name: 'shop', services: { db: { mounts: ['db:/db'] }, web: { env: true } } })
    const project = new Checkout(sim, 'shop', { 'compose.yaml': compose, '.env': 'VERSION=1' })
    await project.succeed('protect --size 8G --no-rehearse')
    await project.succeed('deploy')
    project.write({ '.env': `VERSION=${BROKEN}` })
    const startMs = sim.clock.now()
    t.regex((await project.run('deploy --rehearse')).stderr, /has failed on a copy/)
    t.true(sim.clock.now() - startMs < 120_000)
    t.regex(await project.succeed('timeline --kind task --stack shop'), /shop-rehearsal-\w{4}_web/)
  }),
)

test.serial('no other writer of the data runs between the restore point and the release', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const project = new Checkout(sim, 'shop')
    const labels = { 'shoal.schedule': '* * * * *' }
    const write = (tag: string): void => {
      const services: Project['services'] = {
        db: { mounts: ['db:/db', './site:/site:ro'], secret: true, tag },
        mail: { kind: 'scheduled job', more: { deploy: { labels } } },
      }
      project.write({
        'compose.yaml': composeFile({ name: 'shop', services }),
        'site/index.html': tag,
        'token.txt': tag,
      })
    }
    sim.programs.push(({ service, files }) =>
      service === 'shop_db' && files.read('/VERSION') === '2' ? { startMs: 70_000 } : undefined,
    )
    write('1')
    await project.succeed('protect --size 8G --no-rehearse')
    await project.succeed('deploy')
    await project.succeed('service create -d --name report --mount src=shop_db,dst=/db registry.example.com/app:1')
    project.start('service run shop_db sleep 1d')
    await sim.until(
      'all writers run',
      () => sim.containers('shop_db').length + sim.containers('report').length === 3,
      60_000,
    )

    write('2')
    const command = project.start('deploy --rehearse --interrupt-jobs')
    const isClosed = (): boolean => Boolean(sim.view().byName('volume', 'shop_data.group')?.cutover)
    await sim.until('the point is taken', isClosed, 300_000)
    const started: string[] = []
    sim.containerStarted.on(({ service }) => void (isClosed() && started.push(service)))
    t.deepEqual(
      sim
        .containers()
        .filter(({ service }) => !service.includes('rehearsal'))
        .map(({ image }) => image)
        .filter((image) => !image.includes(':2')),
      [],
    )
    t.regex(
      (await project.run('run -d -v shop_db:/db registry.example.com/app:1')).stderr,
      /a rehearsed deploy is updating volume/,
    )
    t.is((await command.ended).status, 0)
    t.deepEqual(
      started.filter((service) => service !== 'shop_db'),
      [],
    )
    await sim.until('the other service runs again', () => sim.containers('report').length === 1, 60_000)
  }),
)
