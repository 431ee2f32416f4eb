// How containers start, stop, restart, and go.
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../support/until.js'
import { lab, nothingIsLeft, rm, run, runToEnd, sh, started, trapping } from '../support/containers.js'

run('stop asks first and kills after the time-out; kill, pause and restart do as they say', async (t) => {
  const polite = await trapping('echo bye; exit 5')
  await lab.call('stop', polite, { timeoutSeconds: 10 })
  t.like((await lab.call('get', polite)).state, { status: 'exited', exitCode: 5 })
  t.like(await t.throwsAsync(lab.call('stop', polite)), { kind: 'notModified' })
  const deaf = await trapping('')
  t.like(await t.throwsAsync(lab.call('start', deaf)), { kind: 'notModified' })
  await lab.call('pause', deaf)
  t.is((await lab.call('get', deaf)).state.status, 'paused')
  const attach = lab.call('attach', deaf, { stdin: false, stdout: true, stderr: true, logs: false, stream: true })
  await t.throwsAsync(attach, { message: `container ${deaf} is paused, unpause the container before attach` })
  await lab.call('unpause', deaf)
  const before = (await lab.call('get', deaf)).state.pid
  await lab.call('restart', deaf, { timeoutSeconds: 0 })
  const { state } = await lab.call('get', deaf)
  t.is(state.status, 'running')
  t.not(state.pid, before)
  await lab.call('stop', deaf, { timeoutSeconds: 0 })
  t.is((await lab.call('get', deaf)).state.exitCode, 137)
  t.like(await t.throwsAsync(lab.call('kill', deaf, 'TERM')), { kind: 'conflict', code: 'notRunning' })
  await rm(polite)
  await rm(deaf)
})

run('kill, exec, top and resize wait for a start that is in progress', async (t) => {
  for (const [method, ...args] of [
    ['kill', 'SIGKILL'],
    ['exec', { cmd: ['true'] }, null],
    ['top', ''],
    ['resize', 80, 24],
  ] as const) {
    const { id } = await lab.call('create', sh('exec sleep 600'), { name: '' })
    await t.notThrowsAsync(Promise.all([lab.call('start', id), lab.call(method, id, ...args)]), method)
    t.is((await lab.call('get', id)).state.status, method === 'kill' ? 'exited' : 'running')
    await rm(id)
  }
  const { id } = await lab.call('create', sh('', { Cmd: ['/absent'] }), { name: '' })
  const [start, kill] = await Promise.allSettled([lab.call('start', id), lab.call('kill', id, 'SIGKILL')])
  t.is(start.status, 'rejected')
  t.like(kill, { reason: { kind: 'conflict', code: 'notRunning' } })
  await rm(id)
})

run('nobody removes a container between the stop and the start of its restarts', async (t) => {
  const id = await trapping('')
  let restarts = 2
  const restart = (): Promise<unknown> => lab.call('restart', id, { timeoutSeconds: 0 }).finally(() => restarts--)
  const both = Promise.all([restart(), restart()])
  while (restarts > 0) {
    const removal = lab.call('remove', id, { force: false, volumes: false, link: false })
    t.like(await t.throwsAsync(removal), { kind: 'conflict' })
  }
  await both
  t.is((await lab.call('get', id)).state.status, 'running')
  await rm(id)
})

run('names are unique, ids may be cut short, and a removed one is unknown', async (t) => {
  const { id } = await lab.call('create', sh('true'), { name: 'unique-name' })
  t.like(await t.throwsAsync(lab.call('create', sh('true'), { name: 'unique-name' })), {
    kind: 'conflict',
    message: `Conflict. The container name "/unique-name" is already in use by container "${id}". You have to remove (or rename) that container to be able to reuse that name.`,
  })
  t.is((await lab.call('get', id.slice(0, 12))).id, id)
  t.regex((await t.throwsAsync(lab.call('rename', id, 'a b')))!.message, /^Error when allocating new name: Invalid/)
  await lab.call('rename', id, 'other-name')
  t.is((await lab.call('get', '/other-name')).id, id)
  await rm(id)
  t.like(await t.throwsAsync(lab.call('start', id)), { kind: 'notFound', message: `No such container: ${id}` })
  t.like(await t.throwsAsync(lab.call('create', { ...sh('true'), Image: 'absent:1' }, { name: '' })), {
    kind: 'notFound',
    code: 'noSuchImage',
    message: 'No such image: absent:1',
  })
  t.like(await t.throwsAsync(lab.call('create', { ...sh('true'), MacAddress: '02:42:zz' }, { name: '' })), {
    kind: 'invalid',
    message: 'address 02:42:zz: invalid MAC address',
  })
})

run('auto-remove takes the container and its anonymous volume, and the waiter for removal is notified', async (t) => {
  const { id } = await lab.call(
    'create',
    sh('exit 4', { Volumes: { '/data': {} }, HostConfig: { AutoRemove: true } }),
    { name: '' },
  )
  const volumes = (await lab.call('volumes')).length
  const w = await lab.call('waitBegin', id, 'removed')
  await lab.call('start', id)
  t.is((await lab.call('waited', w)).exitCode, 4)
  t.like(await t.throwsAsync(lab.call('get', id)), { kind: 'notFound' })
  t.is((await lab.call('volumes')).length, volumes - 1)
})

run('a restart policy starts again until its count is used up', async (t) => {
  const { id } = await lab.call(
    'create',
    sh('echo run; exit 3', { HostConfig: { RestartPolicy: { Name: 'on-failure', MaximumRetryCount: 2 } } }),
    { name: '' },
  )
  const w = await lab.call('waitBegin', id, 'removed')
  await lab.call('start', id)
  const lines = await lab.call('logs', id, { follow: true }, 60_000)
  t.is(lines.length, 3)
  t.like(await lab.call('get', id), { restartCount: 2, state: { status: 'exited', exitCode: 3 } })
  await rm(id)
  await lab.call('waited', w)
})

run('a restart policy repeats a start that fails, until the mount is there or the count is used up', async (t) => {
  const source = join(lab.root, 'file-server')
  mkdirSync(source)
  const start = (RestartPolicy: object) =>
    started(
      sh('until [ -e /d/exit ]; do sleep 0.05; done; exit 1', {
        HostConfig: { RestartPolicy, Mounts: [{ Type: 'bind', Source: source, Target: '/d' }] },
      }),
    )
  const always = await start({ Name: 'always' })
  const twice = await start({ Name: 'on-failure', MaximumRetryCount: 2 })
  renameSync(source, `${source}.away`)
  writeFileSync(`${source}.away/exit`, '')
  const hasFailed = async (id: string, status: string): Promise<boolean> => {
    const { state, restartCount } = await lab.call('get', id)
    return state.status === status && state.error.includes(source) && restartCount >= 2
  }
  await until('one is given up', () => hasFailed(twice, 'exited'))
  await until('the other is retried', () => hasFailed(always, 'restarting'))
  // It is never shown as exited, not even while a failed attempt is written to disk.
  const shown = new Set<string>()
  for (const { restartCount } = await lab.call('get', always); ;) {
    const now = await lab.call('get', always)
    shown.add(now.state.status)
    if (now.restartCount > restartCount + 1) break
  }
  t.deepEqual([...shown], ['restarting'])
  t.true(await hasFailed(always, 'restarting'))
  mkdirSync(source)
  await until('it runs', async () => (await lab.call('get', always)).state.status === 'running')
  t.like(await lab.call('get', twice), { restartCount: 2, state: { status: 'exited' } })
  await Promise.all([rm(always), rm(twice)])
})

run('an exit is reported though the policy starts it again, and a kill in between is the last', async (t) => {
  const { id } = await lab.call('create', sh('exit 3', { HostConfig: { RestartPolicy: { Name: 'always' } } }), {
    name: '',
  })
  const w = await lab.call('waitBegin', id, 'next-exit')
  await lab.call('start', id)
  const atEnd = await lab.call('waitBegin', id, 'not-running')
  t.is((await lab.call('waited', w)).exitCode, 3)
  t.is((await lab.call('waited', atEnd)).exitCode, 3)
  // From the third on the pause is long enough to be met.
  const isPausing = async (): Promise<boolean> => {
    const { restartCount, state } = await lab.call('get', id)
    return restartCount >= 3 && state.status === 'restarting'
  }
  while (!(await isPausing()));
  await lab.call('kill', id, 'SIGKILL')
  t.is((await lab.call('get', id)).state.status, 'exited')
  await rm(id)
})

run('a kill at any moment of a restart loop returns when the container has exited for good', async (t) => {
  const { id } = await lab.call('create', sh('exit 3', { HostConfig: { RestartPolicy: { Name: 'always' } } }), {
    name: '',
  })
  // The delays cover the first exit, and the first restart after 100 ms.
  for (let delayMs = 0; delayMs < 130; delayMs += delayMs === 10 ? 90 : 1) {
    await lab.call('start', id)
    await sleep(delayMs)
    await lab.call('kill', id, 'SIGKILL')
    t.is((await lab.call('get', id)).state.status, 'exited', `after ${delayMs} ms`)
  }
  await rm(id)
})

run('a link is to one container and goes with it, whoever has its name later', async (t) => {
  const db = await started(sh('sleep 60'), 'db')
  const { id } = await lab.call('create', sh('cat /etc/hosts; env', { HostConfig: { Links: ['db:base'] } }), {
    name: '',
  })
  await rm(db)
  const next = await started(sh('sleep 60'), 'db')
  t.is((await lab.call('get', id)).hostConfig.Links, null)
  const ended = await lab.call('waitBegin', id, 'next-exit')
  await lab.call('start', id)
  await lab.call('waited', ended)
  t.false((await lab.call('logs', id, { follow: true }, 60_000)).some((l: { text: string }) => /base/i.test(l.text)))
  await rm(next)
  await rm(id)
})

run('calls that race on one container do what they say, or say that it does not run', async (t) => {
  const { id } = await lab.call('create', sh('exec sleep 600', { StopTimeout: 0 }), { name: 'raced' })
  for (let round = 0; round < 15; round++) {
    await lab.call('start', id).catch(() => {})
    const calls = [
      ['restart', id, { timeoutSeconds: 0 }],
      ['kill', id, 'SIGKILL'],
      ['commit', id, { pause: true, changes: [], config: {} }],
      ['restart', id, { timeoutSeconds: 0 }],
      ['kill', id, 'SIGKILL'],
      ['pause', id],
      ['top', id, ''],
      ['unpause', id],
      ['update', id, { CpuShares: 300 + round }],
    ] as const
    const shift = round % calls.length
    const turned = [...calls.slice(shift), ...calls.slice(0, shift)]
    const ends = await Promise.allSettled(turned.map(([op, ...args]) => lab.call(op, ...args)))
    for (const [index, end] of ends.entries())
      if (end.status === 'rejected') {
        const [op] = turned[index]!
        t.like(end.reason, { kind: 'conflict' }, `${op}: ${end.reason}`)
        t.not(op, 'commit', String(end.reason))
      }
  }
  await rm(id)
})

run('health checks decide the status and are events', async (t) => {
  const id = await started(
    sh('sleep 60', {
      Healthcheck: { Test: ['CMD-SHELL', 'test -e /tmp/ok || { echo missing; exit 1; }'], Interval: 50e6, Retries: 2 },
    }),
  )
  const is = (status: string) =>
    until(`it is ${status}`, async () => (await lab.call('get', id)).state.health.status === status)
  await is('unhealthy')
  t.is((await lab.call('get', id)).state.health.log.at(-1).output, 'missing\n')
  await lab.call('exec', id, { cmd: ['touch', '/tmp/ok'] }, { tty: false, detachKeys: '' })
  await is('healthy')
  const actions = (await lab.call('events'))
    .filter((e: { actorId: string }) => e.actorId === id)
    .map((e: { action: string }) => e.action)
  t.true(actions.includes('health_status: unhealthy') && actions.includes('health_status: healthy'))
  await rm(id)
})

run('a health check that times out leaves neither processes nor zombies', async (t) => {
  const check = 'test -e /tmp/hung && exit 0; touch /tmp/hung; (sleep 600 | cat; exit 1) | grep ok || exit 1'
  const id = await started(
    sh('exec sleep 60', { Healthcheck: { Test: ['CMD-SHELL', check], Interval: 50e6, Timeout: 1e9 } }),
  )
  await until('a later check has passed', async () => (await lab.call('get', id)).state.health.status === 'healthy')
  const { pid } = (await lab.call('get', id)).state
  t.is(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), '')
  await rm(id)
})

run('many at once: forty containers run, print and go', async (t) => {
  const outcomes = await Promise.all(
    Array.from(
      { length: 40 },
      async (_, i) => (await runToEnd(sh(`echo ${i}; exit ${i}`))) as { stdout: string; exitCode: number },
    ),
  )
  t.deepEqual(
    outcomes.map((o) => [o.stdout, o.exitCode]),
    outcomes.map((_, i) => [`${i}\n`, i]),
  )
})

nothingIsLeft()
