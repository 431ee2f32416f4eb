// The command against a small engine that runs nothing: what it asks for, and what it leaves behind.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { LABEL } from '../../src/compose/index.js'
import { SHOAL } from '../../src/lab/index.js'
import { type Result, run } from '../support/run.js'
import { MockEngine } from './engine.js'

async function project(t: ExecutionContext, file: string, variables: Readonly<Record<string, string>> = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-compose-'))
  const engine = await MockEngine.listen(join(directory, 'engine'))
  t.teardown(async () => {
    await engine.close()
    rmSync(directory, { recursive: true, force: true })
  })
  writeFileSync(join(directory, 'compose.yaml'), file)
  const env = { PATH: process.env.PATH, HOME: directory, DOCKER_HOST: `unix://${directory}/engine`, ...variables }
  const compose = (...args: string[]): Promise<Result> =>
    run(SHOAL, ['compose', '-p', 'p', ...args], { cwd: directory, env })
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text)
  return { engine, compose, write }
}

const TWO = 'services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b}\n'
const kinds = (engine: MockEngine): string[] => engine.changes().map((r) => r.replace(/[0-9a-f]{64}/, 'ID'))

test('up asks for nothing twice, and for nothing when all is there', async (t) => {
  const { engine, compose } = await project(t, TWO)
  t.is((await compose('up', '-d')).status, 0)
  t.deepEqual(kinds(engine).sort(), [
    'POST /containers/ID/start',
    'POST /containers/ID/start',
    'POST /containers/create',
    'POST /containers/create',
    'POST /networks/create',
  ])
  t.is((await compose('up', '-d')).status, 0)
  t.deepEqual(kinds(engine), [])
  t.is((await compose('down')).status, 0)
  t.is(engine.containers.size + engine.networks.size, 0)
})

test('--dry-run shows the plan and does nothing; verbs without a plan refuse it', async (t) => {
  const { engine, compose } = await project(t, TWO)
  const shown = await compose('up', '--dry-run')
  t.is(shown.stdout.split('\n')[0], 'DRY-RUN MODE -  Network p_default  Create')
  t.is(shown.stdout.trim().split('\n').length, 5)
  t.deepEqual(kinds(engine), [])
  t.is((await compose('up', '-d')).status, 0)
  engine.changes()
  const refused = await compose('--dry-run', 'stop')
  t.is(refused.status, 1)
  t.regex(refused.stderr, /^stop does not support --dry-run/)
  t.deepEqual(kinds(engine), [])
})

test('flags that contradict each other are refused', async (t) => {
  const { engine, compose } = await project(t, TWO)
  for (const [words, said] of [
    ['-d --build --no-build', '--build and --no-build are incompatible'],
    ['-d --force-recreate --no-recreate', '--force-recreate and --no-recreate are incompatible'],
    ['-d --always-recreate-deps --no-recreate', '--always-recreate-deps and --no-recreate are incompatible'],
    ['--attach a --attach-dependencies', '--attach and --attach-dependencies are incompatible'],
    ['--attach c', 'no such service: c'],
  ] as const) {
    const { status, stderr } = await compose('up', ...words.split(' '))
    t.deepEqual([status, stderr], [1, `${said}\n`], words)
  }
  t.deepEqual(kinds(engine), [])
})

test('an image with a name is looked for in its registry before it is built, whichever service builds it', async (t) => {
  const { engine, compose } = await project(
    t,
    'services:\n  a: {image: "reg.example/x"}\n  b: {image: "reg.example/x", build: .}\n  c: {build: .}\n',
  )
  engine.missing.add('reg.example/x').add('p-c')
  const { status, stderr } = await compose('up', '-d', '--no-build')
  t.is(status, 1)
  t.regex(stderr, /^service "b" needs to be built, but --no-build was given$/m)
  t.deepEqual(kinds(engine), ['POST /images/create'])
})

test('pull leaves images alone as their services say, and down --rmi those of services that were not named', async (t) => {
  const { engine, compose } = await project(
    t,
    `services:
  a: {image: "a:1"}
  b: {image: "b:1", pull_policy: never}
  c: {image: "c:1", pull_policy: missing}
  d: {image: "d", pull_policy: missing}
`,
  )
  const pulled = async (...flags: string[]): Promise<number> => {
    const { status, stderr } = await compose('pull', '--ignore-pull-failures', ...flags)
    t.is(status, 0, stderr)
    return kinds(engine).filter((r) => r === 'POST /images/create').length
  }
  t.is(await pulled(), 2, 'a, and d for its tag latest')
  t.is(await pulled('--policy', 'always'), 4)
  t.is(await pulled('--policy', 'missing'), 1)
  t.regex(
    (await compose('pull', '--policy', 'often')).stderr,
    /^unsupported --policy value "often": use missing or always/,
  )
  t.is((await compose('down', 'a', '--rmi', 'all')).status, 0)
  t.deepEqual(kinds(engine), ['DELETE /images/a%3A1'])
})

test('names of docker-compose 1 and the default platform are as with docker compose', async (t) => {
  const { engine, compose } = await project(
    t,
    'services:\n  a: {image: "reg.example/a:1", build: .}\n  c: {build: .}\n',
    {
      DOCKER_DEFAULT_PLATFORM: 'linux/amd64',
    },
  )
  t.is((await compose('--compatibility', 'create', '--no-build')).status, 0)
  // The hashes are those that docker compose 2.26 gave the same services.
  t.deepEqual(
    [...engine.containers.values()].map((c) => [c.Name, c.Body.Image, c.Body.Labels[LABEL.hash]!.slice(0, 12)]).sort(),
    [
      ['p_a_1', 'reg.example/a:1', '4609057ec4e1'],
      ['p_c_1', 'p_c', 'bfee7f0c67e9'],
    ],
  )
})

test('an exchange of containers that was cut short is finished', async (t) => {
  const { engine, compose } = await project(t, 'services: {a: {image: a}}')
  t.is((await compose('up', '-d')).status, 0)
  const [old] = [...engine.containers.values()]
  // As if the command had been killed after it made the new container.
  const half = { ...old!, Id: 'f'.repeat(64), Name: `${old!.Id.slice(0, 12)}_p-a-1`, State: 'created' }
  engine.containers.set(half.Id, half)
  const outdated = { ...old!.Body, Labels: { ...old!.Body.Labels, [LABEL.hash]: 'old' } }
  engine.containers.set(old!.Id, { ...old!, Body: outdated })
  t.is((await compose('up', '-d')).status, 0)
  t.deepEqual(
    [...engine.containers.values()].map((c) => [c.Id, c.Name, c.State]),
    [[half.Id, 'p-a-1', 'running']],
  )
})

test('files that are copied into a container come before its start, also when it was made before', async (t) => {
  const { engine, compose } = await project(
    t,
    'services: {a: {image: a, configs: [c]}}\nconfigs: {c: {content: text}}\n',
  )
  t.is((await compose('create')).status, 0)
  t.deepEqual(kinds(engine).slice(1), ['POST /containers/create', 'PUT /containers/ID/archive'])
  t.is((await compose('up', '-d')).status, 0)
  t.deepEqual(kinds(engine), ['PUT /containers/ID/archive', 'POST /containers/ID/start'])
})

test('an engine that goes away while a container is waited for ends the command', async (t) => {
  const { engine, compose } = await project(
    t,
    'services:\n  a: {image: a, depends_on: {b: {condition: service_completed_successfully}}}\n  b: {image: b}\n',
  )
  const up = compose('up', '-d')
  // The mock's containers run for ever.
  while (![...engine.containers.values()].some((c) => c.State === 'running')) await new Promise(setImmediate)
  await engine.close()
  const { status, stderr } = await up
  t.is(status, 1)
  t.regex(stderr, /Cannot connect to the Shoal daemon|error during connect/)
})

test('an attached up says why it cannot subscribe to events', async (t) => {
  const { engine, compose } = await project(t, TWO)
  await engine.close()
  t.regex((await compose('up')).stderr, /Cannot connect to the Shoal daemon/)
})

test('an external volume that is missing is not made', async (t) => {
  const { engine, compose } = await project(
    t,
    'services: {a: {image: a, volumes: ["data:/d"]}}\nvolumes: {data: {external: true}}',
  )
  const { status, stderr } = await compose('up', '-d')
  t.is(status, 1)
  t.regex(stderr, /compose\.yaml:2:11: volumes\.data: external volume data not found: /)
  t.deepEqual(kinds(engine), [])
})

test("a mistake in the file ends the command with its place, and with docker compose's status", async (t) => {
  const { compose } = await project(t, 'services:\n  a:\n    image: a\n    port: [80]\n')
  const { status, stderr } = await compose('config')
  t.is(status, 15)
  t.regex(stderr, /compose\.yaml:4:5: services\.a\.port: unknown key: did you mean ports\?\n$/)
})

test('down keeps the volumes and networks that have become external, and volumes that the file no longer has', async (t) => {
  const service = 'services: {a: {image: a, volumes: ["kept:/k", "renamed:/r", "own:/o"]}}\n'
  const { engine, compose, write } = await project(t, `${service}volumes: {kept: {}, renamed: {}, own: {}}`)
  t.is((await compose('up', '-d')).status, 0)
  write(
    'compose.yaml',
    `${service}volumes: {kept: {external: true, name: p_kept}, renamed: {name: other}, own: {}}
networks: {default: {external: true, name: p_default}}`,
  )
  const { status, stderr } = await compose('down', '--volumes')
  t.is(status, 0)
  t.deepEqual([...engine.volumes.keys()].sort(), ['p_kept', 'p_renamed'])
  t.deepEqual([...engine.networks.keys()], ['p_default'])
  t.deepEqual(stderr.match(/the volume \S+ is kept/g), ['the volume p_renamed is kept'])
})

test('down --volumes of a service removes the volumes that only it mounts', async (t) => {
  const { engine, compose } = await project(
    t,
    `services:
  db: {image: a, volumes: ["data:/d", "shared:/s"]}
  web: {image: a, volumes: ["uploads:/u", "shared:/s"], depends_on: [db]}
volumes: {data: {}, shared: {}, uploads: {}}`,
  )
  t.is((await compose('up', '-d')).status, 0)
  const { status, stderr } = await compose('down', '--volumes', 'db')
  t.is(status, 0)
  t.deepEqual(stderr.match(/discards .*/g), ['discards the volume p_data'])
  t.deepEqual([...engine.volumes.keys()].sort(), ['p_shared', 'p_uploads'])
})

test('--renew-anon-volumes recreates the named services, also if they are unchanged', async (t) => {
  const { compose } = await project(t, TWO)
  t.is((await compose('up', '-d')).status, 0)
  t.deepEqual((await compose('up', '--dry-run', '-V', 'a')).stdout.match(/\S+(?= {2}Recreate)/g), ['p-a-1'])
})

test('.env can say what happens to orphans', async (t) => {
  const { engine, compose, write } = await project(t, TWO)
  t.is((await compose('up', '-d')).status, 0)
  write('compose.yaml', 'services: {b: {image: b}}')
  t.regex((await compose('up', '-d')).stderr, /orphan/)
  write('.env', 'COMPOSE_IGNORE_ORPHANS=1\n')
  t.notRegex((await compose('up', '-d')).stderr, /orphan/)
  write('.env', 'COMPOSE_REMOVE_ORPHANS=true\nHASH=$2y$10$abc\n')
  const { stderr } = await compose('up', '-d')
  t.is(engine.containers.size, 1)
  t.is(stderr.match(/\.env:2: a variable in the value of HASH is not set/g)?.length, 1)
})

test('--renew-anon-volumes names what it discards, and nothing is recreated with --no-recreate', async (t) => {
  const { engine, compose } = await project(t, 'services: {a: {image: a, volumes: [/data]}}')
  await compose('up', '-d')
  engine.mounts = [{ Type: 'volume', Name: 'f'.repeat(64), Destination: '/data' }]
  engine.changes()
  const kept = await compose('up', '-d', '-V', '--no-recreate')
  t.deepEqual([kept.status, kinds(engine)], [0, []])
  t.regex(kept.stderr, /no effect with --no-recreate/)
  t.regex((await compose('up', '--dry-run', '-V')).stderr, /anonymous volume f{64} \(\/data of p-a-1\)/)
})

test('with --parallel 1, one container is replaced after the other', async (t) => {
  const { engine, compose } = await project(t, 'services: {a: {image: a}, b: {image: b}}')
  await compose('create')
  engine.changes()
  t.is((await compose('--parallel', '1', 'create', '--force-recreate')).status, 0)
  t.deepEqual(
    kinds(engine)
      .join()
      .match(/create|rename/g),
    ['create', 'rename', 'create', 'rename'],
  )
})
