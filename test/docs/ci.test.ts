// Runs docs/manual/ci.md. m1 and m2 are managers; m3 is the CI system's machine, outside the cluster.
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { parse } from 'yaml'
import { shellWord } from '../../src/common/shell-word.js'
import { until } from '../integration/support.js'
import { presetElectionTimeout, TEST_TIMEOUTS } from '../support/timeouts.js'
import { ApplicationLab } from './application-lab.js'

const SUBNET = '10.107.1'
const CI = 'shoal --context prod'
const ORDERS = '/var/lib/postgresql/data/orders'
const SHORT_MONITOR = 'deploy: { update_config: { monitor: 1s }, rollback_config: { monitor: 1s } }'

let app: ApplicationLab
test.before(async () => {
  app = await ApplicationLab.up('mci', SUBNET, ['docs/manual/ci.md'])
  await app.pushPostgres()
  const { lab, home } = app.manual
  for (const name of ['m1', 'm2']) await presetElectionTimeout(join(lab.host(name).dataRoot, 'swarm'), TEST_TIMEOUTS)
  const { address } = lab.host('m1')
  await app.shell(
    'm1',
    `shoal swarm init --advertise-addr ${address} --dispatcher-heartbeat ${TEST_TIMEOUTS.dispatcherHeartbeatPeriod}ns`,
  )
  const token = await app.shell('m1', 'shoal swarm join-token -q manager')
  await app.shell('m2', `shoal swarm join --token ${token} ${address}:2377`)
  // Nothing listens at the first name, so every command of the job has to find a manager.
  await app.shell('m1', `shoal access enable --name ${SUBNET}.254; shoal backup target add main ${home}/backups`)
  writeFileSync(join(home, '.dockerignore'), '*\n!migrate\n')
  // The admin's file. It is in no commit, so the job's clone lacks it.
  writeFileSync(join(home, '.env'), 'DB_PASSWORD=hush\n')
  app.replacements.push([/^ {2}(web|db):\n(?= {4}(image|build))/gm, `$&    ${SHORT_MONITOR}\n`])
  await app.shell('m3', 'git init --quiet')
})
test.after.always(() => app?.manual.down())

/** Returns the commit's ID. */
function commit(version: string, instruction = ''): Promise<string> {
  const { home } = app.manual
  writeFileSync(join(home, 'migrate'), `#!/bin/sh\necho migrated to ${version}\n`, { mode: 0o755 })
  writeFileSync(join(home, 'Dockerfile'), `FROM nginx:1.28\nCOPY migrate /app/\n${instruction}\n`)
  const author = '-c user.name=ci -c user.email=ci@example.com'
  return app.shell(
    'm3',
    `git add migrate Dockerfile compose.yaml .dockerignore; git ${author} commit --quiet -m ${version}; git rev-parse HEAD`,
  )
}

interface Job {
  readonly env: Record<string, string>
  readonly steps: readonly { readonly run?: string; readonly env?: Record<string, string> }[]
}

/** Runs the steps of the page's workflow as a runner does, in a shallow clone, until one fails. `edit` runs before them. */
function runWorkflow(stack = 'shop', edit = ''): Promise<{ status: number; output: string }> {
  const { home } = app.manual
  const values: Record<string, string> = {
    'secrets.SHOAL_CONTEXT': readFileSync(join(home, 'ci.base64'), 'utf8'),
  }
  const text = readFileSync(join(home, 'deploy.yml'), 'utf8').replace(/\$\{\{ (\S+) \}\}/g, (_, name) => values[name]!)
  const job: Job = parse(text).jobs.deploy
  const RUNNER_TEMP = mkdtempSync(join(home, 'runner-'))
  const preview = stack === 'shop' ? {} : { DB_PASSWORD: 'preview' }
  const runner = { ...preview, COMPOSE_PROJECT_NAME: stack, RUNNER_TEMP, GITHUB_ENV: join(RUNNER_TEMP, 'env') }
  writeFileSync(runner.GITHUB_ENV, '')
  const commands = job.steps.flatMap(({ run, env }) => {
    const variables = Object.entries({ ...job.env, ...env, ...runner }).map(([name, value]) => `${name}=${value}`)
    if (!run) return []
    const words = [...variables, 'bash', '-eo', 'pipefail', '-c', run]
    return `env $(cat ${shellWord(runner.GITHUB_ENV)}) ${words.map(shellWord).join(' ')}`
  })
  const clone = join(RUNNER_TEMP, 'checkout')
  return attempt([`git clone --quiet --depth 1 file://${home} ${clone}`, `cd ${clone}`, edit, ...commands].join('\n'))
}

const ci = (command: string): Promise<string> => app.shell('m3', `${CI} --log-level error ${command}`)
const attempt = (command: string) => app.manual.runCommand('m3', app.manual.home, command)
const onManagers = (command: string): Promise<string[]> => Promise.all(['m1', 'm2'].map((m) => app.shell(m, command)))

test('a deployer builds, backs up, migrates and deploys, and a broken release is rolled back', async (t) => {
  t.timeout(900_000)
  await app.run("Create the job's user", 'Write the job')
  const firstCommit = await commit('v1')
  const first = await runWorkflow()
  t.is(first.status, 0, first.output)
  await app.shell('m3', 'shoal context import prod ci.dockercontext')
  t.regex(await ci('stack history shop'), new RegExp(`COMMIT.* ${firstCommit.slice(0, 12)} `, 's'))
  t.regex(await ci('service logs shop_migrate'), /migrated to v1/)
  t.is(await ci('exec shop_db.1 cat /run/secrets/db-password'), 'hush')
  await ci(`exec shop_db.1 sh -c 'echo 42 >${ORDERS}'`)

  const webImage = (): Promise<string> =>
    ci("service ps -f desired-state=running --no-trunc --format '{{.Image}}' shop_web")
  const firstImage = await webImage()
  t.regex(firstImage, /^stack\.shoal\/shop\/web:latest@sha256:\w+$/)
  t.regex(await ci('deploy --dry-run'), /stack.shoal\/shop\/web: not built again/)

  await commit('v2', 'RUN --network=host true')
  for (const flag of ['--dry-run', ''])
    t.regex((await attempt(`${CI} deploy ${flag} || echo failed`)).output, /may not use the network host.*failed/s)

  await commit('v2', 'RUN touch /built\nCMD ["/app/missing"]')
  const broken = await runWorkflow()
  t.is(broken.status, 1, broken.output)
  t.regex(broken.output, /shop_data.group: Saved backup/)
  t.regex(await ci('service logs shop_migrate'), /migrated to v2/)
  t.is(await webImage(), firstImage)
  t.regex(await ci("service ps -f desired-state=running --format '{{.CurrentState}}' shop_web"), /^Running[^\n]*$/)

  await ci(`exec shop_db.1 rm ${ORDERS}`)
  await app.run('Cancel a deploy', 'Undo a migration')
  t.is(await until('the database runs', 60, () => ci(`exec shop_db.1 cat ${ORDERS}`)), '42')

  await app.shell(
    'm3',
    `shoal pull nginx:1.28; shoal tag nginx:1.28 stack.shoal/shop/loaded:1; shoal save stack.shoal/shop/loaded:1 | ${CI} load`,
  )
  t.deepEqual(await onManagers("shoal images --format '{{.Tag}}' stack.shoal/shop/loaded"), ['1', '1'])
  const foreign = await attempt(
    `shoal tag nginx:1.28 stack.shoal/bank/web; shoal save stack.shoal/bank/web | ${CI} load`,
  )
  t.regex(foreign.output, /may load only images of their stacks/)
  t.deepEqual(await onManagers('shoal images -q stack.shoal/bank/web'), ['', ''])
  await ci(`login -u ci -p hush ${app.manual.lab.plan.registry}`)

  await commit('v1')
  await app.runNext('A stack for each pull request')
  const preview = await runWorkflow('pr-17', 'echo "# edited" >>migrate')
  t.is(preview.status, 0, preview.output)
  t.regex(await ci('stack history --format {{.Commit}} pr-17'), /^\w{40}-dirty$/)
  await app.run('A stack for each pull request')
  t.is((await onManagers('shoal volume ls -q')).join(''), 'shop_db')
  await ci('stack rm --volumes shop')
  await until(
    'no home or retired copy is left',
    60,
    async () => (await app.shell('m1', 'shoal volume ls --cluster -q')) === '',
  )
  t.deepEqual(app.remainingSections, [])
})
