// What RUN --mount brings, and that nothing of it is in the result.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { symlinkSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { bind, cacheMount, copy, image, local, path, plan, run, withoutCache } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

it('bound trees are read-only, or lose what is written; their mount points are gone after the command', async (t) => {
  const context = lab.folder('bound', { file: 'context\n', 'd/x': 'x\n' })
  const client = { folders: { context } }
  const p = plan([
    image('base:1'),
    local(),
    run(0, 'mkdir /s; echo built > /s/f'),
    run(0, 'cat /ctx/file > /a; echo no > /ctx/new 2>/dev/null || echo read-only >> /a', {
      mounts: [bind(1, '', '/ctx')],
    }),
    run(3, 'cat /deep/er/f > /b; echo lost > /deep/er/f; cat /deep/er/f >> /b', {
      mounts: [bind(2, 's', '/deep/er', true)],
    }),
    run(4, 'cat /one > /c; echo lost > /one; cat /one >> /c', { mounts: [bind(1, 'file', '/one', true)] }),
    run(5, 'df -k /t | tail -1 | tr -s " " | cut -d" " -f2 > /d; ls / > /e', {
      mounts: [{ type: 'tmpfs', target: '/t', sizeBytes: 1024 * 1024 }],
    }),
    run(6, 'ls / > /f; cat /s/f 2>&1 > /g || true'),
  ])
  const built = await lab.build(p, { client, files: ['a', 'b', 'c', 'd', 'f'] })
  t.is(built.error, null)
  t.like(built.files, { a: 'context\nread-only\n', b: 'built\nlost\n', c: 'context\nlost\n', d: '1024\n' })
  t.deepEqual(
    built.files.f!.split('\n').filter((n) => ['ctx', 'deep', 'one', 't'].includes(n)),
    [],
  )
  writeFileSync(join(context, 'd/x'), 'y\n')
  t.is(ran(await lab.build(p, { client }))[0], p.steps[3]!.name, 'a bound file has changed')
  t.deepEqual(ran(await lab.build(p, { client })), [])
})

it('files that the engine brings leave nothing behind where the image has links in their place', async (t) => {
  const p = plan([
    image('base:1'),
    run(0, 'true # before'),
    local(),
    copy(1, [path(2, 'resolv.conf')], '/etc/'),
    run(3, 'cat /etc/resolv.conf > /seen'),
  ])
  const context = lab.folder('linked-files', {})
  symlinkSync('../run/resolve/stub.conf', join(context, 'resolv.conf'))
  // A link of the client to nowhere is copied as it is where a pattern has found it.
  const steps = p.steps.map((s, i) => (i === 3 ? copy(1, [path(2, 'resolv*')], '/etc/') : s))
  const built = await lab.build(
    { ...p, steps },
    { client: { folders: { context } }, files: ['seen', 'run/resolve/stub.conf'] },
  )
  t.is(built.error, null)
  t.regex(built.files.seen!, /nameserver/)
  t.is(built.files['run/resolve/stub.conf'], 'ENOENT')
})

it('a cache mount outlives builds; a build without the cache recreates it, once', async (t) => {
  const log = (n: number) =>
    plan([
      image('base:1'),
      run(0, `echo ${n} >> /cache/log/l; stat -c "%a %u:%g" /cache/log > /owner`, {
        mounts: [cacheMount('log', { mode: 0o700, uid: 33, gid: 33 })],
      }),
      run(1, `cat /cache/log/l > /seen # ${n}`, { mounts: [cacheMount('log', { mode: 0o700, uid: 33, gid: 33 })] }),
    ])
  await lab.build(log(1))
  t.deepEqual((await lab.build(log(2), { files: ['seen', 'owner'] })).files, { seen: '1\n2\n', owner: '700 33:33\n' })
  t.is((await lab.build(withoutCache(log(3)), { files: ['seen'] })).files.seen, '3\n')
  t.is((await lab.build(log(4), { files: ['seen'] })).files.seen, '3\n4\n')
})

it('a cache mount of one name is another one for each owner', async (t) => {
  const web = { uid: 33, gid: 33, mode: 0o700 }
  const tells = 'stat -c "%a %u:%g" /cache/owned >> /owners; ls /cache/owned >> /owners'
  const p = plan([
    image('base:1'),
    run(0, `touch /cache/owned/f; ${tells}`, { mounts: [cacheMount('owned')] }),
    run(1, tells, { mounts: [cacheMount('owned', web)] }),
    run(2, tells, { mounts: [cacheMount('owned')] }),
  ])
  const { files } = await lab.build(p, { files: ['owners'] })
  t.is(files.owners, '755 0:0\nf\n700 33:33\n755 0:0\nf\n')
})

it('a cache mount that begins with files is recreated with others', async (t) => {
  for (const text of ['one', 'two']) {
    const p = plan([
      image('base:1'),
      run(0, `mkdir -m 750 /s; echo ${text} > /s/f`),
      run(0, `cat /cache/from/f > /seen; stat -c %a /cache/from >> /seen # ${text}`, {
        mounts: [cacheMount('from', { from: 1, source: 's' })],
      }),
    ])
    t.is((await lab.build(p, { files: ['seen'] })).files.seen, `${text}\n750\n`)
  }
})

it('a private cache mount is another one while the first is used; a locked one is waited for', async (t) => {
  const twice = (sharing: 'private' | 'locked') => {
    const script = (n: number) => `ls /cache/${sharing} > /seen${n}; touch /cache/${sharing}/f${n}; sleep 0.3`
    const mounts = [cacheMount(sharing, { sharing })]
    return plan([
      image('base:1'),
      run(0, script(1), { mounts }),
      run(0, script(2), { mounts }),
      copy(1, [path(2, 'seen2')], '/'),
    ])
  }
  const apart = await lab.build(twice('private'), { files: ['seen1', 'seen2'] })
  t.deepEqual(apart.files, { seen1: '', seen2: '' })
  const withLock = await lab.build(twice('locked'), { files: ['seen1', 'seen2'] })
  t.deepEqual(Object.values(withLock.files).sort(), ['', withLock.files.seen1 === '' ? 'f1\n' : 'f2\n'])
})

it('commands that lock several cache mounts do not wait for each other in a ring, and can be cancelled while they wait', async (t) => {
  const lock = (id: string) => cacheMount(id, { sharing: 'locked' })
  const both = plan([
    image('base:1'),
    run(0, 'sleep 0.2; echo 1 > /1', { mounts: [lock('x'), lock('y'), { ...lock('x'), target: '/again' }] }),
    run(0, 'sleep 0.2; echo 2 > /2', { mounts: [lock('y'), lock('x')] }),
    copy(1, [path(2, '2')], '/'),
  ])
  t.deepEqual((await lab.build(both, { files: ['1', '2'] })).files, { 1: '1\n', 2: '2\n' })
  const holding = lab.build(plan([image('base:1'), run(0, 'echo holds; sleep 100', { mounts: [lock('x')] })]), {
    id: 'holding',
  })
  await lab.host.call('untilSaid', 'holds')
  const waiting = lab.build(plan([image('base:1'), run(0, 'true # waits', { mounts: [lock('x')] })]), { id: 'waiting' })
  await lab.host.call('cancel', 'waiting')
  t.truthy((await waiting).error)
  await lab.host.call('cancel', 'holding')
  t.truthy((await holding).error)
})

it('secrets are files and variables of one command, in no layer, and no part of its key', async (t) => {
  const secret = { type: 'secret', id: 'pw', isRequired: true, mode: 0o400, uid: 0, gid: 0 } as const
  const p = plan([
    image('base:1'),
    run(
      0,
      'stat -c "%a %u:%g" /run/secrets/pw > /seen; wc -c < /run/secrets/pw >> /seen; test "$PW" = "$(cat /run/secrets/pw)"',
      {
        mounts: [{ ...secret, target: '/run/secrets/pw', env: 'PW' }],
      },
    ),
    run(1, 'ls /run/secrets 2>&1 | cat > /left; env | grep -c ^PW= >> /left || true'),
  ])
  const word = 'x-very-secret-word-x'
  const built = await lab.build(p, {
    client: { secrets: { pw: word } },
    files: ['seen', 'left'],
    image: named('secret:1'),
  })
  t.is(built.error, null)
  t.deepEqual(built.files, { seen: '400 0:0\n20\n', left: 'ls: /run/secrets: No such file or directory\n0\n' })
  t.deepEqual(ran(await lab.build(p, { client: { secrets: { pw: 'another' } } })), [])
  const found = execFileSync('sh', ['-c', `grep -rl ${word} ${lab.host.root} || true`], { encoding: 'utf8' })
  t.is(found, '')
  const missing = await lab.build(withoutCache(p))
  t.is(missing.error?.message, 'secret pw: not found')
})

it('the client’s agent answers at the socket, whose path is in the environment', async (t) => {
  const socket = join(lab.host.root, 'agent')
  const server = createServer((s) => s.once('data', (d) => s.end(`answer to ${d}`))).listen(socket)
  await once(server, 'listening')
  t.teardown(() => server.close())
  const ssh = { type: 'ssh', id: 'default', target: '/run/buildkit/ssh_agent.0', mode: 0o600, uid: 0, gid: 0 } as const
  const script = 'stat -c "%a %F" $SSH_AUTH_SOCK > /s; echo asks; cat /cache/wait/go'
  const mounts = [{ ...ssh, isRequired: true }, cacheMount('wait')]
  const p = plan([
    image('base:1'),
    run(0, 'mkfifo /cache/wait/go', { mounts: [cacheMount('wait')] }),
    run(1, script, { mounts }),
  ])
  const building = lab.build(p, { client: { agents: { default: socket } }, files: ['s'] })
  await lab.host.call('untilSaid', 'asks')
  // busybox has no program that speaks to such a socket: this test does, from outside.
  const find = (name: string): string =>
    execFileSync('find', [lab.host.root, '-path', name], { encoding: 'utf8' }).trim().split('\n')[0]!
  const client = connect(find('*/build-secrets/*/agent')).setEncoding('utf8')
  client.write('hello')
  const [answer] = await once(client, 'data')
  t.is(answer, 'answer to hello')
  writeFileSync(find('*/go'), 'done')
  const built = await building
  t.is(built.error, null)
  t.is(built.files.s, '600 socket\n')
  t.is(find('*/build-secrets/*/agent'), '')
  t.is((await lab.build(withoutCache(p))).error?.message, 'unset ssh forward key default')
})

it('a cancelled build’s command is killed at once, unless another build waits for it', async (t) => {
  const p = plan([image('base:1'), run(0, 'echo begun; sleep 0.7; cat /proc/sys/kernel/random/uuid > /x')])
  const first = lab.build(p, { id: 'first' })
  const second = lab.build(p, { files: ['x'] })
  await lab.host.call('untilSaid', 'begun')
  await lab.host.call('cancel', 'first')
  t.truthy((await first).error)
  const { error, files } = await second
  t.is(error, null)
  t.regex(files.x!, /-/)
  const alone = lab.build(plan([image('base:1'), run(0, 'echo alone; exec sleep 4711')]), { id: 'alone' })
  await lab.host.call('untilSaid', 'alone')
  await lab.host.call('cancel', 'alone')
  t.truthy((await alone).error)
  t.throws(() => execFileSync('pgrep', ['-fx', 'sleep 4711']))
  t.deepEqual(lab.host.leftovers(), [])
})
