// One project in the hands of two commands, on a real daemon: each finds what the other made as it should be, and changes nothing.
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { skip } from '../support/skip.js'
import { until } from '../support/until.js'
import { waitingVerbs } from './blocking-commands.js'
import { composeState } from './compose-state.js'
import { ctrlC } from './ctrl-c.js'
import { jobs } from './jobs.js'
import { preStart } from './pre-start.js'
import { Turns, whyNoHost } from './shared-host.js'
import { exitCodeFrom, restartingContainer } from './up-exits.js'
import { upFlags } from './up-flags.js'
import { ctrlCDuringStart, lateExitEvent, thirdCtrlC } from './up-races.js'

const project = (registry: string): string => `
services:
  db:
    image: busybox
    init: true
    command: [sh, -c, 'touch /tmp/ready; exec sleep 1000']
    healthcheck: {test: [CMD, test, -e, /tmp/ready], interval: 200ms, timeout: 2s, retries: 50}
    volumes: [data:/data, /anonymous]
  cache:
    image: ${registry}/job:1
    init: true
    command: [sh, -c, 'while :; do echo tick; sleep 0.1; done']
    labels: {role: "a=b"}
  api:
    image: busybox
    init: true
    environment: {PAGE: "\${PAGE:-first}"}
    command: [sh, -c, 'mkdir -p /www && echo "$$PAGE" > /www/index.html && exec httpd -f -p 8000 -h /www']
    depends_on: {db: {condition: service_healthy}}
    secrets: [token]
    configs: [text]
    post_start: [{command: [touch, /tmp/hook]}]
  web:
    image: ${registry}/web:1
    build: .
    init: true
    command: [sh, -c, 'echo ready; exec sleep 1000']
    depends_on: [api, cache]
    ports: ['18097:80']
    develop: {watch: [{path: ./synced, action: sync, target: /synced}]}
  job: {image: "${registry}/job:1", build: ., command: cat /page, depends_on: [db]}
volumes: {data: }
secrets: {token: {environment: TOKEN}}
configs: {text: {content: "cost $$5"}}
`

/** What only looks: both commands print the same and end with the same status. */
const LOOKS: readonly (readonly string[])[] = [
  ['ps', '-q'],
  ['ps', '--services'],
  [
    'ps',
    '-a',
    '--format',
    '{{.ID}} {{.Name}} {{.Image}} {{.Service}} {{.State}} {{.Health}} {{.ExitCode}} {{.Networks}}',
  ],
  ['images'],
  ['images', '--format', 'json'],
  ['port', 'web', '80'],
  ['port', 'web', '81'],
  ['top', 'web'],
  ['logs', 'web'],
  ['logs', '--no-log-prefix', '-n', '1', 'web'],
  ['ls'],
  ['ls', '--format', 'json'],
  ['config'],
  ['config', '--hash', '*'],
  ['exec', '-T', 'db', 'sh', '-c', 'echo x; exit 3'],
  ['run', '--rm', '-T', '--no-deps', 'cache', 'sh', '-c', 'echo once; exit 7'],
  ['cp', 'db:/tmp/none', '.'],
  ['stats', '--no-stream', '--format', '{{.Name}}', 'web'],
  ['up', '-d', 'none'],
  ['up', '--none'],
]
/** What one of them does, and the other takes back. */
const ACTION_PAIRS: readonly (readonly [does: string, undoes: string])[] = [
  ['pause', 'unpause'],
  ['stop web', 'start web'],
  ['kill cache', 'restart cache'],
  ['rm -sf web', 'up -d web'],
  ['scale cache=2', 'up -d --scale cache=1 cache'],
  ['push job', 'pull job'],
  ['rm -sf cache', 'create cache'],
]

const why = whyNoHost()
let h: Turns
test.before(async () => {
  if (!why) h = await Turns.open()
})
test.after.always(() => h?.close())

const onHost = (title: string, body: (t: ExecutionContext) => Promise<void>): void =>
  test.serial(title, async (t) => {
    t.timeout(300_000)
    if (why) return skip(t, why)
    await body(t)
    if (h.clients.length === 1) skip(t, 'docker compose is not installed: only shoal compose ran')
  })

/** Both commands find the project as it should be. */
async function isSettled(t: ExecutionContext, env = {}): Promise<Record<string, string>> {
  await until('the job has ended', async () => (await h.ids())['/turns-job-1']!.endsWith('exited'))
  const before = await h.ids()
  for (const client of h.clients) {
    await h.does(t, client, 'up -d db cache api web', env)
    t.deepEqual(await h.ids(), before, `${client} compose changed something`)
  }
  return before
}
const shoal = (t: ExecutionContext, args: string): Promise<string> => h.does(t, 'shoal', args)

onHost('five services go through all commands, by docker compose and shoal compose in turns', async (t) => {
  const { clients } = h
  h.write('compose.yaml', project(h.lab.plan.registry))
  h.write('Dockerfile', 'FROM busybox\nCOPY page /page\n')
  h.write('page', 'built\n')
  mkdirSync(join(h.directory, 'synced'))
  for (const client of clients) await h.does(t, client, 'build')
  await shoal(t, 'up -d')
  const first = await isSettled(t)
  t.deepEqual(
    Object.keys(first).sort(),
    ['api', 'cache', 'db', 'job', 'web'].map((s) => `/turns-${s}-1`),
  )
  t.is(await shoal(t, 'exec -T api cat /run/secrets/token /text'), 'hushcost $5')
  await shoal(t, 'exec -it api test -e /tmp/hook')
  const different: string[] = []
  for (const words of LOOKS) {
    const seen: string[] = []
    for (const client of clients) {
      const { status, out } = await h.run(client, words)
      seen.push(`${status}: ${out}`)
    }
    if (new Set(seen).size > 1) different.push(words.join(' '), ...seen)
  }
  t.deepEqual(different, [])
  const states = async (): Promise<string[]> =>
    Object.entries(await h.ids())
      .map(([name, state]) => `${name} ${state.split(' ')[1]}`)
      .sort()
  for (const [act, undo] of ACTION_PAIRS) {
    const seen: string[][] = []
    for (const client of clients) {
      await h.does(t, client, act)
      seen.push(await states())
      await h.does(t, h.other(client), undo)
      seen.push(await states())
    }
    t.deepEqual(seen.slice(2), seen.slice(0, seen.length - 2), act)
  }
  await shoal(t, 'start cache')
  await upFlags(t, h)

  // A change makes one container anew; what a volume without a name holds stays.
  await shoal(t, 'exec -T db touch /anonymous/kept')
  const settled = await h.ids()
  await h.does(t, 'shoal', 'up -d', { PAGE: 'second' })
  const second = await isSettled(t, { PAGE: 'second' })
  t.not(second['/turns-api-1'], settled['/turns-api-1'])
  t.is(second['/turns-db-1'], settled['/turns-db-1'])
  t.is(await shoal(t, 'exec -T web wget -q -O - http://api:8000/'), 'second')
  await shoal(t, 'up -d --force-recreate --no-deps db')
  await shoal(t, 'exec -T db test -e /anonymous/kept')

  // Another project wants the same port: the message leads to the line.
  h.write('other.yaml', 'services:\n  x:\n    image: busybox\n    command: sleep 9\n    ports:\n      - 18097:80\n')
  const taken = await h.run('shoal', ['-f', 'other.yaml', '-p', 'other', 'up', '-d'])
  t.is(taken.status, 1)
  t.regex(taken.err, /other\.yaml:6:9: services\.x\.ports\[0\]: .*18097.* already/)
  t.is((await h.run('shoal', ['-f', 'other.yaml', '-p', 'other', 'down'])).status, 0)
})

onHost('verbs that wait end with what the other command does', (t) => waitingVerbs(t, h))

onHost('either command takes down what the other brought up, and nothing is left', async (t) => {
  for (const client of h.clients) {
    await h.does(t, client, 'up -d')
    await h.does(t, client, 'down api')
    const left = ['cache', 'db', 'job'].map((s) => `/turns-${s}-1`)
    t.deepEqual(Object.keys(await h.ids()).sort(), left, `${client} compose takes away who depends on a service, too`)
    await h.does(t, h.other(client), 'down -v')
    t.deepEqual(await h.ids(), {})
  }
  const { Volumes } = await h.call<{ Volumes: { Name: string }[] | null }>('GET', '/volumes')
  t.deepEqual(Volumes ?? [], [])
  const networks = await h.call<{ Name: string }[]>('GET', '/networks')
  t.deepEqual(networks.map((n) => n.Name).sort(), ['bridge', 'host', 'none'])
})

onHost('an up that stays ends when its containers do, with the status that was asked for', async (t) => {
  h.write(
    'compose.yaml',
    `services:
  a: {image: busybox, command: sh -c "echo bye; exit 3", depends_on: [b]} # else it may end before b begins
  b: {image: busybox, command: sh -c "trap 'exit 5' TERM; sleep 1000 & wait"}
`,
  )
  for (const client of h.clients) {
    const ended = await h.run(client, ['up', '--abort-on-container-exit'])
    t.is(ended.status, 3, `${client}: ${ended.err}`)
    t.regex(ended.out, /^a-1 {2}\| bye$/m)
    t.regex(ended.out, /^a-1 exited with code 3$/m)
    if (client === 'shoal') t.regex(ended.out, /^b-1 exited with code 5$/m)
  }
  // docker compose before 2.27 ends with 0 here, with dockerd too: to it `stop`, which comes before `die`, is the end, and has no status.
  t.is((await h.run('shoal', ['up', '--exit-code-from', 'b'])).status, 5)
  t.is((await h.run('shoal', ['up', '--abort-on-container-failure'])).status, 3)
  await shoal(t, 'down')
})

onHost('hooks are heard: their output is shown, and the last line of one that fails', async (t) => {
  const project = (hook: string): string => `services:
  a:
    image: busybox
    init: true
    # Its exit would kill a hook that still runs.
    command: [sh, -c, 'until test -s /tmp/pid && read pid </tmp/pid && test ! -e /proc/$$pid; do sleep 0.1; done']
    post_start: [{command: [sh, -c, '${hook}']}]
`
  h.write('compose.yaml', project('echo prepared; echo $$$$ >/tmp/pid; printf all'))
  const { status, out, err } = await h.run('shoal', ['up'])
  t.is(status, 0, err)
  t.regex(out, /^a-1 -> {2}\| prepared\na-1 -> {2}\| all$/m)
  h.write('compose.yaml', project('echo first; echo no room >&2; exit 4'))
  const failed = await h.run('shoal', ['up', '-d'])
  t.is(failed.status, 1)
  t.regex(failed.err, /exited with status 4: no room$/m)
  await shoal(t, 'down -t 0')
})

onHost('a job that ends is not the end while others wait for it', (t) => jobs(t, h))

onHost('Ctrl-C at a terminal ends containers in order, twice kills them, and reaches a command of run', (t) =>
  ctrlC(t, h),
)

onHost('up: a second Ctrl-C kills a container whose start was in progress', (t) => ctrlCDuringStart(t, h))

onHost('up: a third Ctrl-C exits without waiting for the daemon, and says so', (t) => thirdCtrlC(t, h))

onHost('up: the exit code of a container counts when its event comes after the list', (t) => lateExitEvent(t, h))

onHost('up: --exit-code-from waits for the jobs of its service, and fails if that did not run', (t) =>
  exitCodeFrom(t, h),
)

onHost('up: a container that keeps restarting is followed', (t) => restartingContainer(t, h))

onHost('the state of a project changes with its containers and images, and only then', (t) => composeState(t, h))

onHost('pre_start hooks run before their service, and their failure keeps it from starting', (t) => preStart(t, h))
