// What confines a container: --security-opt, the default AppArmor profile, and when it is loaded.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Logger } from '../../../src/common/log.js'
import { AppArmor } from '../../../src/engine/security/apparmor.js'
import { allBut, profileText } from '../../../src/engine/security/apparmor-profile.js'
import { ineffectiveOptionWarnings, parseSecurity } from '../../../src/engine/security/security-options.js'

/** A host whose parser "loads" by adding a line to apparmorfs. */
function host(t: ExecutionContext, { loaded = '' }: { readonly loaded?: string } = {}) {
  const root = mkdtempSync(join(tmpdir(), 'shoal-apparmor-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const dir = join(root, 'fs')
  mkdirSync(dir)
  const profiles = join(dir, 'profiles')
  writeFileSync(profiles, loaded)
  const texts: string[] = []
  const warnings: string[] = []
  const fault: { error: Error | null } = { error: null }
  const logger = { warn: (message: string) => warnings.push(message) } as unknown as Logger
  const apparmor = new AppArmor(logger, {
    dir,
    policyDir: root,
    load: async (text) => {
      if (fault.error) throw fault.error
      texts.push(text)
      writeFileSync(profiles, 'shoal-default (enforce)\n')
    },
  })
  return { apparmor, profiles, texts, warnings, fault, root }
}

test('each container has the default profile, unless it is privileged or names another', async (t) => {
  const { apparmor, texts } = host(t)
  await apparmor.start()
  t.is(texts.length, 1)
  t.is(await apparmor.profileFor('', false), 'shoal-default')
  t.is(await apparmor.profileFor('docker-default', false), 'shoal-default')
  t.is(await apparmor.profileFor('docker-default', true), 'shoal-default')
  t.is(await apparmor.profileFor('', true), 'unconfined')
  t.is(await apparmor.profileFor('unconfined', false), 'unconfined')
  t.is(await apparmor.profileFor('mine', true), 'mine')
  t.is(texts.length, 1, 'it is loaded once')
})

test('a profile that others took away is loaded again, once for all who start at that moment', async (t) => {
  const { apparmor, texts, profiles } = host(t, { loaded: 'my-shoal-default (enforce)\nshoal-default-2 (complain)\n' })
  t.deepEqual(await Promise.all([1, 2, 3].map(() => apparmor.profileFor('', false))), Array(3).fill('shoal-default'))
  t.is(texts.length, 1)
  writeFileSync(profiles, '')
  t.is(await apparmor.ensureLoaded('shoal-default'), 'shoal-default')
  t.is(texts.length, 2)
})

test('without a parser containers run unconfined, which is said once and is over when it is there', async (t) => {
  const { apparmor, warnings, fault } = host(t)
  fault.error = Object.assign(new Error('spawn apparmor_parser ENOENT'), { code: 'ENOENT' })
  await apparmor.start()
  t.is(await apparmor.profileFor('', false), 'unconfined')
  t.deepEqual(warnings, [
    'containers run without an AppArmor profile: apparmor_parser not found; install the package apparmor',
  ])
  t.is(apparmor.warning, warnings[0])
  fault.error = new Error('syntax error\nat line 3\n')
  t.is(await apparmor.profileFor('', false), 'unconfined')
  t.regex(warnings[1]!, /apparmor_parser failed: syntax error; at line 3$/)
  fault.error = null
  t.is(await apparmor.profileFor('', false), 'shoal-default')
  t.is(apparmor.warning, '')
})

test('where the host has no AppArmor no profile is named, and a user who asked for one is warned', async (t) => {
  const { apparmor, texts, profiles } = host(t)
  rmSync(profiles)
  await apparmor.start()
  t.is(await apparmor.profileFor('mine', false), '')
  t.is(texts.length, 0)
  const warnings = (...SecurityOpt: string[]) =>
    ineffectiveOptionWarnings(parseSecurity({ SecurityOpt }), { apparmor: false, selinux: false })
  t.deepEqual(warnings('apparmor=unconfined', 'label=disable', 'label:disable', 'disable'), [])
  t.deepEqual(warnings('apparmor=mine', 'label=type:t', 'label=level:s0'), [
    'The AppArmor profile "mine" has no effect: AppArmor is not enabled on this host.',
    'The label "type:t level:s0" has no effect: SELinux is not enabled on this host, or the daemon runs without --selinux-enabled.',
  ])
})

test('security options are read as dockerd reads them', (t) => {
  const parse = (...SecurityOpt: string[]) => parseSecurity({ SecurityOpt })
  t.like(parse('apparmor:a/b', 'label=level:s0:c1,c2'), { apparmor: 'a/b', labels: ['level:s0:c1,c2'] })
  t.like(parse('no-new-privileges=1', 'writable-cgroups'), { noNewPrivileges: true, writableCgroups: true })
  t.like(parse('writable-cgroups=F'), { writableCgroups: false, noNewPrivileges: false })
  t.like(parse(), { apparmor: '', labels: [], writableCgroups: null, openSystemPaths: false })
  for (const bad of ['apparmor', 'label', 'no-new-privileges=yes', 'nothing=1', '', 'systempaths=x'])
    t.throws(() => parse(bad), { message: `invalid --security-opt 2: "${bad}"` }, bad)
})

/** AppArmor's patterns, as far as the profile has them. */
const matches = (patterns: readonly string[], path: string): boolean =>
  patterns.some((p) => new RegExp(`^${p.replaceAll('**', '.*')}$`).test(path))

test('of /proc and /sys a container may write only what is its own', (t) => {
  const denied = [...profileText({ daemon: 'unconfined', abi: true }).matchAll(/deny (\S+) (\w+),/g)]
    .filter(([, pattern, access]) => pattern!.startsWith('/') && access!.includes('w'))
    .flatMap(([, pattern]) => {
      const [, before = '', choices = '', after = ''] = /^([^{]*)(?:\{(.*)\}(.*))?$/.exec(pattern!) ?? []
      return choices === '' ? [before] : choices.split(',').map((c) => before + c + after)
    })
  for (const path of [
    ...['/proc/1/oom_score_adj', '/proc/4711/attr/exec', '/proc/sys/kernel/shmmax', '/proc/sys/kernel/sem'],
    ...['/sys/fs/cgroup/memory.max', '/sys/fs/cgroup/a/b', '/tmp/proc/uptime', '/data/sys/x'],
  ])
    t.false(matches(denied, path), path)
  for (const path of [
    ...[
      '/proc/sysrq-trigger',
      '/proc/kcore',
      '/proc/uptime',
      '/proc/stat',
      '/proc/bus/pci/00',
      '/proc/irq/1/smp_affinity',
    ],
    ...[
      '/proc/sys/vm/swappiness',
      '/proc/sys/kernel/core_pattern',
      '/proc/sys/kernel/sysrq',
      '/proc/sys/kernel/modprobe',
    ],
    ...['/proc/sys/kernel/sched_rt_runtime_us', '/proc/sys/kernel/keys/maxkeys', '/proc/sys/net/core/somaxconn'],
    ...['/proc/sys/fs/binfmt_misc/register', '/proc/sysvipc/shm', '/proc/scsi/scsi'],
    ...[
      '/sys/kernel/uevent_helper',
      '/sys/fs/bpf/x',
      '/sys/fs/selinux/enforce',
      '/sys/firmware/efi/efivars/x',
      '/sys/power/state',
    ],
  ])
    t.true(matches(denied, path), path)
  t.deepEqual(allBut('/a/', ['b#', 'bc']), ['/a/[^b]**', '/a/b[^0-9c]**'])
})

test("the profile lets the daemon's own signals in, whatever it runs under", (t) => {
  const plain = profileText({ daemon: 'unconfined', abi: false })
  t.notRegex(plain, /^abi /m)
  t.is(plain.match(/signal \(receive\) peer=unconfined,/g)?.length, 1)
  t.regex(
    profileText({ daemon: '/usr/bin/my shoald', abi: true }),
    /abi <abi\/3\.0>,[\s\S]*peer="\/usr\/bin\/my shoald",/,
  )
})
