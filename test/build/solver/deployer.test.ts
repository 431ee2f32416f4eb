// A deployer's builds on a real engine. All addresses belong to the test's own namespace, which has no route out.
import { execFileSync } from 'node:child_process'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Plan, Step } from '../../../src/build/graph.js'
import { bind, cacheMount, copy, image, local, path, plan, run } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

const [OPEN, DENIED, LINK_LOCAL] = ['198.51.100.1', '192.0.2.1', '169.254.7.7']
const POLICY = { isolatedStacks: ['shop', 'bank'] }
const of = (stack: string) => ({ scope: { stack }, files: ['out'] })
const command = (script: string, over = {}): Plan => plan([image('base:1'), run(0, script, over)])

it('no command runs before the node has the network policy of the stack', async (t) => {
  t.is((await lab.build(command('true'), of('shop'))).error?.code, 'noNetworkPolicy')
  await lab.host.call('applyPolicy', POLICY)
  t.is((await lab.build(command('true'), of('shop'))).error, null)
})

it('each stack has its own layer cache, also after a restart, and cannot replace records of others', async (t) => {
  const random = command('cat /proc/sys/kernel/random/uuid >/out')
  const all = async (): Promise<(string | undefined)[]> => {
    const builds = await Promise.all([{ files: ['out'] }, of('shop'), of('bank')].map((o) => lab.build(random, o)))
    return builds.map(({ files }) => files.out)
  }
  const first = await all()
  t.is(new Set(first).size, 3)
  const steps = random.steps.map((step) => ({ ...step, ignoreCache: true }))
  const rebuilt = (await lab.build({ ...random, steps }, of('shop'))).files.out
  await lab.host.call('stopEngine')
  await lab.host.killDaemon()
  await lab.host.startDaemon()
  await lab.host.call('applyPolicy', POLICY)
  t.deepEqual(await all(), [first[0], rebuilt, first[2]])
})

it('cache mounts and copies of contexts with the same ID are separate', async (t) => {
  const append = (text: string): Plan =>
    command(`echo ${text} >>/cache/npm/log; cp /cache/npm/log /out`, { mounts: [cacheMount('npm')] })
  await lab.build(append('admin'))
  await lab.build(append('bank'), of('bank'))
  await lab.build(append('one'), of('shop'))
  t.is((await lab.build(append('two'), of('shop'))).files.out, 'one\ntwo\n')
  t.is((await lab.build(append('again'), { files: ['out'] })).files.out, 'admin\nagain\n')

  const client = { folders: { context: lab.folder('same', { out: 'text' }) } }
  const copied = plan([local(), copy(null, [path(0, 'out')], '/')])
  await lab.build(copied, { ...of('bank'), client })
  await lab.build(copied, { ...of('shop'), client })
  const records: { type: string }[] = await lab.host.call('usage')
  t.is(records.filter(({ type }) => type === 'source.local').length, 2)
})

it('a link in the context does not lead to a path of the host', async (t) => {
  const outside = lab.folder('outside', { file: 'of the host' })
  const context = lab.folder('links', {})
  symlinkSync(outside, join(context, 'directory'))
  symlinkSync(join(outside, 'file'), join(context, 'file'))
  const mounts = ['directory', 'directory/file', 'file'].flatMap((source) => [
    bind(1, source, '/m'),
    bind(1, source, '/m', true),
    cacheMount(source, { from: 1, source, target: '/m' }),
  ])
  for (const mount of mounts) {
    const reads = plan([image('base:1'), local(), run(0, 'cat /m /m/file; true', { mounts: [mount] })])
    const { vertices } = await lab.build(reads, { ...of('shop'), client: { folders: { context } } })
    t.notRegex(vertices.map(({ log }) => log).join(), /of the host/, JSON.stringify(mount))
  }
})

it("a stack's image serves as its cache", async (t) => {
  const built = command('echo inline >/out')
  await lab.build(built, { image: { ...named('stack.shoal/shop/web'), hasInlineCache: true } })
  t.deepEqual(ran(await lab.build(built, { ...of('shop'), cacheFrom: ['stack.shoal/shop/web'] })), [])
})

it('commands have limits of memory and file size, and run one at a time', async (t) => {
  const scope = { stack: 'shop', memoryBytes: 32 * 2 ** 20, diskBytes: 2 ** 20 }
  const allocate = (size: string): Plan => command(`dd if=/dev/zero of=/dev/null bs=${size} count=1`)
  t.is((await lab.build(allocate('8M'), { scope })).error, null)
  t.is((await lab.build(allocate('64M'), { scope })).error?.fields.exitCode, 137)
  t.is((await lab.build(command('dd if=/dev/zero of=/big bs=1k count=512'), { scope })).error, null)
  const large = command('ulimit -f unlimited; dd if=/dev/zero of=/big bs=1k count=2048')
  t.is((await lab.build(large, { scope })).error?.code, 'commandFailed')

  const alone = (name: string): Plan =>
    command(`mkdir /cache/lock/held && sleep 0.3 && rmdir /cache/lock/held # ${name}`, { mounts: [cacheMount('lock')] })
  const both = await Promise.all(['a', 'b'].map((name) => lab.build(alone(name), { scope })))
  t.deepEqual(
    both.map(({ error }) => error),
    [null, null],
  )
})

it("RUN, ADD and git reach only what the stack's tasks reach, also by a redirect or a submodule", async (t) => {
  const root = lab.folder('www', { out: 'served\n' })
  const git = (...args: string[]): string =>
    execFileSync('git', ['-c', 'user.name=t', '-c', 'user.email=t@example.org', ...args], { cwd: root }).toString()
  const commit = (): void => {
    git('commit', '-qm', 'next')
    git('update-server-info')
  }
  git('init', '-q')
  git('add', '.')
  commit()
  for (const address of [OPEN, DENIED, LINK_LOCAL]) await lab.host.call('addAddress', address)
  const port = await lab.host.call('serve', root, '0.0.0.0')
  const egressGrants = [{ stack: 'bank', ranges: [`${DENIED}/32`, `${LINK_LOCAL}/32`] }]
  await lab.host.call('applyPolicy', { ...POLICY, deniedEgress: ['192.0.2.0/24'], egressGrants })

  const common = { name: 'ADD', range: null, ignoreCache: true, checksum: null }
  const added = (source: Step): Plan => plan([source, copy(null, [path(0, 'out')], '/')])
  const plans = {
    run: (base: string) => command(`wget -q -O /out ${base}/out`, { network: 'default' }),
    http: (base: string) =>
      added({ ...common, kind: 'http', url: `${base}/out`, filename: 'out', mode: 0o600, uid: 0, gid: 0 }),
    git: (base: string) =>
      added({ ...common, kind: 'git', url: `${base}/.git`, ref: '', folder: '', keepsGitDir: false }),
  }
  const at = (address: string): string => `http://${address}:${port}`
  for (const [kind, planOf] of Object.entries(plans)) {
    t.like(await lab.build(planOf(at(OPEN)), of('shop')), { error: null, files: { out: 'served\n' } }, kind)
    const redirected = `${at(OPEN)}/redirect/${DENIED}:${port}`
    for (const base of [at(DENIED), redirected, at(LINK_LOCAL)])
      t.like(await lab.build(planOf(base), of('bank')), { error: null, files: { out: 'served\n' } }, `${kind} ${base}`)
    await lab.host.call('served')
    for (const base of [at(DENIED), redirected, at(LINK_LOCAL), at('127.0.0.1'), at('localhost')]) {
      const { error } = await lab.build(planOf(base), of('shop'))
      t.regex(
        error!.message,
        kind === 'run' ? /exit code: 1/ : /failed to connect.*tasks of stack shop/,
        `${kind} ${base}`,
      )
    }
    t.deepEqual(await lab.host.call('served'), [], kind)
  }

  git('update-index', '--add', '--cacheinfo', `160000,${git('rev-parse', 'HEAD').trim()},lib`)
  for (const [url, refusal] of [
    [`${at(DENIED)}/.git`, /failed to connect to 192\.0\.2\.1/],
    [`git://${OPEN}:${port}/lib`, /transport 'git' not allowed/],
  ] as const) {
    git('config', '-f', '.gitmodules', 'submodule.lib.path', 'lib')
    git('config', '-f', '.gitmodules', 'submodule.lib.url', url)
    git('add', '.gitmodules')
    commit()
    t.regex((await lab.build(plans.git(at(OPEN)), of('shop'))).error!.message, refusal)
  }
})
