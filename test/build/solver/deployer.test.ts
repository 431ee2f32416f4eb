// A deployer's builds on a real engine. All addresses belong to the test's own namespace, which has no route out.
import { execFileSync } from 'node:child_process'
import { symlinkSync } from 'node:fs'
import { availableParallelism, constants } from 'node:os'
import { join } from 'node:path'
import type { HttpStep, Plan, Step } from '../../../src/build/graph.js'
import { bind, cacheMount, copy, image, local, path, plan, run } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

const [OPEN, DENIED, LINK_LOCAL] = ['198.51.100.1', '192.0.2.1', '169.254.7.7']
const POLICY = { isolatedStacks: ['shop', 'bank'] }
/** Prints the errors of fallocate(2), of FS_IOC_RESVSP64, and of an ordinary ioctl. */
const PROBE = `#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/ioctl.h>
int main(void) {
  int fd = open("/file", O_CREAT | O_WRONLY, 0600), count;
  long long range[6] = {0, 0, 4096};
  printf("%d ", fallocate(fd, 0, 0, 4096) ? errno : 0);
  printf("%d ", ioctl(fd, _IOW('X', 42, range), range) ? errno : 0);
  printf("%d", ioctl(fd, FIONREAD, &count) ? errno : 0);
}`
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
  const { error } = await lab.build(allocate('64M'), { scope })
  t.is(error?.fields.exitCode, 137)
  t.regex(error!.message, /killed by the build's memory limit of 32 ?MiB/)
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

it("the kernel kills any build before a task, and all deployers' commands share one limit", async (t) => {
  const score = command('cat /proc/self/oom_score_adj >/out')
  for (const options of [{ files: ['out'] }, of('shop')]) t.is((await lab.build(score, options)).files.out, '1000\n')

  // Each holds 40 MiB until it is killed or cancelled.
  const hold = command('mkfifo /p; sleep 1d </p & exec dd if=/dev/zero bs=40M count=1 of=/p')
  const limits = { memoryBytes: 64 * 2 ** 20, sharedMemoryBytes: 64 * 2 ** 20 }
  const builds = ['shop', 'bank'].map((stack) => lab.build(hold, { id: stack, scope: { stack, ...limits } }))
  const { error } = await Promise.race(builds)
  t.regex(error!.message, /memory limit of 64 ?MiB that all deployers' builds on this manager share/)
  for (const id of ['shop', 'bank']) await lab.host.call('cancel', id)
  await Promise.all(builds)
})

it("a deployer's command cannot preallocate disk space, and an admin's can", async (t) => {
  const files = { files: ['out'] }
  const context = lab.folder('preallocate', { 'probe.c': PROBE })
  execFileSync('cc', ['-static', '-o', 'probe', 'probe.c'], { cwd: context })
  const probe = plan([image('base:1'), local(), run(0, '/m/probe >/out', { mounts: [bind(1, '/', '/m')] })])
  const client = { folders: { context } }
  t.is((await lab.build(probe, { ...files, client })).files.out, '0 0 0')
  t.is(
    (await lab.build(probe, { ...of('shop'), client })).files.out,
    `${constants.errno.EOPNOTSUPP} ${constants.errno.EPERM} 0`,
  )
})

it("commands that do not end delay only their own stack's, which say what they wait for", async (t) => {
  const count = Math.max(2, availableParallelism())
  const stacks = Array.from({ length: count }, (_, i) => `pr-${i}`)
  await lab.host.call('applyPolicy', { isolatedStacks: ['shop', 'bank', ...stacks] })
  const hung = stacks.map((stack) =>
    lab.build(command(`echo started ${stack}.; sleep 1d`), { id: stack, scope: { stack } }),
  )
  for (const stack of stacks) await lab.host.call('untilSaid', `started ${stack}.`)
  const waiting = lab.build(command('echo second'), of('pr-0'))
  t.is((await lab.build(command('echo of a deployer'), of('shop'))).error, null)
  t.is((await lab.build(command('sleep 1.5'))).error, null)
  for (const stack of stacks) await lab.host.call('cancel', stack)
  await Promise.all(hung)
  const { vertices } = await waiting
  t.regex(
    vertices.flatMap(({ statuses }) => statuses).join(),
    /waiting for other commands of stack pr-0, .*started pr-0/,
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

  await lab.build(
    added({ ...(plans.http(at(OPEN)).steps[0] as HttpStep), url: `${at(OPEN)}/out?sig=t0ken` }),
    of('shop'),
  )
  t.notRegex(JSON.stringify(await lab.host.call('usage')), /t0ken/)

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
