// Exercise files, and what the checks say about states that are nearly right.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { builtInFiles, findExercise } from '../../src/lab/exercises/catalog.js'
import { type Exercise, readExercise } from '../../src/lab/exercises/file.js'
import { judge } from '../../src/lab/exercises/judge.js'
import { runSetup } from '../../src/lab/exercises/prepare.js'
import { type HostState, type LabState, type SwarmState, whyNoLeader } from '../../src/lab/exercises/state.js'
import { forStudent } from '../../src/lab/exercises/texts.js'
import { withPoweredOff } from '../../src/lab/record.js'
import { readPage } from '../docs/pages.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-exercise-'))
test.after.always(() => rmSync(dir, { recursive: true }))

function read(content: string | Buffer): Exercise {
  writeFileSync(join(dir, 'own.yaml'), content)
  return readExercise(join(dir, 'own.yaml'), {}, () => {})
}
const builtIn = (name: string): Exercise => read(readFileSync(join('exercises', `${name}.yaml`)))
const withCheck = (check: string): string =>
  `title: a\ntask: b\nlab: { hosts: { m1: {}, w1: {} } }\nchecks:\n  - { goal: c, ${check} }\n`

const timeAt = (seconds: number): string => new Date(seconds * 1000).toISOString()

type Entry = readonly [kind: string, subject: string, message: string]
const SETUP: Entry = ['deploy', 'web', 'was created']
const off = (host: string): Entry => ['power', host, 'off']
const on = (host: string): Entry => ['power', host, 'on']

interface Situation {
  readonly hosts?: Readonly<Record<string, HostState['state']>>
  /** The hosts of web's tasks. Without them, there is no such service. */
  readonly tasks?: readonly string[]
  readonly service?: object
  /** A second apart. The exercise begins after the first. */
  readonly timeline?: readonly Entry[]
  readonly faults?: LabState['faults']
}

function stateOf({ hosts = { m1: 'up', w1: 'up' }, tasks, service, timeline = [], faults = [] }: Situation): LabState {
  const roleOf = (name: string): HostState['role'] => (name.startsWith('m') ? 'manager' : 'worker')
  const swarm = {
    cluster: { CreatedAt: timeAt(0), Spec: {} },
    nodes: Object.keys(hosts).map((ID) => ({
      ID,
      CreatedAt: timeAt(0),
      Spec: { Role: roleOf(ID), Availability: 'active', Labels: { site: ID === 'm3' ? 'b' : 'a' } },
      Description: { Hostname: ID, Platform: { OS: 'linux', Architecture: 'x86_64' }, Engine: { EngineVersion: '1' } },
      Status: { State: 'ready' },
      ...(roleOf(ID) === 'manager' && { ManagerStatus: { Reachability: 'reachable' } }),
    })),
    services: tasks
      ? [
          {
            ID: 'web',
            CreatedAt: timeAt(0),
            Spec: { Name: 'web' },
            ServiceStatus: { DesiredTasks: tasks.length },
            ...service,
          },
        ]
      : [],
    tasks: (tasks ?? []).map((NodeID, i) => ({
      CreatedAt: timeAt(i),
      ServiceID: 'web',
      NodeID,
      DesiredState: 'running',
      Status: { State: 'running' },
    })),
    networks: [],
    secrets: [],
    configs: [],
    timeline: timeline.flatMap(([Kind, Name, Message], i) => {
      const Time = timeAt(i)
      return Kind === 'power' ? [] : { Kind, Subject: { Name }, Message, Time, LastTime: Time }
    }),
  }
  return {
    hosts: Object.entries(hosts).map(([name, state]) => ({ name, state, role: roleOf(name) })),
    faults,
    powerChanges: timeline.flatMap(([kind, host, state], i) =>
      kind === 'power' ? { host, isOn: state === 'on', timeMs: i * 1000 } : [],
    ),
    swarm: swarm as unknown as LabState['swarm'],
    startMs: 500,
    exec: () => Promise.resolve({ status: 1, output: 'first\r\nrefused\r\n' }),
  }
}

const missing = async ({ checks }: Exercise, state: LabState, remembered: string[] = []): Promise<string[]> =>
  (await judge(checks, state, remembered)).flatMap((result) => result.missing)

test("the reference's file is read, also with a BOM, CRLF and in UTF-16", (t) => {
  const { text } = readPage('docs/reference/exercises.md').blocks[0]!
  const plain = (content: string | Buffer): unknown => JSON.parse(JSON.stringify(read(content)))
  t.like(read(text), { name: 'own', title: 'Scale a service', lab: { swarm: true } })
  for (const clean of [text, readFileSync('exercises/05-rolling-update.yaml', 'utf8')]) {
    const saved = `\ufeff${clean.replaceAll('\n', '\r\n')}`
    t.deepEqual(plain(saved), plain(clean))
    t.deepEqual(plain(Buffer.from(saved, 'utf16le')), plain(clean))
  }
})

test('each mistake is reported with its place, value and remedy', (t) => {
  const mistakes = {
    '': ':1: expected a mapping: an exercise has the keys title, task, lab, checks',
    'hosts: { m1: {} }': ':1: this is a lab file: put its keys below "lab"',
    'title: a': ':1: "task" is missing',
    'titel: a': ':1:1: titel: unknown key (did you mean title?)',
    'title: a\ntask: b\nlab: {}': ':3:1: lab: a lab needs hosts',
    'title: a\ntask: b\nlab: { hosts: { m: { count: x } } }': 'lab.hosts.m.count: invalid count "x"',
    'title: a\ntask: b\nlab: { name: c, hosts: { m1: {} } }': 'lab.name: the student names the lab with --name',
    'title: a\ntask: b\nlab: { gateway: true, hosts: { m1: {} } }\nform-swarm: false': 'gateway: this needs a swarm',
    'title: a\ntask: b\nlab: { hosts: { m1: {} } }\nchecks: []': ':4:1: checks: an exercise needs a check',
    [withCheck('hint: d')]: 'checks[0]: a check needs a condition',
    [withCheck('services: {}')]: 'checks[0].services: this is empty and checks nothing',
    [withCheck('swarm: {}')]: 'checks[0].swarm: this is empty and checks nothing',
    [withCheck('services: { web: { replica: 3 } }')]: 'web.replica: unknown key (did you mean replicas?)',
    [withCheck('services: { web: { replicas: many } }')]:
      ':5:35: checks[0].services.web.replicas: invalid number "many"',
    [withCheck('nodes: { m1: { role: boss } }')]: 'found "boss": use one of manager, worker',
    [withCheck('hosts: { m9: up }')]: 'the lab has no host "m9": use m1, w1',
    [withCheck('links: [{ between: [m1, x], partition: true }]')]: 'no host or site "x": use m1, w1',
    [withCheck('links: [{ between: [m1, w1], rate: slow }]')]: 'invalid rate "slow"',
    [withCheck('exec: { web: { missing: d } }')]: '"run" is missing',
    [withCheck('healed: false')]: '"false" checks nothing: use true, or remove the key',
    [withCheck('timeline: [{ kind: node }]')]: 'an entry needs "missing"',
    [`${withCheck('healed: true')}  - { goal: c, healed: true }`]: 'checks[1]: another check has the goal "c"',
  }
  for (const [content, expected] of Object.entries(mistakes)) {
    const { message } = t.throws(() => read(content))
    t.true(message.includes('own.yaml:') && message.includes(expected), message)
  }
  t.throws(() => findExercise('scalng'), { message: /no exercise "scalng" \(did you mean scaling\?\): give a file/ })
})

test('the twelve exercises have a solution, and name sections of the manual that exist', (t) => {
  t.is(builtInFiles().length, 12)
  for (const file of builtInFiles()) {
    const { task, solution } = readExercise(file, {}, () => {})
    t.truthy(solution, file)
    const references = /^Manual: +(.*)$/m.exec(task)![1]!.split('; ')
    for (const reference of references) {
      const { titles } = readPage(reference.split(',')[0]!)
      for (const [, title] of reference.matchAll(/"(.+?)"/g)) t.true(titles.includes(title!), `${file}: ${title}`)
    }
  }
})

test('no exercise is solved without a leader, or without its service', async (t) => {
  const hosts = { m1: 'up', m2: 'up', m3: 'up', w1: 'up' } as const
  const swarm = whyNoLeader(stateOf({ hosts: { m1: 'up', m2: 'off', m3: 'locked' } }).hosts, false)
  t.is(swarm, 'the swarm has no leader, which takes more than half of its managers: m2 is off, m3 is locked')
  for (const file of builtInFiles()) {
    const exercise = readExercise(file, {}, () => {})
    t.true((await missing(exercise, { ...stateOf({ hosts }), swarm })).includes(swarm), file)
    if (exercise.setup) t.regex((await missing(exercise, stateOf({ hosts }))).join(), /has no service/, file)
  }
})

test('a drain counts only in the right order, after the setup, and with the same service', async (t) => {
  const drain = builtIn('06-drain')
  const drained: Entry = ['node', 'w1', 'was drained']
  const activated: Entry = ['node', 'w1', 'was activated']
  const reboot = [off('w1'), on('w1')]
  const solved = { tasks: ['m1', 'm1', 'w1', 'w1'], timeline: [SETUP, drained, ...reboot, activated] }
  const after = (change: Situation): Promise<string[]> => missing(drain, stateOf({ ...solved, ...change }))
  t.deepEqual(await after({}), [])
  t.deepEqual(await after({ timeline: [drained, ...reboot] }), ['w1 was not drained yet'])
  for (const wrong of [
    [...reboot, drained, activated],
    [drained, activated, ...reboot],
    [off('w1'), drained, on('w1'), activated],
    [drained, off('m1'), on('m1'), activated],
  ]) {
    t.deepEqual(await after({ timeline: [SETUP, ...wrong] }), ['w1 was not switched off while it was drained'])
    t.deepEqual(await after({ timeline: [SETUP, ...wrong, ...solved.timeline] }), [])
  }
  t.deepEqual(await after({ tasks: ['m1', 'm1', 'm1', 'm1'] }), ['web has no task on w1'])
  t.deepEqual(await after({ tasks: [] }), ['web has 0 replicas, not 4'])
  t.deepEqual(await after({ hosts: { m1: 'up', w1: 'off' } }), ['w1 is off', 'web has no task on w1'])
  t.regex((await after({ service: { CreatedAt: timeAt(1) } })).join(), /^web was replaced by a new one/)
  t.deepEqual(await after({ service: { UpdateStatus: { State: 'paused' } } }), [
    'web has an update that failed and is paused: see "shoal service ps web"',
  ])
})

test('the lab records a change of power once', (t) => {
  const killed = withPoweredOff({ poweredOff: [] }, ['w1'], 1)
  t.deepEqual(withPoweredOff(withPoweredOff(killed, ['w1'], 2), [], 3).powerChanges, [
    { host: 'w1', isOn: false, timeMs: 1 },
    { host: 'w1', isOn: true, timeMs: 3 },
  ])
})

const MANAGERS = { m1: 'up', m2: 'up', m3: 'up' } as const

test('the loss of the leader counts only if web was scaled while that host was off', async (t) => {
  const elected: Entry = ['election', 'm2', 'became the leader, after m1']
  const scaled: Entry = ['service', 'web', 'was scaled from 1 to 3']
  const after = (...entries: Entry[]): Promise<string[]> =>
    missing(
      builtIn('07-leader-loss'),
      stateOf({ hosts: MANAGERS, tasks: ['m1', 'm2', 'm3'], timeline: [SETUP, ...entries] }),
    )
  const tooLate = ['web was not scaled while the old leader was off']
  t.deepEqual(await after(off('m1'), elected, scaled, on('m1')), [])
  t.deepEqual(await after(off('m3'), off('m1'), on('m3'), elected, scaled, on('m1')), [])
  t.deepEqual(await after(off('m1'), elected, on('m1'), scaled, off('m3'), on('m3')), tooLate)
  t.deepEqual(await after(off('m1'), elected, on('m1'), off('m3'), scaled, on('m3')), tooLate)
})

test('the failure of a host is no killed container', async (t) => {
  const after = (message: string): Promise<string[]> =>
    missing(
      builtIn('02-scaling'),
      stateOf({ tasks: ['m1', 'm1', 'w1', 'w1'], timeline: [SETUP, ['task', 'web', message]] }),
    )
  for (const message of ['a task failed: non-zero exit (137)', 'a task exited with status 0'])
    t.deepEqual(await after(message), [])
  for (const message of [
    'a task was lost with its node',
    'a task failed: non-zero exit (255): its host or daemon went down',
  ])
    t.deepEqual(await after(message), ['no container of web was killed yet'])
})

test('the constraints have to exclude the slow site, and a pending task is reported', async (t) => {
  const { checks, ...exercise } = builtIn('10-slow-link')
  const stateWith = (Constraints: string[], more = {}): LabState => {
    const Spec = { Name: 'web', TaskTemplate: { Placement: { Constraints } } }
    return stateOf({ hosts: MANAGERS, tasks: ['m1', 'm1', 'm2'], service: { Spec, ...more } })
  }
  const found = (state: LabState): Promise<string[]> => missing({ ...exercise, checks: checks.slice(-1) }, state)
  for (const right of ['node.labels.site==a', 'node.labels.site != B', 'node.hostname!=m3', 'node.id!=m3'])
    t.deepEqual(await found(stateWith(['node.role==manager', right])), [], right)
  for (const wrong of ['node.platform.os==linux', 'node.platform.arch==amd64', 'engine.labels.site!=b'])
    t.deepEqual(await found(stateWith([wrong])), ['the constraints of web still allow m3'], wrong)
  const state = stateWith(['site==a'], { UpdateStatus: { State: 'updating' } })
  Object.assign((state.swarm as SwarmState).tasks[0]!, { Status: { State: 'pending' } })
  t.deepEqual(await found(state), ['web is still being updated, and has a pending task: see "shoal service ps web"'])
})

test('a manager that misses heartbeats on the slow link still counts, but not one that is off', async (t) => {
  const { checks, ...exercise } = builtIn('10-slow-link')
  const found = async (state: LabState): Promise<string[]> =>
    (await missing({ ...exercise, checks: checks.slice(0, 1) }, state)).filter((line) => !line.includes('rate'))
  const state = stateOf({ hosts: MANAGERS })
  Object.assign((state.swarm as SwarmState).nodes[2]!, { ManagerStatus: { Reachability: 'unreachable' } })
  t.deepEqual(await found(state), [])
  t.deepEqual(await missing(read(withCheck('nodes: { m3: { role: manager } }')), state), [
    'the manager m3 is unreachable',
  ])
  t.regex((await found(stateOf({ hosts: { ...MANAGERS, m3: 'off' } }))).join(), /^m3 is off/)
})

test('the password may be nowhere in the specification, and the check does not print it', async (t) => {
  const password = 'k7-Tq2-x9'
  const places = {
    'Spec.TaskTemplate.ContainerSpec.Env': { TaskTemplate: { ContainerSpec: { Env: [`DB_PASSWORD=${password}`] } } },
    'Spec.Labels.pw': { Labels: { pw: password } },
    'Spec.Labels': { Labels: { [password]: '' } },
  }
  for (const [path, spec] of Object.entries(places)) {
    const lines = await missing(
      builtIn('04-secrets'),
      stateOf({ tasks: ['m1'], service: { Spec: { Name: 'db', ...spec } } }),
    )
    t.deepEqual(lines.slice(-2), ['a task of db does not find the password in that file', `db still has it in ${path}`])
    t.false(lines.join().includes(password))
  }
})

test('the old node of a host that has left is not taken for one that joins', async (t) => {
  const exercise = read(withCheck('nodes: { m2: { role: manager } }'))
  const state = stateOf({ hosts: MANAGERS })
  const swarm = state.swarm as SwarmState
  const { ManagerStatus: _, ...old } = swarm.nodes[1]!
  const hosts = state.hosts.map((host) => (host.name === 'm2' ? { ...host, role: '' as const } : host))
  t.deepEqual(await missing(exercise, { ...state, hosts, swarm: { ...swarm, nodes: [old] } }), [
    'm2 has left the swarm, which still lists its old node',
  ])
  const nodes = [old, { ...swarm.nodes[1]!, CreatedAt: timeAt(1) }]
  t.deepEqual(await missing(exercise, { ...state, swarm: { ...swarm, nodes } }), [])
})

test('a failed setup is reported with the line that has the cause', async (t) => {
  const exercise = read(`${withCheck('healed: true')}setup: shoal service craete`)
  await t.throwsAsync(runSetup(exercise, { name: 'exsetup', dir }), {
    message: /setup: ended with status 1\n {2}shoal: unknown command: shoal service craete\n/,
  })
})

test('a partition counts in both directions, and stays counted once it was seen', async (t) => {
  const exercise = builtIn('09-partition')
  const cut = (from: string, to: string): LabState['faults'][number] => ({ from, to, isPartitioned: true })
  const oneWay = [cut('m3', 'm1'), cut('m3', 'm2')]
  const done: Situation = {
    hosts: { m1: 'up', m2: 'up', m3: 'up' },
    tasks: ['m1', 'm1', 'm2', 'm2'],
    timeline: [
      ['election', 'm1', ''],
      ['problem', 'm3', ''],
      ['service', 'web', 'was scaled from 3 to 4'],
    ],
  }
  const unhealed = 'the network still has a fault between m3 and m1'
  const during = (faults: LabState['faults']): Promise<string[]> => missing(exercise, stateOf({ ...done, faults }))
  t.deepEqual(await during(oneWay), ['packets still pass from m1 to m3', unhealed])
  t.deepEqual(await during([...oneWay, cut('m1', 'm3'), cut('m2', 'm3')]), [unhealed])
  t.deepEqual(await during([]), ['packets still pass from m1 to m3'])
  const goals = exercise.checks.map((check) => check.goal)
  t.deepEqual(await missing(exercise, stateOf(done), goals), [])
  t.deepEqual(await missing(exercise, stateOf({ ...done, tasks: ['m1'] }), goals), ['web has 1 replica, not 4 or more'])
})

test('the other conditions say what they have found', async (t) => {
  const Spec = { Name: 'web', Labels: { 'a.b': 'c' }, TaskTemplate: { ContainerSpec: { Image: 'web:2@sha256:1' } } }
  const faults = [{ from: 'm1', to: 'w1', bitsPerSecond: 2e6 }]
  const state = stateOf({ tasks: ['m1', 'w1'], service: { Spec }, faults })
  const expected = {
    "services: { web: { image: 'web:2', inspect: { Spec.Labels.a.b: c } } }": '',
    'services: { web: { image: web } }': 'web has the image web:2, not web',
    'services: { web: { inspect: { Spec.Mode: x } } }': 'Spec.Mode of web is not set, not x',
    'services: { web: { not-on: [w1] } }': 'web has a task on w1',
    'services: { web: { constraints-exclude: [w1] } }': 'web has no placement constraint',
    'services: { web: { original-tasks: true } }':
      'tasks of web were replaced: start the exercise again, and keep them running',
    'nodes: { w1: { role: manager } }': 'w1 is a worker, not a manager',
    'nodes: { w1: { state: down } }': 'the swarm lists w1 as ready, not down',
    'swarm: { nodes: 3 }': 'the swarm has 2 nodes, not 3: m1 (ready), w1 (ready)',
    'hosts: { m1: locked }': 'm1 is up, not locked',
    'links: [{ between: [m1, w1], rate: 1mbit }]': 'the rate from m1 to w1 is 2mbit, more than 1mbit',
    'links: [{ between: [m1, w1], rate: 2mbit }]': 'the rate from w1 to m1 is not limited',
    'exec: { web: test $A }': 'in a task of web, this fails: test $A (refused)',
  }
  for (const [check, text] of Object.entries(expected))
    t.is((await missing(read(withCheck(check)), state)).join(), text)
})

test('the lab commands of a text name the lab, unless that is the default', (t) => {
  const text = 'shoal lab change-address a; shoal lab exec --name b m1 shoal ps'
  t.is(forStudent(text, 'lab'), text)
  t.is(forStudent(text, 'b'), 'shoal lab change-address --name b a; shoal lab exec --name b m1 shoal ps')
})
