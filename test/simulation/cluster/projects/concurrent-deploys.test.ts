// Two clients deploy one project: what the second one waits for, and the variables that a plan names.
import test, { type ExecutionContext } from 'ava'
import { runningDeployment } from '../../../../src/manager/deploys/stacks/steps.js'
import { waitReason } from '../../../../src/manager/deploys/updates/waits.js'
import { closingDeployment } from '../../../../src/manager/project-policy/index.js'
import { Checkout } from '../operator/checkout.js'
import type { CommandOptions, CommandResult, RunningCommand } from '../operator/contract.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'

const IMAGE = 'registry.example.com/shop:1'
const MINUTE_MS = 60_000
const COMMON = { image: IMAGE, environment: ['V'], volumes: ['db:/db'] }
const WEB = { ...COMMON, restart: 'always' }
const MIGRATED = {
  migrate: { ...COMMON, restart: 'no' },
  web: { ...WEB, depends_on: { migrate: { condition: 'service_completed_successfully' } } },
}
const INVOICES = { ...COMMON, deploy: { mode: 'replicated-job', labels: { 'shoal.schedule': '0 3 1 6 *' } } }
/** How long a job runs, by the end of its release's name. */
const RUN_MS: Readonly<Record<string, number>> = { slow: MINUTE_MS, hangs: 60 * MINUTE_MS }

/** The project "shop", with a checkout of each user. The variable V is its release. */
class Team {
  /** What the jobs in production have done: "+2" for the start of that release's, and "2" for its end or "2 stopped". */
  readonly runs: string[] = []
  services: object = MIGRATED

  constructor(readonly sim: Simulation) {
    sim.registry.publish(IMAGE)
    sim.programs.push((container) => {
      const { service, env } = container
      const release = env.find((variable) => variable.startsWith('V='))?.slice(2) ?? ''
      if (/_(web|db)$/.test(service)) return release.endsWith('web') ? { runMs: 100, exitCode: 1 } : undefined
      const runMs = RUN_MS[release.replace(/^\d+/, '').replace('-fails', '')] ?? 100
      const endMs = sim.time.now + runMs
      if (service.startsWith('shop_')) {
        this.runs.push(`+${release}`)
        container.exited.on(() => void this.runs.push(sim.time.now < endMs ? `${release} stopped` : release))
      }
      return { runMs, exitCode: Number(release.endsWith('fails') && service.startsWith('shop_')) }
    })
  }

  checkout(user: string): Checkout {
    return new Checkout(this.sim, 'shop', {}, this.sim.laptop(user))
  }

  /** Starts a deploy of a release. */
  deploy(user: string, release: string, flags = '', options: Partial<CommandOptions> = {}): RunningCommand {
    const checkout = this.checkout(user)
    const file = { name: 'shop', services: this.services, volumes: { db: {} } }
    checkout.write({ 'compose.yaml': JSON.stringify(file), '.env': `V=${release}` })
    return checkout.start(`deploy${flags}`, { user, ...options })
  }

  /** Starts a deploy of ann, and waits until its job runs in production. */
  async beginMigration(release: string, flags = ''): Promise<RunningCommand> {
    const command = this.deploy('ann', release, flags)
    await this.sim.until('the job runs', () => this.runs.includes(`+${release}`), 10 * MINUTE_MS)
    return command
  }

  run(line: string): Promise<CommandResult> {
    return this.checkout('bob').run(line, { user: 'bob' })
  }

  get release(): string | undefined {
    return this.sim.service('shop_web')?.spec?.task?.container?.env[0]?.slice(2)
  }
}

/** Returns all that a command has printed. @throws unless it has this status */
async function outputOf(command: RunningCommand | Promise<CommandResult>, expected = 0): Promise<string> {
  const { status, stdout, stderr } = await ('ended' in command ? command.ended : command)
  if (status !== expected) throw new Error(`status ${status}\n${stdout}${stderr}`)
  return stdout + stderr
}

type Script = (t: ExecutionContext, team: Team, sim: Simulation) => Promise<void>

/** Declares a test that begins with release 1 of these services. */
function testTeam(title: string, script: Script, { services = MIGRATED as object, hosts = 'm1' } = {}): void {
  test.serial(title, (t) =>
    simulate({ hosts: hosts.split(' ') }, async (sim) => {
      const team = new Team(sim)
      team.services = services
      const ann = team.checkout('ann')
      await ann.succeed('access enable --ssh-only')
      for (const user of ['ann', 'bob']) await ann.succeed(`user create ${user} --role admin`)
      ann.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services, volumes: { db: {} } }) })
      await ann.succeed('protect --size 256M --no-rehearse')
      await outputOf(team.deploy('ann', '1'))
      team.runs.length = 0
      await script(t, team, sim)
    }),
  )
}

const WAITS = /^Waiting for up to 10m0s, since this deploy would stop job shop_migrate of a deploy by ann\./m

testTeam("a deploy waits for another's job, says for whom, and plans again", async (t, team) => {
  await team.beginMigration('2slow')
  t.regex(await outputOf(team.deploy('bob', '3', ' --dry-run')), /WARNING: this deploy would stop job shop_migrate/)
  const output = await outputOf(team.deploy('bob', '3'))
  t.regex(output, WAITS)
  t.regex(output, /Planning again after/)
  t.deepEqual([team.runs, team.release], [['+2slow', '2slow', '+3', '3'], '3'])

  await team.beginMigration('4slow')
  t.regex(await outputOf(team.deploy('bob', '5', ' --skip-copy -q')), WAITS)
  t.deepEqual(team.runs.slice(4), ['+4slow', '4slow', '+5', '5'])
})

testTeam('the job of a cancelled deploy is awaited for ten minutes, and a flag stops it', async (t, team, sim) => {
  const first = await team.beginMigration('2hangs')
  await outputOf(team.run('stack cancel shop'))
  await outputOf(first, 1)
  const count = sim.view().list('deployment').length
  const startMs = sim.time.now
  const output = await outputOf(team.deploy('bob', '3'), 1)
  t.regex(output, /still waiting after 9m.*timeout after 10m0s: .*by ann.*--interrupt-jobs\nNo service was removed/s)
  t.is(Math.floor((sim.time.now - startMs) / MINUTE_MS), 10)
  t.regex(await outputOf(team.deploy('bob', '3', ' --wait-timeout 5'), 1), /timeout after 5s/)
  t.deepEqual([team.runs, sim.view().list('deployment').length], [['+2hangs'], count])
  t.is((await outputOf(team.run('timeline --stack shop'))).match(/timeout after/g)?.length, 2)

  t.notRegex(await outputOf(team.deploy('bob', '3', ' --interrupt-jobs')), /Waiting for up to/)
  t.deepEqual(team.runs, ['+2hangs', '2hangs stopped', '+3', '3'])
})

testTeam('clients that die leave nothing to unlock', async (t, team, sim) => {
  ;(await team.beginMigration('2slow')).kill()
  const second = team.deploy('bob', '3')
  await sim.clock.sleep(10_000)
  second.kill()
  t.regex((await second.ended).stderr, WAITS)
  await sim.until('the first deploy has ended', () => !runningDeployment(sim.view(), 'shop'), 2 * MINUTE_MS)
  t.is(team.release, '2slow')
  t.notRegex(await outputOf(team.deploy('bob', '4')), /Waiting for up to/)
  t.deepEqual(team.runs, ['+2slow', '2slow', '+4', '4'])
})

testTeam(
  'the leader refuses a deploy that was planned before the job began, also through a follower',
  async (t, team, sim) => {
    const host = sim.hosts.find((other) => other !== sim.leader())!.name
    let first: Promise<unknown> | undefined
    const onRequest = (route: string): unknown => {
      if (!/^POST .*\/deployments$/.test(route) || first) return null
      first = team.beginMigration('2slow')
      return first
    }
    t.regex(await outputOf(team.deploy('bob', '3', '', { host, onRequest })), WAITS)
    t.deepEqual([team.runs, team.release], [['+2slow', '2slow', '+3', '3'], '3'])
  },
  { hosts: 'm1 m2 m3' },
)

testTeam('deploys that start at about the same moment stop no job', async (t, team, sim) => {
  for (const [index, delayMs] of [0, 5, 10, 20, 40, 80, 160, 320].entries()) {
    const first = team.deploy('ann', `${2 * index + 2}slow`)
    await sim.clock.sleep(delayMs)
    const results = await Promise.all([first.ended, team.deploy('bob', `${2 * index + 3}slow`).ended])
    t.true(results.some(({ status }) => status === 0))
  }
  t.notRegex(team.runs.join(), /stopped/)
})

testTeam('a scheduled update waits for the job of a cancelled deploy', async (t, team, sim) => {
  await team.beginMigration('2slow')
  await outputOf(team.run('stack cancel shop'))
  const reason = (): string =>
    waitReason({ view: sim.view(), now: sim.leaderStore().now(), stack: 'shop', problems: [], wasRefused: false })
  t.is(reason(), 'it would stop job shop_migrate of a deploy by ann')
  await sim.clock.sleep(2 * MINUTE_MS)
  t.notRegex(reason(), /would stop/)
})

const DB = { image: IMAGE, restart: 'always', volumes: ['db:/db'] }
const withDatabase = (setting: string): object => ({
  db: { ...DB, environment: { SETTING: setting }, healthcheck: { test: ['CMD', 'check'], start_period: '2m' } },
  migrate: { ...MIGRATED.migrate, volumes: [], depends_on: { db: { condition: 'service_healthy' } } },
  web: { ...MIGRATED.web, volumes: [] },
})

testTeam(
  'a job that begins after a deploy was accepted delays its step, and so does a restart of its database',
  async (t, team, sim) => {
    await outputOf(team.deploy('ann', '2slow'))
    team.services = withDatabase('b')
    await outputOf(team.run('service restart --detach shop_migrate'))
    await sim.until('the job runs again', () => team.runs.length === 3, MINUTE_MS)
    t.regex(await outputOf(team.deploy('bob', '2slow')), /would stop job shop_migrate\. To stop it/)

    // The job's step waits for the database, which starts slowly.
    sim.programs.unshift(({ service }) =>
      service === 'shop_db' ? { startMs: 20_000, hasHealthCheck: true } : undefined,
    )
    team.services = withDatabase('c')
    const deploy = team.deploy('bob', '3')
    await sim.until('the deploy has begun', () => Boolean(runningDeployment(sim.view(), 'shop')), MINUTE_MS)
    await outputOf(team.run('service restart --detach shop_migrate'))
    t.regex(await outputOf(deploy), /Service shop_migrate {2}Waiting for job shop_migrate/)
    t.deepEqual(team.runs.slice(4), ['+2slow', '2slow', '+3', '3'])
  },
  { services: withDatabase('a') },
)

testTeam('a deploy that stops no job supersedes the other, also its rehearsal', async (t, team, sim) => {
  const first = await team.beginMigration('2slow')
  team.services = { ...MIGRATED, web: { ...MIGRATED.web, labels: { fix: '1' } } }
  t.notRegex(await outputOf(team.deploy('bob', '2slow')), /Waiting for up to/)
  t.regex(await outputOf(first, 1), /was superseded/)

  const rehearsed = team.deploy('ann', '3hangs', ' --rehearse')
  const runsOnCopy = (): boolean => sim.containers().some(({ service }) => /rehearsal.*_migrate/.test(service))
  await sim.until('the job runs on the copy', runsOnCopy, 5 * MINUTE_MS)
  t.notRegex(await outputOf(team.deploy('bob', '4')), /Waiting for up to/)
  t.regex(await outputOf(rehearsed, 1), /was superseded/)
  t.deepEqual(team.runs, ['+2slow', '2slow', '+4', '4'])
})

testTeam('a job that keeps failing, or runs on a sealed copy, does not delay its correction', async (t, team, sim) => {
  const restarted = { condition: 'on-failure', delay: '30s' }
  team.services = { ...MIGRATED, migrate: { ...COMMON, deploy: { mode: 'replicated-job', restart_policy: restarted } } }
  await team.beginMigration('2fails', ' --no-rollback')
  await sim.clock.sleep(2000)
  t.notRegex(await outputOf(team.deploy('bob', '3')), /Waiting for up to/)

  team.deploy('ann', '4hangs', ' -p staging --copy-of shop')
  await sim.until('the job runs on the copy', () => sim.containers('staging_migrate').length > 0, 5 * MINUTE_MS)
  t.notRegex(await outputOf(team.deploy('bob', '5', ' -p staging')), /Waiting for up to/)
})

testTeam('a deploy and its dry run wait while the stack is closed, whatever their flags', async (t, team) => {
  const first = await team.beginMigration('2slow', ' --skip-copy')
  const commands = [team.deploy('bob', '3', ' --dry-run'), team.deploy('bob', '3', ' --interrupt-jobs')]
  for (const command of commands)
    t.regex(await outputOf(command), /Waiting for up to 10m0s, since stack shop is closed while a deploy by ann/)
  await first.ended
  t.deepEqual([team.runs, team.release], [['+2slow', '2slow', '+3', '3'], '3'])
})

testTeam('a rollback waits only for a job that it would stop', async (t, team) => {
  await team.beginMigration('2slow')
  const output = await outputOf(team.run('stack rollback --with-data --force shop'))
  t.regex(output, /since this rollback would stop job shop_migrate of a deploy by ann/)
  t.deepEqual([team.runs, team.release], [['+2slow', '2slow'], '1'])

  await team.beginMigration('3hangs')
  t.regex(await outputOf(team.run('stack rollback --with-data --dry-run shop')), /WARNING: this rollback would stop/)
  await outputOf(team.run('stack rollback --with-data --force --interrupt-jobs shop'))
  t.deepEqual([team.runs.slice(2), team.release], [['+3hangs', '3hangs stopped'], '1'])

  await team.beginMigration('4slow')
  await team.sim.clock.sleep(1000)
  t.notRegex(await outputOf(team.run('stack rollback --keep-data shop')), /Waiting for up to/)
  t.deepEqual(team.runs.slice(4), ['+4slow'])
})

testTeam(
  'a rollback that has waited for a closed stack goes back no further than it meant to',
  async (t, team, sim) => {
    await outputOf(team.deploy('ann', '2'))
    for (const [release, flags] of [
      ['3slow-fails', '--keep-data'],
      ['4slow-fails', '--with-data --force'],
      ['5slow', '--with-data --force'],
    ] as const) {
      const first = await team.beginMigration(release, ' --skip-copy')
      t.truthy(closingDeployment(sim.view(), 'shop'))
      t.regex(await outputOf(team.run(`stack rollback ${flags} shop`)), /since stack shop is closed/)
      await first.ended
      t.is(team.release, '2')
    }
    t.notRegex(team.runs.join(), /stopped/)
  },
)

testTeam(
  "the rollback of a failed deploy waits before it removes another's job",
  async (t, team) => {
    team.services = { web: WEB, backfill: { ...COMMON, deploy: { mode: 'replicated-job' } } }
    await team.beginMigration('2slow')
    team.services = { ...team.services, web: { ...WEB, environment: ['V=3web'] } }
    t.regex(await outputOf(team.deploy('bob', '2slow'), 1), /Waiting for job shop_backfill of a deploy by ann/)
    t.deepEqual([team.runs, team.release], [['+2slow', '2slow'], '1'])
  },
  { services: { web: WEB } },
)

testTeam(
  'the run of a scheduled job delays only a deploy that removes the job',
  async (t, team, sim) => {
    await outputOf(team.deploy('ann', '2slow'))
    await outputOf(team.run('service restart --detach shop_invoices'))
    await sim.until('the job runs', () => team.runs.length > 0, MINUTE_MS)
    t.notRegex(await outputOf(team.deploy('bob', '3')), /Waiting for up to/)
    team.services = { web: WEB }
    t.regex(await outputOf(team.deploy('bob', '3', ' --prune --yes')), /would stop the scheduled job shop_invoices/)
    t.deepEqual([team.runs, sim.service('shop_invoices') ?? null], [['+2slow', '2slow'], null])
  },
  { services: { web: WEB, invoices: INVOICES } },
)

test.serial('each plan names the variables that change, and no value', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    sim.registry.publish(IMAGE)
    const services = {
      web: { image: IMAGE, restart: 'always', env_file: 'web.env', secrets: ['token'] },
      cache: { image: IMAGE, restart: 'always', command: ['serve', '--password', `\${CACHE_PASSWORD}`] },
    }
    const shop = new Checkout(sim, 'shop', {
      'compose.yaml': JSON.stringify({ name: 'shop', services, secrets: { token: { environment: 'TOKEN' } } }),
      '.env': 'CACHE_PASSWORD=value-1\nTOKEN=value-2',
      'web.env': 'DB_PASSWORD=value-3\nAPI_KEY=value-4\nOLD=value-5\nSAME=value-6',
    })
    const linesOf = async (line: string): Promise<string[]> => {
      const output = await shop.succeed(line)
      t.notRegex(output, /value-\d/)
      return output.match(/^Variable.*/gm) ?? []
    }
    t.deepEqual(await linesOf('deploy'), [])
    t.deepEqual(await linesOf('deploy'), [])
    shop.write({
      '.env': 'CACHE_PASSWORD=value-7\nTOKEN=value-8',
      'web.env': 'DB_PASSWORD=value-9\nAPI_KEY=value-10\nNEW=value-11\nSAME=value-6',
    })
    const lines = [
      'Variables API_KEY, DB_PASSWORD: changed in shop_web',
      'Variables CACHE_PASSWORD, TOKEN: changed',
      'Variable NEW: added to shop_web',
      'Variable OLD: removed from shop_web',
    ]
    const { ChangedVariables } = JSON.parse((await shop.run('deploy --dry-run --json')).stdout)
    t.deepEqual(ChangedVariables[0], { Name: 'API_KEY', Change: 'changed', Services: ['shop_web'] })
    t.deepEqual(await linesOf('deploy --dry-run'), lines)
    t.deepEqual(await linesOf('deploy'), lines)
    t.deepEqual(await linesOf('deploy'), [])
    t.deepEqual(await linesOf('stack rollback shop'), [
      lines[0]!,
      'Variable NEW: removed from shop_web',
      'Variable OLD: added to shop_web',
    ])
    t.deepEqual(await linesOf('deploy'), lines)
  }),
)
