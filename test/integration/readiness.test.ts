import test from 'ava'
import { lab, ok, running, swarm, tasks, until, webImage } from './support.js'

const SERVER = 'mkdir /site; hostname >/site/index.html; exec busybox httpd -f -p 8000 -h /site'

test.serial('a task that is paused or not ready gets no requests, keeps running, and is found by name', async (t) => {
  t.timeout(600_000)
  const l = await lab('iready', '10.102.2', 1, 0)
  t.teardown(() => l.down())
  const m1 = l.host('m1')
  await swarm(l)
  const image = await webImage(l, m1)
  await ok(m1, 'network', 'create', '-d', 'overlay', 'net')
  const flags = '--name db --replicas 2 --network net --hostname db-{{.Task.Slot}} --label shoal.health=readiness'
  const health = ['--health-cmd', 'test -e /ready', '--health-interval', '500ms', '--health-retries', '1']
  await ok(m1, 'service', 'create', '-d', ...flags.split(' '), ...health, '--entrypoint', 'sh', image, '-c', SERVER)
  const untilUnready = (count: number) =>
    until(
      `${count} tasks are not ready`,
      120,
      async () => (await tasks(m1, 'db')).filter((task) => task.Status.Err?.startsWith('not ready')).length === count,
    )
  await untilUnready(2)
  const [first, second] = [await ok(m1, 'ps', '-qf', 'name=db[.]1[.]'), await ok(m1, 'ps', '-qf', 'name=db[.]2[.]')]
  const untilAnswers = (name: string, expected: string) =>
    until(`${name} is answered by ${expected}`, 120, async () => {
      const requests = `for i in $(busybox seq 20); do busybox timeout 5 busybox wget -qO- ${name}:8000 || exit; done`
      return [...new Set((await ok(m1, 'exec', first, 'sh', '-c', requests)).split('\n'))].sort().join() === expected
    })
  await untilAnswers('db-2', 'db-2')
  await until(
    'tasks.db has both',
    120,
    async () =>
      (await ok(m1, 'exec', first, 'busybox', 'nslookup', '-type=a', 'tasks.db.')).match(/^Name:/gm)?.length === 2,
  )

  for (const container of [first, second]) await ok(m1, 'exec', container, 'touch', '/ready')
  await running(m1, 'db', 2, 120)
  await untilAnswers('db', 'db-1,db-2')
  for (const [stop, resume] of [
    [`exec ${second} rm /ready`, `exec ${second} touch /ready`],
    [`pause ${second}`, `unpause ${second}`],
  ] as const) {
    await ok(m1, ...stop.split(' '))
    await untilUnready(1)
    await untilAnswers('db', 'db-1')
    await ok(m1, ...resume.split(' '))
    await untilAnswers('db', 'db-1,db-2')
  }
  t.is((await tasks(m1, 'db')).length, 2)
})
