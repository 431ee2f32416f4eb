// Plans carried out with real layers and commands.
import { execFileSync } from 'node:child_process'
import { chmodSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { copy, image, local, path, plan, run, withoutCache, workdir } from './plans.js'
import { ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

it('a plan becomes an image: its layers, history and configuration', async (t) => {
  const context = lab.folder('image', { 'a.txt': 'a\n', 'd/b.txt': 'b\n' })
  const p = plan([
    image('base:1'),
    local(),
    copy(0, [path(1, 'a.txt'), path(1, 'd')], '/app/'),
    run(2, 'cat /app/a.txt /app/b.txt > /both; echo said'),
    workdir(3, '/work/deep'),
  ])
  const client = { folders: { context } }
  const exported = { names: ['made:1'], epoch: null, hasInlineCache: false }
  const built = await lab.build(p, { client, image: exported, files: ['both', 'app/b.txt'] })
  t.is(built.error, null)
  t.deepEqual(built.files, { both: 'a\nb\n', 'app/b.txt': 'b\n' })
  t.is(built.vertices.find((v) => v.name.startsWith('RUN'))?.log, 'said\n')
  const made = await lab.host.call('image', 'made:1')
  t.is(made.id, built.image)
  t.is(made.config.rootfs.diff_ids.length, 4)
  t.deepEqual(
    made.config.history.map((h: { empty_layer?: boolean }) => h.empty_layer ?? false),
    [false, false, false, false],
  )
  t.deepEqual(built.vertices.at(-1)?.statuses, [
    'exporting layers',
    `writing image ${made.id}`,
    'naming to docker.io/library/made:1',
  ])
  t.is(await lab.host.call('containers'), 0)

  const again = await lab.build(p, { client, image: exported })
  t.deepEqual(ran(again), ['exporting to image'])
  t.is(again.image, built.image)
})

it('COPY runs again when contents, modes or names change, not for times, other files or what is above it', async (t) => {
  const context = lab.folder('keys', { a: '1', c: '1' })
  const client = { folders: { context }, sharedKey: 'keys' }
  const p = plan([
    image('base:1'),
    local(),
    copy(0, [path(1, 'a')], '/a'),
    run(2, 'cat /a > /b'),
    copy(3, [path(1, 'c')], '/c'),
  ])
  const next = async (): Promise<string[]> => ran(await lab.build(p, { client }))
  t.is((await next()).length, 3)
  t.deepEqual(await next(), [])
  utimesSync(join(context, 'a'), 1, 1)
  writeFileSync(join(context, 'other'), 'new')
  t.deepEqual(await next(), [])
  chmodSync(join(context, 'a'), 0o600)
  t.is((await next()).length, 3)
  writeFileSync(join(context, 'c'), '2')
  t.deepEqual(await next(), ['COPY c /c'])
  writeFileSync(join(context, 'a'), '2')
  t.is((await next()).length, 3)
  writeFileSync(join(context, 'a'), '1')
  chmodSync(join(context, 'a'), 0o644)
  t.deepEqual(await next(), ['COPY c /c'])
})

it('a stage that is rebuilt with the same result does not rebuild who copies from it', async (t) => {
  const p = plan([
    image('base:1'),
    run(0, 'echo same > /out; cat /proc/sys/kernel/random/uuid > /other'),
    copy(null, [path(1, '/out')], '/out'),
    run(0, 'true', { mounts: [] }),
    copy(3, [path(1, '/out')], '/out'),
  ])
  t.is((await lab.build(p)).error, null)
  const changed = { ...p, steps: p.steps.map((s, i) => (i === 1 ? { ...s, ignoreCache: true } : s)) }
  t.deepEqual(ran(await lab.build(changed)), [p.steps[1]!.name])
})

it('the same command twice runs once, also without the cache', async (t) => {
  const uuid = 'cat /proc/sys/kernel/random/uuid > /x'
  const p = withoutCache(
    plan([
      image('base:1'),
      run(0, uuid),
      run(0, uuid),
      copy(null, [path(1, '/x')], '/a'),
      copy(3, [path(2, '/x')], '/b'),
    ]),
  )
  const first = await lab.build(p, { files: ['a', 'b'] })
  t.is(first.error, null)
  t.is(first.files.a, first.files.b)
  const second = await lab.build(p, { files: ['a'] })
  t.not(second.files.a, first.files.a)
})

it('two builds that need the same step at the same time run it once, and both have its output', async (t) => {
  const p = plan([image('base:1'), run(0, 'echo together; sleep 0.3; cat /proc/sys/kernel/random/uuid > /t')])
  const both = await Promise.all([lab.build(p, { files: ['t'] }), lab.build(p, { files: ['t'] })])
  t.is(both[0].files.t, both[1].files.t)
  t.deepEqual(
    both.map((b) => b.vertices.at(-1)!.log),
    ['together\n', 'together\n'],
  )
})

it('a failed command is reported with its lines, exit code and output', async (t) => {
  const { error, vertices } = await lab.build(plan([image('base:1'), run(0, 'echo out; echo err >&2; exit 3')]))
  t.like(error, {
    code: 'commandFailed',
    message: 'process "/bin/sh -c echo out; echo err >&2; exit 3" did not complete successfully: exit code: 3',
    fields: { exitCode: 3, source: { ranges: [{ start: 2, end: 2 }] } },
  })
  t.deepEqual(vertices.at(-1)?.log.split('\n').sort(), ['', 'err', 'out'])
})

it('the cache outlives a daemon that is killed, and what was half done is gone', async (t) => {
  const p = plan([image('base:1'), run(0, 'cat /proc/sys/kernel/random/uuid > /x')])
  const before = await lab.build(p, { files: ['x'] })
  const secret = { type: 'secret', id: 'pw', env: null, isRequired: true, mode: 0o400, uid: 0, gid: 0 } as const
  const half = run(0, 'echo half; echo half > /y; sleep 100', { mounts: [{ ...secret, target: '/pw' }] })
  const secrets = { pw: 'left-behind' }
  void lab.build(plan([image('base:1'), half]), { client: { secrets } }).catch(() => {})
  await lab.host.call('untilSaid', 'half')
  await lab.host.killDaemon()
  await lab.host.startDaemon()
  const after = await lab.build(p, { files: ['x'] })
  t.deepEqual(ran(after), [])
  t.deepEqual(after.files, before.files)
  t.deepEqual(lab.host.leftovers(), [])
  t.throws(() => execFileSync('grep', ['-rqs', secrets.pw, lab.host.root]), undefined, 'no secret is left')
  const records: { description: string }[] = await lab.host.call('usage')
  t.false(records.some((r) => r.description.includes('half')))
})

it('programs of another platform are reported with the remedy; other failures to start are too', async (t) => {
  const context = lab.folder('foreign', { program: '' })
  // An ELF header for a machine that nobody has an emulator of (elf(5): EM_PARISC).
  const header = Buffer.alloc(64)
  header.write('7f454c46020101', 'hex')
  header.writeUInt16LE(2, 16)
  header.writeUInt16LE(15, 18)
  writeFileSync(join(context, 'program'), header)
  chmodSync(join(context, 'program'), 0o755)
  const client = { folders: { context }, sharedKey: 'foreign' }
  const platform = { os: 'linux', architecture: 'parisc' }
  const steps = [image('base:1'), local(), copy(0, [path(1, 'program')], '/program')]
  const foreign = await lab.build(plan([...steps, run(2, '', { args: ['/program'], platform })]), { client })
  t.is(foreign.error?.message, 'process "/program" did not complete successfully: exit code: 1')
  t.regex(
    foreign.vertices.at(-1)!.log,
    /exec format error: unknown\nthis host runs no programs for linux\/parisc: install an emulator/,
  )

  const missing = await lab.build(plan([image('base:1'), run(0, '', { args: ['nocommand'] })]))
  t.is(missing.error?.message, 'process "nocommand" did not complete successfully: exit code: 1')
  t.regex(missing.vertices.at(-1)!.log, /process: exec: "nocommand": executable file not found in \$PATH: unknown\n$/)
  const nobody = await lab.build(plan([image('base:1'), run(0, 'true', { user: 'nobody-here' })]))
  t.regex(
    nobody.error!.message,
    /^process ".*" did not .*: unable to find user nobody-here: no matching entries in passwd/,
  )
})
