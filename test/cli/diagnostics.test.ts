// What status says of tasks that exit, and how lists and messages read on a terminal.
import { Readable } from 'node:stream'
import test from 'ava'
import { type Api, ApiError, withOwnCommands } from '../../src/cli/api.js'
import { orServiceTask } from '../../src/cli/container/service-task.js'
import { fitTable } from '../../src/cli/format/fit.js'
import { NOTE } from '../../src/cli/format/table.js'
import { findNodes } from '../../src/cli/node/reference.js'
import { findProblems, needHistory, type ServiceState, type TaskState } from '../../src/cli/system/problems.js'
import { statusText } from '../../src/cli/system/status.js'
import { lastLogLines } from '../../src/cli/task-log.js'
import { currentTasks, type TaskJson } from '../../src/cli/task-rows.js'

const at = (seconds: number): string => new Date(1e12 + seconds * 1000).toISOString()
const web = (running: number): ServiceState => ({
  ID: 's',
  Spec: { Name: 'web', Mode: {} },
  ServiceStatus: { RunningTasks: running, DesiredTasks: 1 },
  UpdateStatus: { State: 'completed', Message: 'update completed' },
})
/** A task that was created at `seconds`. One that failed did so ten seconds later. */
const task = (seconds: number, State: string, more: Partial<TaskState> = {}): TaskState => ({
  ...{ ID: `t${seconds}`, ServiceID: 's', Slot: 1, CreatedAt: at(seconds), Spec: {} },
  DesiredState: State === 'failed' ? 'shutdown' : 'running',
  Status: {
    State,
    Timestamp: at(seconds + (State === 'failed' ? 10 : 0)),
    ...(State === 'failed' && { Err: 'task: non-zero exit (3)', ContainerStatus: { ContainerID: 'c' } }),
  },
  ...more,
})
const crashes = [0, 10, 20].map((seconds) => task(seconds, 'failed'))
const wrong = (running: number, tasks: TaskState[], ended: TaskState[], seconds: number) =>
  findProblems([], [], [web(running)], tasks, ended, Date.parse(at(seconds)))
const messages = (...args: Parameters<typeof wrong>): string[] => wrong(...args).map((w) => w.message)

test('a crash loop is reported while its newest task runs, until that has outlived those before it', (t) => {
  const loop = 'crash loop: exited 3 times in the last 25 seconds, last: task: non-zero exit (3)'
  const runs = [task(30, 'running')]
  t.like(wrong(1, runs, crashes, 35)[0], { message: loop, taskId: 't20' })
  t.deepEqual(messages(0, [task(30, 'ready')], crashes, 35), [`0 of 1 tasks run: ${loop}`])
  t.deepEqual(messages(1, runs, [...crashes, task(30, 'failed')], 35), [loop], 'it ended between the two requests')
  t.deepEqual(messages(1, runs, crashes, 61), [], 'recovered')
  t.deepEqual(messages(1, runs, crashes.slice(1), 35), [], 'two exits are no loop')
  t.deepEqual(messages(1, [task(30, 'running', { Spec: { RestartPolicy: {} } })], crashes, 35), [], 'updated')
  t.is(needHistory([web(1)], runs, Date.parse(at(35))).length, 1)
  t.is(needHistory([web(1)], runs, Date.parse(at(3600))).length, 0)
})

test('a task that is not restarted is not promised, and STATE is that of the service', (t) => {
  const Wrong = wrong(0, [], [task(0, 'failed', { Spec: { RestartPolicy: { Condition: 'none' } } })], 20)
  const log = ['bad config']
  const text = statusText({ Nodes: [], Services: [web(0)], Tasks: [], Wrong: [{ ...Wrong[0]!, log }], summary: '' })
  t.regex(text, /\nweb +0\/1 +down\n/)
  t.regex(text, /a task failed: task: non-zero exit \(3\); it is not restarted: .* is "none"\n {4}\| bad config\n$/)
})

test("a task's last log lines are bounded text, with or without a terminal, and may be missing", async (t) => {
  const from = (bytes: Buffer) => lastLogLines({ stream: async () => Readable.from([bytes]) }, 't')
  const frame = (text: string): Buffer =>
    Buffer.concat([Buffer.from([2, 0, 0, 0, 0, 0, 0, text.length]), Buffer.from(text)])
  t.deepEqual(await from(Buffer.concat([frame('a\n'), frame('\x1b]0;title\x07\n')])), ['a', '\\x1b]0;title\\x07'])
  t.deepEqual(await from(Buffer.from(`1\r\n2\r\n3\r\n4\r\n5\r\n${'x'.repeat(999)}`)), [
    ...'2345',
    `${'x'.repeat(199)}…`,
  ])
  t.deepEqual(await lastLogLines({ stream: () => Promise.reject(new Error('gone')) }, 't'), [])
})

test('a table that is too wide loses optional columns, and shows notes in full below their rows', (t) => {
  const columns = { ID: 'ID', Name: 'NAME', Image: 'IMAGE', Error: 'ERROR', Ports: 'PORTS' }
  const format = { columns, shown: Object.keys(columns) }
  const narrowing = { optional: ['ID', 'Image'], shortenable: ['Image'], noted: 'Error' }
  const row = {
    ID: '0123456789ab',
    Name: 'shop_db.1',
    Image: 'registry.example:5000/postgres:17',
    Error: '',
    Ports: '',
  }
  t.is(fitTable([row], format, narrowing, 200), null)
  t.is(
    fitTable([{ ...row, [NOTE]: 'task: non-zero exit (137): killed by its limit' }], format, narrowing, 36),
    'NAME       IMAGE\nshop_db.1  registry.example:5000/po…\n      task: non-zero exit (137):\n      killed by its limit\n',
  )
})

test('the current tasks of a slot are the newest and the failure before it', (t) => {
  const all = [...crashes, task(30, 'running')] as unknown as TaskJson[]
  t.deepEqual(
    currentTasks(all).map((x) => x.ID),
    ['t30', 't20'],
  )
})

const engine = (answers: Record<string, unknown>): Api =>
  ({
    get: async (path: string) => {
      if (answers[path] instanceof Error) throw answers[path]
      return answers[path]
    },
  }) as unknown as Api

test("a service's name stands for its only running task", async (t) => {
  const missing = new ApiError('No such container', 404)
  const use = (name: string): Promise<string> => (name.includes('.') ? Promise.resolve(name) : Promise.reject(missing))
  const api = (...slots: number[]): Api =>
    engine({
      '/tasks': slots.map((Slot) => task(0, 'running', { Slot })),
      '/services': [web(1)],
      '/nodes': [],
    })
  t.is(await orServiceTask(api(2), 'web', use), 'web.2')
  await t.throwsAsync(orServiceTask(api(10, 2), 'web', use), { message: /name one of them: web\.2, web\.10$/ })
  await t.throwsAsync(orServiceTask(api(), 'web', use), { message: /has no running task/ })
  await t.throwsAsync(orServiceTask(api(1), 's', use), { is: missing })
})

test('a host name that several nodes have means those that are down for a removal, and else the other', async (t) => {
  const api = (...states: string[]): Api =>
    engine({
      '/nodes/m1': new ApiError('node m1 is ambiguous', 400),
      '/nodes': states.map((State, i) => ({ ID: `n${i}`, Description: { Hostname: 'm1' }, Status: { State } })),
    })
  const ids = async (wanted: 'up' | 'down', ...states: string[]): Promise<string[]> =>
    (await findNodes(api(...states), 'm1', wanted)).map((n) => n.ID)
  t.deepEqual(await ids('down', 'down', 'ready', 'down'), ['n0', 'n2'])
  t.deepEqual(await ids('up', 'down', 'ready'), ['n1'])
  await t.throwsAsync(ids('down', 'ready', 'ready'), { message: /use an ID: n0 \(ready\), n1 \(ready\)$/ })
})

test("the daemon's advice names shoal's commands, and other mentions of docker stay", (t) => {
  t.is(withOwnCommands('see `docker node ls`, or "docker swarm init"'), 'see `shoal node ls`, or "shoal swarm init"')
  const other = 'exec: "docker": not found; /usr/bin/docker swarm init; docker.io/library/x'
  t.is(withOwnCommands(other), other)
})
