// How lists and messages read on a terminal.
import { Readable } from 'node:stream'
import test from 'ava'
import { type Api, ApiError, withOwnCommands } from '../../src/cli/api.js'
import { orServiceTask } from '../../src/cli/container/service-task.js'
import { fitTable } from '../../src/cli/format/fit.js'
import { NOTE } from '../../src/cli/format/table.js'
import { findNodes } from '../../src/cli/node-reference.js'
import { taskLogExcerpt } from '../../src/cli/task-log.js'
import { currentTasks } from '../../src/cli/task-rows.js'
import type { TaskJson } from '../../src/common/api/task.js'

const at = (seconds: number): string => new Date(1e12 + seconds * 1000).toISOString()
const web = { ID: 's', Spec: { Name: 'web', Mode: {} } }
/** A task that was created at `seconds`. One that failed did so ten seconds later. */
const task = (seconds: number, State: string, more: object = {}): object => ({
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

test("a task's last log lines are bounded text, with or without a terminal, and may be missing", async (t) => {
  const from = (bytes: Buffer) => taskLogExcerpt({ stream: async () => Readable.from([bytes]) }, 't')
  const frame = (text: string): Buffer =>
    Buffer.concat([Buffer.from([2, 0, 0, 0, 0, 0, 0, text.length]), Buffer.from(text)])
  t.deepEqual(await from(Buffer.concat([frame('a\n'), frame('\x1b]0;title\x07\n')])), ['a', '\\x1b]0;title\\x07'])
  t.deepEqual(await from(Buffer.from(`1\r\n2\r\n3\r\n4\r\n5\r\n${'x'.repeat(999)}`)), [
    ...'2345',
    `${'x'.repeat(499)}…`,
  ])
  t.deepEqual(await taskLogExcerpt({ stream: () => Promise.reject(new Error('gone')) }, 't'), [])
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
      '/services': [web],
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
