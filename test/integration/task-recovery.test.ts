// Tasks and their volumes survive what an operator does on their host: a prune, `rm`, a reboot, `shoald --repair`, `swarm leave`.
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { run } from '../support/run.js'
import { docker, type Lab, type LabHost, lab, ok, running, SHOALD, swarm, tasks, until, webImage } from './support.js'
import { shoal } from './updates.js'

let l: Lab
let m1: LabHost
let w1: LabHost
let image: string

test.before(async (t) => {
  t.timeout(200_000)
  l = await lab('itrec', '10.93.94', 1, 1)
  ;[m1, w1] = l.plan.hosts as [LabHost, LabHost]
  await swarm(l)
  image = await webImage(l, m1)
})
test.after.always(() => l?.down())

const create = (name: string, ...args: string[]): Promise<string> =>
  ok(m1, 'service', 'create', '-d', '--name', name, '--constraint', 'node.role==worker', ...args)

/** On a busy machine, time passes between two signals. A power failure must not let the daemon see its containers exit. */
async function withSlowKills(action: () => Promise<void>): Promise<void> {
  const { kill } = process
  process.kill = (pid, signal) => {
    kill(pid, signal)
    if (signal === 'SIGKILL') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500)
    return true
  }
  await action().finally(() => {
    process.kill = kill
  })
}

test.serial('a prune keeps the container of a waiting task, and one that is removed is created again', async (t) => {
  t.timeout(200_000)
  await create('nightly', '--restart-delay', '25s', '--mount', 'dst=/scratch', image, 'true')
  const waiting = (): Promise<string> => ok(w1, 'ps', '-aq', '--no-trunc', '--filter', 'status=created')
  const task = await until('a task waits for its start', 60, async () =>
    (await tasks(m1, 'nightly')).find((x) => x.DesiredState === 'ready' && x.Status.State === 'ready'),
  )
  const container = await waiting()
  t.notRegex(await ok(w1, 'system', 'prune', '--all', '--volumes', '--force'), new RegExp(container))
  await ok(w1, 'rm', container)
  const ended = await until('the task has ended', 60, async () =>
    (await tasks(m1, 'nightly')).find((x) => x.ID === task.ID && /complete|failed|rejected/.test(x.Status.State)),
  )
  t.is(ended.Status.State, 'complete', ended.Status.Err)
  await ok(m1, 'service', 'rm', 'nightly')
})

test.serial('a task that was starting when its host rebooted has its secrets and networks', async (t) => {
  t.timeout(200_000)
  await docker(m1, ['secret', 'create', 'token', '-'], { input: 'hunter2' })
  await ok(m1, 'network', 'create', '-d', 'overlay', 'back')
  const health = ['--health-cmd', 'test -e /go', '--health-interval', '1s', '--health-start-period', '10m']
  await create('slow', '--secret', 'token', '--network', 'back', '--stop-signal', 'KILL', ...health, image)
  const task = await until('the task waits for its health check', 60, async () =>
    (await tasks(m1, 'slow')).find((x) => x.Status.State === 'starting' && x.Status.ContainerStatus?.ContainerID),
  )
  const container = task.Status.ContainerStatus!.ContainerID
  await withSlowKills(() => l.kill(w1))
  await l.start(w1)
  await until('its container runs again', 60, () => ok(w1, 'exec', container, 'sh', '-c', 'touch /go; echo done'))
  t.is(await ok(w1, 'exec', container, 'cat', '/run/secrets/token'), 'hunter2')
  t.is((await running(m1, 'slow', 1, 60))[0]!.ID, task.ID)
  await ok(m1, 'service', 'rm', 'slow')
})

test.serial('a volume keeps its home through a repair, and its data through a leave and a prune', async (t) => {
  t.timeout(200_000)
  const mount = 'src=data,dst=/data,volume-label=shoal.home=one'
  await create('db', '--stop-signal', 'KILL', '--mount', mount, image, 'sh', '-c', 'echo ran >>/data/log; sleep 999')
  const dir = join(w1.dataRoot, 'volumes/data')
  const logs = (expected: RegExp): Promise<boolean> =>
    until('the task has written', 60, async () => expected.test(readFileSync(join(dir, '_data/log'), 'utf8')))
  await running(m1, 'db', 1, 60)
  await logs(/^ran\n$/)

  process.kill(l.daemonPid(w1), 'SIGTERM')
  await until('the daemon exits', 60, async () => !l.isUp(w1))
  for (const file of [join(dir, 'volume.json'), join(w1.dataRoot, 'swarm/node.json')]) writeFileSync(file, '\0\0\0')
  const hostDir = dirname(w1.socket)
  const paths = ['--data-root', w1.dataRoot, '--exec-root', w1.execRoot, '--pidfile', join(hostDir, 'shoald.pid')]
  const repaired = await run(SHOALD, ['--repair', '--config-file', join(hostDir, 'daemon.json'), ...paths])
  t.is(repaired.status, 0, repaired.stdout + repaired.stderr)
  await l.startDaemon(w1)
  await ok(m1, 'service', 'update', '-d', '--force', 'db')
  // The restart policy may have started a task before the update did.
  await logs(/^(ran\n){2,3}$/)
  t.is(await ok(w1, 'volume', 'inspect', '-f', '{{index .Labels "shoal.home"}}', 'data'), 'one')

  const left = await shoal(w1, 'swarm', 'leave')
  t.is(left.status, 0)
  t.regex(left.stderr, /^WARNING: this node was the home of volume data: .*`shoal volume move`\n$/)
  await ok(w1, 'volume', 'prune', '--all', '--force')
  t.is(await ok(w1, 'volume', 'ls', '-q', '--filter', 'name=data'), 'data')
  await ok(w1, 'volume', 'rm', 'data')
})
