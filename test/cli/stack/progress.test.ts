// What a deploy prints while it waits, and when it has failed.
import { Readable } from 'node:stream'
import test from 'ava'
import type { Api } from '../../../src/cli/api.js'
import { frame, type Progress } from '../../../src/cli/compose/progress.js'
import type { DeployedStack } from '../../../src/cli/deploy/deployed-stack.js'
import { withHeartbeat } from '../../../src/cli/deploy/heartbeat.js'
import { unfinishedVolumesText } from '../../../src/cli/deploy/new-volumes.js'
import { Poller } from '../../../src/cli/polling.js'
import { StepLogs, withNote } from '../../../src/cli/stack/step-logs.js'
import { followDeployment, waitForStack } from '../../../src/cli/stack/wait.js'
import { toleratedError } from '../../../src/common/rules/service-condition.js'
import type { ServiceSpec } from '../../../src/compose/stack/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const PORT = 'waiting for a task to accept connections on port 80'
const EXIT = 'task: non-zero exit (1)'

/** A deployment of s_web, whose state each test sets. */
class Deploy {
  readonly clock = new FakeClock()
  readonly lines: string[] = []
  readonly deployment = { ID: 'd', CreatedAt: '2030-01-02T00:00:00Z', State: 'running', Error: '', RollbackError: '' }
  readonly condition = { State: 'progressing', Reason: 'updating', Message: '', LastError: '', Running: 0, Desired: 1 }
  readonly step = {
    Name: 's_web',
    Action: 'update',
    State: 'applied',
    DependsOn: [],
    Message: '',
    Condition: this.condition,
  }
  readonly logs: Record<string, string> = { old: 'GET /', new: '' }
  tasks = [
    { ID: 'old', CreatedAt: '2030-01-01T00:00:00Z', Status: { State: 'failed', ContainerStatus: {} } },
    { ID: 'new', CreatedAt: '2030-01-02T00:00:01Z', Status: { State: 'running', ContainerStatus: {} } },
  ]
  readonly result: Promise<string>

  constructor() {
    const api = {
      get: async (path: string) =>
        structuredClone(path === '/tasks' ? this.tasks : { ...this.deployment, Services: [this.step] }),
      stream: async (_: string, path: string) => Readable.from([Buffer.from(this.logs[path.split('/')[2]!]!)]),
    } as unknown as Api
    const progress = { report: (_: string, text: string) => void this.lines.push(text), warn() {} }
    const options = { stack: 's', id: 'd', logs: new StepLogs(api, this.clock) }
    this.result = followDeployment(new Poller(api, () => {}, this.clock), options, progress).then(
      () => 'ok',
      (error: Error) => error.message,
    )
  }

  /** Advances the clock in steps, since streams need iterations of the event loop between them. */
  async run(seconds: number): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      await this.clock.advance(1000)
      await new Promise(setImmediate)
    }
  }
}

test('progress repeats no line, quotes new lines of the task, and is silent for a minute at most', async (t) => {
  const deploy = new Deploy()
  for (const Message of ['1 task is waiting to be restarted', PORT, '1 task is waiting to be restarted', PORT]) {
    deploy.condition.Message = Message
    await deploy.run(5)
  }
  deploy.logs.new = 'start\nmigration 1 of 2\n'
  await deploy.run(140)
  t.deepEqual(
    deploy.lines.map((line) => line.replace(/(\dm)?\d+s\b/, (_, minutes = '') => `${minutes}…`)),
    [
      'Updating',
      '0/1 running the new spec',
      '0/1 running the new spec: 1 task is waiting to be restarted',
      `0/1 running the new spec: ${PORT}`,
      `Still ${PORT}, after …; its last line: migration 1 of 2`,
      `Still ${PORT}, after 1m…`,
      `Still ${PORT}, after 2m…`,
    ],
  )
})

test('a failed deploy prints the lines of its task, although the rollback has removed it', async (t) => {
  const deploy = new Deploy()
  deploy.logs.new = 'start\npassword authentication failed\u001b[2J\n'
  deploy.step.State = 'failed'
  await deploy.run(3)
  deploy.tasks = []
  Object.assign(deploy.deployment, { State: 'rolled_back', Error: `service s_web: ${EXIT}` })
  await deploy.run(2)
  const message = await deploy.result
  t.regex(message, /exit \(1\)\nThe log of s_web:\n {4}\| start\n {4}\| password authentication failed/)
  t.false(message.includes('\u001b'))
})

test('stack wait prints the lines of the failed task too', async (t) => {
  const responses: Record<string, unknown> = {
    '/info': { Swarm: { ControlAvailable: true } },
    '/shoal/stacks/s/deployments/current': {
      ID: 'd',
      State: 'failed',
      Error: `service s_web: ${EXIT}`,
      CreatedAt: '2030-01-02T00:00:00Z',
    },
    '/tasks': [{ ID: 'new', CreatedAt: '2030-01-02T00:00:01Z', Status: { State: 'failed', ContainerStatus: {} } }],
  }
  const api = {
    get: async (path: string) => responses[path],
    stream: async () => Readable.from([Buffer.from('no such table\n')]),
  } as unknown as Api
  await t.throwsAsync(waitForStack(api, { stack: 's' }, { report() {}, warn() {} } as unknown as Progress), {
    message: `service s_web: ${EXIT}\nThe log of s_web:\n    | no such table\nFor the whole log: shoal service logs s_web`,
  })
})

test('a failed rehearsal prints the first error, which only the timeline still has, and the later one', async (t) => {
  const error = `service copy_web: ${EXIT}`
  const line = (second: number, Text: string) => [{ Time: `2030-01-02T00:00:0${second}Z`, Text }]
  const EarlierLogs = [
    { TaskID: 'before', Log: [{ Time: '2030-01-01T23:59:00Z', Text: 'Error: of another deploy' }] },
    { TaskID: 'first', Log: line(1, '\u001b[31mError\u001b[39m: duplicate entry') },
  ]
  const responses: Record<string, unknown> = {
    '/info': { Swarm: { ControlAvailable: true } },
    '/shoal/stacks/s/deployments/current': {
      ...{ ID: 'd', State: 'failed', Error: error, CreatedAt: '2030-01-02T00:00:00.5Z' },
      Rehearsal: { CopyError: error },
    },
    '/tasks': [{ ID: 'last', CreatedAt: '2030-01-02T00:00:05Z', Status: { State: 'failed', ContainerStatus: {} } }],
    '/shoal/timeline': { Entries: [{ EarlierLogs, TaskID: 'second', Log: line(3, 'Error: unknown column') }] },
  }
  const api = {
    get: async (path: string) => responses[path],
    stream: async () => Readable.from([Buffer.from('Error: unknown column\n')]),
  } as unknown as Api
  const { message } = await t.throwsAsync(
    waitForStack(api, { stack: 's' }, { report() {}, warn() {} } as unknown as Progress),
  )
  t.deepEqual(withNote(message, '\nA note').split('\n').slice(-6), [
    'The log of copy_web at its first exit:',
    '    | Error: duplicate entry',
    'The log of copy_web at a later exit:',
    '    | Error: unknown column',
    'A note',
    'For the whole log: shoal timeline --logs --stack s --since 2030-01-02T00:00:00Z',
  ])
})

test('an exit that has not counted is not shown as the first error', async (t) => {
  const task = (ID: string, second: number) => ({
    ID,
    CreatedAt: `2030-01-02T00:00:0${second}Z`,
    Status: { State: 'failed', ContainerStatus: {} },
  })
  const tasks = [task('early', 1)]
  const api = {
    get: async (path: string) => (path === '/tasks' ? [...tasks] : { Entries: [] }),
    stream: async (_: string, path: string) =>
      Readable.from([Buffer.from(path.includes('early') ? 'Error: ECONNREFUSED\n' : 'Error: no such table\n')]),
  } as unknown as Api
  const deployment = (State: string, LastError: string) =>
    ({
      State: 'running',
      Error: '',
      CreatedAt: '2030-01-02T00:00:00Z',
      Services: [{ Name: 's_web', State, Condition: { LastError } }],
    }) as never
  const logs = new StepLogs(api, new FakeClock())
  await logs.update(deployment('applied', toleratedError(EXIT, 's_db')))
  tasks.push(task('counted', 2))
  await logs.update(deployment('failed', EXIT))
  t.regex(
    logs.failureText('s', deployment('failed', EXIT)),
    /^\nThe log of s_web:\n +\| Error: no such table\nFor the whole log/,
  )
})

test('a long step after the deployment prints a line each minute', async (t) => {
  const clock = new FakeClock()
  const lines: string[] = []
  const done = withHeartbeat(
    clock,
    (line) => lines.push(line),
    async (print) => {
      await clock.sleep(50_000)
      print('Copying image')
      await clock.sleep(130_000)
    },
  )
  await clock.advance(600_000)
  await done
  t.deepEqual(lines, ['Copying image', '  still in progress after 1m0s', '  still in progress after 2m0s'])
})

test('a rollback names only the new volumes that a removed service has written to', (t) => {
  const spec = (Name: string, ...mounts: object[]) =>
    ({
      Name,
      TaskTemplate: { ContainerSpec: { Mounts: mounts.map((m) => ({ Type: 'volume', ...m })) } },
    }) as unknown as ServiceSpec
  const stack = (volumes: string[], services: ServiceSpec[] = []) =>
    ({
      homes: new Map(volumes.map((name) => [name, null])),
      services: services.map((Spec) => ({ Spec })),
    }) as unknown as DeployedStack
  const left = spec('s_left', { Source: 'used' })
  const specs = [
    spec('s_db', { Source: 'new' }, { Source: 'earlier' }, { Source: 'read', ReadOnly: true }),
    spec('s_skipped', { Source: 'absent' }),
    left,
  ]
  const text = unfinishedVolumesText(
    specs.map((s) => ({ do: 'create', spec: s })),
    { before: stack(['earlier']), after: stack(['earlier', 'new', 'read', 'used'], [left]) },
  )
  t.regex(text, /^\nThe rollback has stopped s_db, .* in new\. .* discards that data: shoal volume rm --cluster new$/)
})

test('with --detach, each service that was written ends in a final state', async (t) => {
  const actions = ['create', 'update', 'replace', 'keep']
  const Services = actions.map((Action) => ({ Name: Action, Action, State: 'applied', DependsOn: [], Message: '' }))
  const api = { get: async () => ({ ID: 'd', State: 'running', Services }) } as unknown as Api
  const lines: string[] = []
  const progress = { report: (_: string, state: string) => void lines.push(state), warn() {} }
  await followDeployment(new Poller(api, () => {}, new FakeClock()), { stack: 's', id: 'd', detach: true }, progress)
  t.deepEqual(lines, ['Creating', 'Created', 'Updating', 'Updated', 'Replacing', 'Replaced'])
  const rows = lines.map((state) => ({ resource: 'Service s_web', state, since: 0, end: 0 }))
  t.regex(frame(rows, { columns: 80, rows: 24, hasColour: false }, 0)[0]!, /^\[\+\] 3\/6 /)
})
