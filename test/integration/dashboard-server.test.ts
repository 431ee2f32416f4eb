// `shoal dashboard` on a lab of three managers, without a browser.
import test from 'ava'
import type { LogLine, TaskView } from '../../src/dashboard/protocol.js'
import { type DashboardClient, type PageState, runDashboard, type Socket } from '../dashboard/client.js'
import { SshLab } from './ssh-lab.js'
import { call, docker, type Lab, type LabHost, lab, ok, until, webImage } from './support.js'

const WAIT_S = 120
let l: Lab
let m1: LabHost
let m2: LabHost
let m3: LabHost
let image: string

test.before(async (t) => {
  t.timeout(300_000)
  l = await lab('idashsrv', '10.93.130', 3, 0)
  ;[m1, m2, m3] = l.plan.hosts as [LabHost, LabHost, LabHost]
  image = await webImage(l, m1)
})
test.after.always(async () => {
  await l?.down()
})

const on = (host: LabHost): string[] => ['-H', `unix://${host.socket}`, 'dashboard']
/** A start during an election is refused. */
const started: typeof runDashboard = (...args) => until('the dashboard starts', WAIT_S, () => runDashboard(...args))
const sees = <T>(what: string, find: () => T | null | undefined | false): Promise<T> =>
  until(what, WAIT_S, async () => find())

/** Waits until exactly that many tasks should run, and all of them do and meet the condition. */
const running = (page: PageState, count: number, meets = (_: TaskView): boolean => true): Promise<TaskView[]> =>
  sees(`${count} tasks run`, () => {
    const wanted = page.tasks.filter((task) => ['ready', 'running'].includes(task.desiredState))
    const isDone = wanted.every((task) => task.state === 'running' && task.isUpToDate && meets(task))
    return wanted.length === count && isDone && wanted
  })

async function type(terminal: Socket, input: string, output: RegExp): Promise<void> {
  terminal.ws.send(Buffer.from(input))
  await sees(`the terminal shows ${output}`, () => output.test(terminal.messages.join('')))
}

test.serial('a host outside a swarm and a worker are told that a manager is needed', async (t) => {
  t.timeout(300_000)
  await t.throwsAsync(runDashboard(t, on(m1)), {
    message: /^status 1: the dashboard needs a manager.*shoal swarm init/,
  })
  await ok(m1, 'swarm', 'init', '--advertise-addr', m1.address)
  for (const [host, role] of [
    [m2, 'manager'],
    [m3, 'worker'],
  ] as const) {
    const token = await ok(m1, 'swarm', 'join-token', '-q', role)
    await ok(host, 'swarm', 'join', '--advertise-addr', host.address, '--token', token, `${m1.address}:2377`)
  }
  await t.throwsAsync(runDashboard(t, on(m3)), { message: /^status 1: the dashboard needs a manager.*Worker nodes/ })
  await until('m3 is promoted', WAIT_S, () => ok(m1, 'node', 'promote', 'm3'))
  await until('m3 is a manager', WAIT_S, async () => {
    const statuses = await ok(m3, 'node', 'ls', '--format', '{{.Status}} {{.ManagerStatus}}')
    return statuses.match(/Ready (Leader|Reachable)/g)?.length === 3
  })
})

test.serial('over ssh://, the page follows a service, reads its log and has a terminal on another node', async (t) => {
  t.timeout(400_000)
  const laptop = new SshLab(l)
  laptop.configure('StrictHostKeyChecking accept-new')
  await laptop.startSshd(m2)
  const ssh = ['-H', `ssh://root@${m2.address}`, 'dashboard']
  const { client, running: command, done } = await started(t, ssh, laptop.env)
  const page = await client.follow()
  t.is((await docker(m1, ['secret', 'create', 'key', '-'], { input: 'hunter2' })).status, 0)
  await ok(
    m1,
    ...['service', 'create', '-d', '--name', 'web', '--label', 'com.docker.stack.namespace=s', '--secret', 'key'],
    ...['--env', 'KEY=hunter2', '--log-driver', 'json-file', '--log-opt', 'env=KEY', '--stop-signal', 'KILL'],
    ...['--update-monitor', '1ms', '--rollback-monitor', '1ms', '--update-parallelism', '0'],
    ...['--constraint', 'node.hostname!=m2', image, 'sh', '-c', 'echo "<b> out"; echo err >&2; exec sleep 900'],
  )
  const [task] = (await running(page, 1)) as [TaskView]
  t.like(page.services, [{ name: 'web', stack: 's', image, replicas: 1, secrets: ['key'] }])
  t.is(page.latest('lab'), undefined)

  const log = await client.open(`/api/logs?service=${task.serviceId}`)
  const lines = (): string[] =>
    log.messages
      .flatMap((message) => (JSON.parse(message) as { lines: LogLine[] }).lines)
      .map((line) => `${line.taskId} ${line.stream} ${line.text}`)
  await sees('both lines', () => ['stdout <b> out', 'stderr err'].every((end) => lines().includes(`${task.id} ${end}`)))

  const reads = [`services/${task.serviceId}/explain`, 'domains', 'volumes', 'backups/runs', 'stacks/s/revisions']
  for (const path of [...reads, `usage?service=${task.serviceId}`]) {
    const { status, body } = await client.request(`/api/engine/shoal/${path}`)
    t.is(status, 200, `${path}: ${body}`)
    t.notRegex(body, /hunter2/)
  }
  t.notRegex([...page.socket.messages, ...log.messages].join(), /hunter2/)

  const first = await client.open(`/api/terminal?task=${task.id}`)
  first.ws.send(JSON.stringify({ columns: 111, rows: 33 }))
  await type(first, 'stty size\n', /33 111/)
  t.notRegex(first.messages.join(''), /pid \d/)
  first.ws.send(Buffer.from('exit 7\n'))
  t.is(await first.closed, 'the shell exited with status 7')

  // Neither a closed terminal nor the end of the command leaves a shell behind.
  const shells = async (): Promise<number> =>
    (await call<{ Processes: string[][] }>(m2.socket, 'GET', '/containers/web.1/top')).Processes.filter((columns) =>
      columns.at(-1)?.endsWith('/bin/sh'),
    ).length
  const terminals = [
    await client.open(`/api/terminal?task=${task.id}`),
    await client.open(`/api/terminal?task=${task.id}`),
  ]
  for (const terminal of terminals) await type(terminal, 'echo $((6 * 7))-\n', /42-/)
  t.is(await shells(), 2)
  terminals[0]!.ws.close()
  await until('one shell has ended', WAIT_S, async () => (await shells()) === 1)
  command.kill('SIGTERM')
  t.is((await done).status, 0)
  await until('no shell is left', WAIT_S, async () => (await shells()) === 0)
})

test.serial('actions scale, update, roll back, restart, drain and rebalance', async (t) => {
  t.timeout(400_000)
  const { client } = await started(t, on(m2))
  const page = await client.follow()
  const [{ serviceId }] = (await running(page, 1)) as [TaskView]
  const replaces = async (action: Parameters<DashboardClient['act']>[0]): Promise<TaskView[]> => {
    const before = new Set(page.tasks.map((task) => task.id))
    await client.act(action)
    const tasks = await running(page, 2, (task) => !before.has(task.id))
    await sees(
      'the update has ended',
      () => !/^(updating|rollback_started)$/.test(page.services[0]?.update?.state ?? ''),
    )
    return tasks
  }
  t.deepEqual(await client.act({ type: 'scale', serviceId, replicas: 2 }), { message: 'Scaled web to 2.', details: [] })
  const [old] = (await running(page, 2)) as [TaskView]

  const next = image.replace(/1$/, '2')
  await ok(m1, 'tag', image, next)
  await ok(m1, 'push', next)
  t.like(await replaces({ type: 'update-image', serviceId, image: next }), [{ image: next }, { image: next }])
  const spec = await ok(m2, 'service', 'inspect', '-f', '{{json .Spec.TaskTemplate.ContainerSpec}}', 'web')
  t.regex(spec, /web:2@sha256:[0-9a-f]{64}.*KEY=hunter2/)
  await until('the old task has no terminal', WAIT_S, async () =>
    /^the task is not running/.test(await (await client.open(`/api/terminal?task=${old.id}`)).closed),
  )
  t.like(await replaces({ type: 'rollback', serviceId }), [{ image }, { image }])
  await replaces({ type: 'restart', serviceId })

  const nodeId = page.nodes.find((node) => node.hostname === 'm3')!.id
  t.like(await client.act({ type: 'availability', nodeId, availability: 'drain' }), { message: 'Draining m3.' })
  await running(page, 2, (task) => task.nodeId !== nodeId)
  await client.act({ type: 'availability', nodeId, availability: 'active' })
  await until('a rebalance would move a task', WAIT_S, async () =>
    /^web\.\d: m1 to m3$/.test((await client.act({ type: 'rebalance', isDryRun: true })).details.join()),
  )
  await client.act({ type: 'rebalance', isDryRun: false })
  await sees('a task has moved', () => page.tasks.some((x) => x.nodeId === nodeId && x.desiredState === 'running'))

  const timeline = page.events.map((event) => `${event.subject.name} ${event.text}`)
  for (const text of ['web was created', 'web scaled from 1 to 2', `web image changed to ${next}`])
    t.true(timeline.includes(text), text)
  await t.throwsAsync(client.act({ type: 'restart', serviceId: 'absent' }), { message: /^404 / })
  await ok(m1, 'service', 'rm', 'web')
  await sees('the service and its tasks are gone', () => page.services.length + page.tasks.length === 0)
})

test.serial('in a lab, the dashboard moves to another manager when its own is partitioned or off', async (t) => {
  t.timeout(400_000)
  const { client } = await started(t, on(m2))
  const page = await client.follow()
  /** Changes a node through a manager, and waits until the page shows that. */
  const follows = async (manager: LabHost, step: string): Promise<void> => {
    await until('the write is accepted', WAIT_S, () => ok(manager, 'node', 'update', '--label-add', `${step}=1`, 'm1'))
    await sees(`the page follows when ${step}`, () => page.nodes.some((node) => step in node.labels))
    await sees('it is connected', () => page.latest('engine')?.isConnected)
  }
  await client.act({ type: 'lab-partition', from: 'm2' })
  await follows(m1, 'partitioned')
  t.deepEqual(page.latest('lab')?.faults, [{ between: 'm2 <-> m1,m3', effect: 'partition' }])
  await client.act({ type: 'lab-heal' })
  await sees('no fault is left', () => page.latest('lab')?.faults.length === 0)

  const second = await started(t, on(m3))
  const secondPage = await second.client.follow()
  t.like(await second.client.act({ type: 'lab-power', host: 'm3', isOn: false }), { message: 'm3 is powered off.' })
  await follows(m1, 'off')
  await sees('the second page follows', () => secondPage.nodes.some((node) => 'off' in node.labels))
  t.true(secondPage.messages.some((message) => message.engine?.isConnected === false))
  await sees('the first page sees the change of the lab', () => page.latest('lab')?.hosts[2]?.isOn === false)
  await sees('it is a problem', () => secondPage.latest('problems')?.some((problem) => problem.subject.name === 'm3'))
  await second.client.act({ type: 'lab-power', host: 'm3', isOn: true })
  await sees('m3 is on', () => secondPage.latest('lab')?.hosts.every((host) => host.isOn))
  await t.throwsAsync(client.act({ type: 'lab-power', host: 'm9', isOn: true }), { message: /^404 no host "m9"/ })
})
