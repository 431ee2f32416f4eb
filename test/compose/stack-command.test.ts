// `shoal stack` against a small swarm that runs nothing: in which order it asks, what it leaves alone, and what it takes back.
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { SHOAL } from '../../src/lab/index.js'
import { type Result, start } from '../support/run.js'
import { skip } from '../support/skip.js'
import { MockSwarm } from './swarm.js'

async function stack(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-stack-'))
  const swarm = await MockSwarm.listen(join(directory, 'engine'))
  t.teardown(async () => {
    await swarm.close()
    rmSync(directory, { recursive: true, force: true })
  })
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text)
  const env = { PATH: process.env.PATH, HOME: directory, DOCKER_HOST: `unix://${directory}/engine` }
  const run = (command: string, ...args: string[]): Promise<Result> =>
    start(command, ['stack', ...args], { cwd: directory, env }).done
  const deploy = (...more: string[]): Promise<Result> => run(SHOAL, 'deploy', '-c', 'stack.yaml', ...more, 's')
  return { swarm, write, run, deploy, log: () => swarm.log.splice(0) }
}

const QUICK = 'deploy: {update_config: {monitor: 1ms}}'
const THREE = `services:
  db: {image: db, ${QUICK}}
  migrate: {image: tool, depends_on: {db: {condition: service_healthy}}}
  web:
    image: web
    ${QUICK}
    secrets: [token]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {token: {file: ./token}}
`

test('services begin when those that they depend on are ready, at the first deploy and at an update', async (t) => {
  const { swarm, write, deploy, log, run } = await stack(t)
  write('stack.yaml', THREE)
  write('token', 'one')
  const shown = await deploy('--dry-run')
  t.is(shown.status, 0, shown.stderr)
  t.regex(shown.stderr, /the dry run has not checked .* needs shoald/)
  t.regex(shown.stdout, /Secret s_token {2}Create\nDRY-RUN MODE - {2}Service s_db {2}Create\n/)
  t.deepEqual(log(), [])
  const first = await deploy()
  t.is(first.status, 0, first.stderr)
  t.deepEqual(log().slice(2), [
    ...['create service s_db', 's_db runs', 'create service s_migrate', 's_migrate is complete'],
    ...['create service s_web', 's_web runs'],
  ])
  t.is((await deploy()).status, 0)
  t.deepEqual(log(), [], 'nothing to do')

  write('stack.yaml', THREE.replace('image: tool', 'image: tool:2').replace('image: web', 'image: web:2'))
  t.regex(
    (await deploy('--dry-run')).stdout,
    /s_web {2}Update: Labels\.com\.docker\.stack\.image web -> web:2, Image web:latest -> web:2\n/,
  )
  t.is((await deploy()).status, 0)
  t.deepEqual(log(), ['update service s_migrate', 's_migrate is complete', 'update service s_web', 's_web runs'])

  // Another content is another object; the one before stays for a rollback, and goes when nothing would use it.
  write('token', 'two')
  t.is((await deploy()).status, 0)
  t.deepEqual(log(), ['create secret s_token.v2', 'update service s_web', 's_web runs'])
  t.is((await run(SHOAL, 'ls', '--format', '{{.Name}} {{.Services}}')).stdout, 's 3\n')
  t.is((await run(SHOAL, 'rm', 's')).status, 0)
  t.is(swarm.services.size + swarm.secrets.size + swarm.networks.size, 0)
})

test('docker stack deploy and shoal stack deploy leave alone what the other made', async (t) => {
  if (spawnSync('docker', ['--version']).status !== 0) return skip(t, 'the docker command is not installed')
  const { swarm, write, deploy, log, run } = await stack(t)
  const plain = THREE.replace(/, depends_on.*$/m, `, ${QUICK}}`).replace(/ {4}depends_on.*\n/, '')
  write('stack.yaml', `version: "3.9"\n${plain}`)
  write('token', 'one')
  const docker = () => run('docker', 'deploy', '-c', 'stack.yaml', 's')
  const tasks = () => [...swarm.tasks.values()].flat().map((x) => x.ID)
  t.is((await deploy()).status, 0)
  const before = tasks()
  t.is((await docker()).status, 0)
  t.deepEqual(tasks(), before)
  log()
  t.is((await deploy()).status, 0)
  t.deepEqual(log(), [])
})

test('a service that fails ends the deploy with its error, and takes the whole stack back when asked', async (t) => {
  const { swarm, write, deploy, log, run } = await stack(t)
  const file = (web: string, more = ''): string =>
    `services:\n  db: {image: db${more}, ${QUICK}}\n  web: {image: ${web}, ${QUICK}, depends_on: [db]}\n`
  write('stack.yaml', file('web'))
  t.is((await deploy()).status, 0)
  const before = JSON.stringify([...swarm.services.values()].map((s) => s.Spec))
  write(
    'stack.yaml',
    `${file('web:fails', ', hostname: x')}  late: {image: c, depends_on: [web]}\n  new: {image: d, networks: [n], ${QUICK}}\nnetworks: {n: }\n`,
  )
  const back = await deploy('--rollback-on-failure')
  t.is(back.status, 1)
  t.regex(back.stderr, /^the deploy failed and was rolled back: service s_web: task: non-zero exit \(3\)$/m)
  t.is(JSON.stringify([...swarm.services.values()].map((s) => s.Spec)), before)
  t.deepEqual([...swarm.networks.keys()], ['s_default'])
  log()
  const failed = await deploy()
  t.is(failed.status, 1)
  t.is(failed.stderr.trim().split('\n').at(-1), 'service s_web: task: non-zero exit (3)')
  t.false(log().includes('create service s_late'))
  t.is((await run(SHOAL, 'deploy', '-c', 'stack.yaml', 'a/b')).status, 1)
})

test('a secret whose file has become empty is refused before anything changes', async (t) => {
  const { write, deploy, log } = await stack(t)
  write('stack.yaml', THREE)
  write('token', 'one')
  t.is((await deploy()).status, 0)
  log()
  write('token', '')
  const { status, stderr } = await deploy()
  t.is(status, 1)
  t.regex(stderr, /the secret token: the file \S+\/token is empty/)
  t.deepEqual(log(), [])
})
