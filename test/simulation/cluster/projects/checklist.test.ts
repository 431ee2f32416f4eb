// `shoal check` on a project, and the commands that it prints.
import test from 'ava'
import type { CheckJson, ChecklistJson } from '../../../../src/common/api/checklist.js'
import { checklist } from '../../../../src/manager/index.js'
import { Snapshots } from '../model/snapshots.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { composeFile } from './project.js'

const MIB = 2 ** 20
const causes = ({ Result, Findings }: CheckJson): string[] => [Result, ...Findings.map(({ Cause }) => Cause)]
const commandOf = (remedy: string): string => /`shoal (protect[^`]+)`/.exec(remedy)![1]!

/** The check of memory limits after a week in which each service has used up to 100 MiB. */
const memoryCheck = (sim: Simulation): Promise<CheckJson> =>
  sim.call(async ({ features, monitoring }) => {
    const status = await monitoring.status.read()
    const services = status.services.map(({ service }) => service)
    const { Checks } = checklist({
      ...{ ...status.store!, services, problems: [], imageHealthChecks: new Map(), admin: null },
      forecast: await features.forecast.get({ nodes: [] }),
      memoryPeaks: new Map(services.map(({ id }) => [id, 100 * MIB])),
    })
    return Checks.find(({ ID }) => ID === 'memory_limits')!
  })

test.serial('the remedies close ports and set limits, and a domain stands in for health checks', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const services = {
      app: { port: 8080, dependsOn: 'db' },
      db: { more: { ports: ['5432:5432'] } },
      'mail.worker': { mounts: ['/srv/certs:/certs:ro'], more: { network_mode: 'host' } },
    }
    const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
    const check = async (id: string): Promise<CheckJson> =>
      (JSON.parse((await project.run('check --json')).stdout) as ChecklistJson).Checks.find(({ ID }) => ID === id)!
    await project.succeed('gateway enable')
    await project.succeed('protect --domain app=shop.internal --open-port all')
    t.regex(await project.succeed('deploy'), /nothing backs it up\n.*Port 5432 of db is open.*Port 8080 of app/s)

    const ports = await check('ports')
    t.deepEqual(causes(ports), [
      'unknown',
      'port 5432 of shop_db is open on every node, which exposes PostgreSQL',
      "port 8080 of shop_app is open on every node, which bypasses its domain's HTTPS and access rules",
      "service shop_mail-worker has the host's network, so each port that it listens on may be open",
    ])
    t.regex(
      causes(await check('health_checks')).join(),
      /^unknown,service shop_mail-worker has no [^,]*, and no [^.]*$/,
    )
    t.is((await check('health_checks')).Findings.length, 1)
    t.is((await check('memory_limits')).Result, 'unknown')
    const memory = await memoryCheck(sim)
    t.is(memory.Result, 'failed')
    t.regex(memory.Findings[0]!.Remedy, /--limit-memory mail.worker=512M/)

    for (const { Remedy } of [...ports.Findings.slice(0, 2), memory.Findings[0]!])
      await project.succeed(commandOf(Remedy))
    t.notRegex(await project.succeed('deploy'), /is open on/)
    t.is((await check('ports')).Findings.length, 1)
    t.is((await memoryCheck(sim)).Result, 'passed')
    t.regex(await project.succeed(commandOf(ports.Findings[0]!.Remedy)), /No change/)
    t.regex(await project.succeed('protect --import /srv/certs'), /the host's later changes do not reach its copy/)
  }),
)

test.serial(
  'status and check say how far back restore points reach, until the volume has the size that they name',
  (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      publishImages(sim)
      const services = { db: { mounts: ['./db:/data'] } }
      const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
      await project.succeed('protect --size 1G --no-rehearse')
      await project.succeed('deploy')
      const { usage } = sim.state(Snapshots)
      const points = (): number => sim.view().list('node')[0]!.description!.restorePoints[0]?.points.length ?? 0
      await sim.until('it has a point', () => points() > 0, 400_000)
      t.notRegex(await project.succeed('status'), /Note/)
      const before = await project.run('check')

      usage.set('shop_data.group', 79)
      await sim.until('its points are deleted', () => points() === 0, 60_000)
      usage.set('shop_data.group', 70)
      await sim.until('it has a point again', () => points() > 0, 400_000)
      await sim.clock.sleep(130_000)
      const note =
        /Note: data of shop .* has restore points that reach back 2 minutes instead of 24 hours, .* about \d+G\n {2}remedy: (.*)/
      const [status, check] = [await project.succeed('status'), await project.run('check')]
      t.regex(status, note)
      t.regex(check.stdout, note)
      t.is(check.stdout.split('\n').at(-2), before.stdout.split('\n').at(-2))

      await project.succeed(commandOf(note.exec(status)![1]!))
      // The model's usage is a share of the size.
      usage.set('shop_data.group', 4)
      await project.succeed('deploy')
      await sim.clock.sleep(30_000)
      t.notRegex(await project.succeed('status'), /Note/)
    }),
)

test.serial('a backup schedule is refused until each writable path is imported or excluded', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const mounts = ['/srv/uploads:/uploads', '/srv/cache/a:/cache', '/srv/certs:/certs:ro', '/tmp/x:/x']
    const compose = (...more: string[]): string =>
      composeFile({ name: 'shop', services: { app: { mounts: [...mounts, ...more] } } })
    const project = new Checkout(sim, 'shop', { 'compose.yaml': compose() })
    const uncovered = async (): Promise<string[]> =>
      (JSON.parse((await project.run('check --json')).stdout) as ChecklistJson).Checks.flatMap(({ Findings }) =>
        Findings.flatMap(({ Cause }) => /^shop writes to (\S+),/.exec(Cause)?.[1] ?? []),
      ).sort()
    const refusal = async (command: string): Promise<string> => {
      const { status, stderr } = await project.run(command)
      t.is(status, 1, command)
      return stderr
    }
    await project.succeed('backup target add main /mnt/backups')
    await project.succeed('deploy')
    t.deepEqual(await uncovered(), ['/srv/cache/a', '/srv/uploads'])
    t.regex(await refusal('protect --backup daily'), /--import \/srv\/uploads --import \/srv\/cache\/a".*--exclude/)
    t.regex(await refusal('protect --backup daily --import /srv/uploads'), /would lack \/srv\/cache\/a:/)
    t.regex(await refusal('protect --exclude /srv/other'), /name one of/)
    t.regex(await refusal('protect --exclude /srv/uploads --import /srv/uploads'), /it is imported/)
    t.notRegex(
      await project.succeed('protect --backup daily --import /srv/uploads --exclude /srv/cache/'),
      /not protected/,
    )
    await project.succeed('deploy')
    t.deepEqual(await uncovered(), [])

    project.write({ 'compose.yaml': compose('/srv/new:/new') })
    t.regex(await refusal('deploy'), /would lack \/srv\/new:/)
    await project.succeed('protect --exclude /srv/new')
    await project.succeed('deploy')
  }),
)
