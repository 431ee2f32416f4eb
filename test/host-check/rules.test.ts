// Each rule on the facts of hosts that people have: one line with cause and remedy, and nothing where all is well.
import test, { type ExecutionContext } from 'ava'
import { checkHost, type Finding, findingLines, type HostReader } from '../../src/host-check/index.js'
import { checkAppArmor } from '../../src/host-check/rules/apparmor.js'
import { checkCgroups, readCgroups } from '../../src/host-check/rules/cgroups.js'
import { checkClock } from '../../src/host-check/rules/clock.js'
import { checkDisk, mountOf } from '../../src/host-check/rules/disk.js'
import { checkNameServers, readNameServers } from '../../src/host-check/rules/dns.js'
import { checkFirewall } from '../../src/host-check/rules/firewall.js'
import { checkKernel, readKernel } from '../../src/host-check/rules/kernel.js'
import { checkPorts, type RequiredPort, readPorts } from '../../src/host-check/rules/ports.js'
import { checkSockets, readStaleSockets } from '../../src/host-check/rules/sockets.js'

/** A host of these files, links and programs. */
function host(
  files: Readonly<Record<string, string>>,
  programs: Readonly<Record<string, string>> = {},
  links: Readonly<Record<string, string>> = {},
): HostReader {
  const paths = [...Object.keys(files), ...Object.keys(links)]
  return {
    text: (path) => files[path] ?? null,
    link: (path) => links[path] ?? null,
    list: (dir) => [
      ...new Set(paths.filter((p) => p.startsWith(`${dir}/`)).map((p) => p.slice(dir.length + 1).split('/')[0]!)),
    ],
    run: async (program, ...args) => programs[[program, ...args].join(' ')] ?? programs[program] ?? null,
  }
}

const lines = (all: readonly Finding[]): string => findingLines(all, false)
const says = (t: ExecutionContext, all: readonly Finding[], ...expected: RegExp[]): void => {
  const text = lines(all)
  for (const e of expected) t.regex(text, e)
  t.is(text.split('\n').length - 1, expected.length, text)
}

const RELEASE = '6.12.1-amd64'
const kernelFiles = (modules: readonly string[], config = ''): Record<string, string> => ({
  '/proc/sys/kernel/osrelease': `${RELEASE}\n`,
  '/proc/modules': 'ext4 1 0 - Live 0x0\n',
  [`/lib/modules/${RELEASE}/modules.dep`]: modules.map((m) => `kernel/x/${m}.ko.xz: \n`).join(''),
  ...(config === '' ? {} : { [`/boot/config-${RELEASE}`]: config }),
})
const MODULES = ['overlay', 'veth', 'bridge', 'nf_tables', 'nft_chain_nat', 'nft_ct', 'vxlan', 'esp4', 'macvlan']

test('kernel: its modules, its configuration, its age', (t) => {
  const judge = (files: Record<string, string>): Finding[] => checkKernel(readKernel(host(files)))
  says(t, judge(kernelFiles(MODULES)))
  const without = (name: string): string[] => MODULES.filter((m) => m !== name)
  says(
    t,
    judge(kernelFiles(without('overlay'))),
    /^fault: kernel: the module overlay, which images .*modules-extra-6\.12/m,
  )
  says(
    t,
    judge(kernelFiles(without('vxlan'))),
    /^warning: kernel: the module vxlan, which a swarm's overlay networks need/m,
  )
  says(t, judge(kernelFiles(without('esp4'))))
  says(
    t,
    judge(
      kernelFiles(MODULES, 'CONFIG_PID_NS=y\nCONFIG_NET_NS=y\nCONFIG_CGROUPS=y\n# CONFIG_SECCOMP_FILTER is not set\n'),
    ),
    /^fault: kernel: this kernel has no SECCOMP_FILTER, .*CONFIG_SECCOMP_FILTER$/m,
  )
  says(
    t,
    judge({ '/proc/sys/kernel/osrelease': '4.19.0-21-amd64\n' }),
    /^fault: kernel: Linux 4\.19\.0.* too old; install 5\.10/,
  )
  says(
    t,
    judge({ '/proc/sys/kernel/osrelease': RELEASE, '/proc/modules': 'ext4 1 0 - Live 0x0\n' }),
    /^warning: kernel: the modules of the running kernel 6\.12\.1-amd64 are missing, .*restart the host/,
  )
  says(t, judge({ '/proc/sys/kernel/osrelease': RELEASE }))
})

test('cgroups: missing controllers and a unit without delegation', (t) => {
  const support = {
    ...{
      version: 2 as const,
      memory: true,
      swap: true,
      swappiness: false,
      oomKillDisable: false,
      cpuQuota: true,
      cpuShares: true,
    },
    ...{ cpuset: true, pids: true, ioWeight: true },
    ...{ ioReadBps: true, ioWriteBps: true, ioReadIops: true, ioWriteIops: true },
  }
  const judge = (over: Partial<typeof support>, isDelegated: boolean | null = null) =>
    checkCgroups({ isMounted: true, support: { ...support, ...over }, isDelegated })
  says(t, judge({}, true))
  says(t, judge({ memory: false, swap: false }), /^warning: .*--memory has no effect; add cgroup_enable=memory/)
  says(t, judge({ swap: false }), /swapaccount=1/)
  says(t, judge({ pids: false, cpuset: false }, false), /missing: pids.*, cpuset/, /Delegate=yes.*systemctl cat/)
  says(t, checkCgroups({ isMounted: false, support, isDelegated: null }), /^fault: .*mount -t cgroup2/)
})

test("cgroups: delegation is asked of the containers' unit, not of the daemon's", async (t) => {
  const show = (unit: string): string => `systemctl show ${unit}.service --property=LoadState,Delegate`
  const isDelegated = async (containers: string) => {
    const programs = { [show('shoald')]: 'LoadState=loaded\nDelegate=no\n', [show('shoal-containers')]: containers }
    return (await readCgroups(host({}, programs))).isDelegated
  }
  t.is(await isDelegated('LoadState=not-found\nDelegate=no\n'), null)
  t.is(await isDelegated('LoadState=loaded\nDelegate=yes\n'), true)
  t.is(await isDelegated('LoadState=loaded\nDelegate=no\n'), false)
})

test('sockets: a container that mounts a replaced socket is named, with the command for it or for its service', (t) => {
  const mounted = (root: string): string => `70 60 0:25 ${root} /sock rw - tmpfs tmpfs rw\n`
  const look = host({
    '/proc/1/mountinfo': mounted('/shoal/my\\040api.sock//deleted'),
    '/proc/2/mountinfo': mounted('/shoal/my\\040api.sock//deleted'),
    '/proc/3/mountinfo': mounted('/shoal/my\\040api.sock') + mounted('/etc/app.conf//deleted'),
  })
  const source = '/run/shoal/my api.sock'
  const stale = readStaleSockets(look, [
    { container: 'portainer', service: null, pid: 1, source },
    { container: 'proxy.1.abc', service: 'proxy', pid: 2, source },
    { container: 'restarted', service: null, pid: 3, source },
    { container: 'ended', service: null, pid: 4, source },
  ])
  says(t, checkSockets(stale), /^fault: .*portainer.*\(shoal restart portainer\)/, /service update --force proxy\)/)
})

test('disk: room, inodes, and file systems that carry no layers', (t) => {
  const good = {
    ...{ path: '/var/lib/shoal', freeBytes: 50 * 2 ** 30, freeInodes: 1e7 as number | null, fileSystem: 'ext4' },
    ...{ mountPoint: '/', mountOptions: ['rw', 'relatime'], hasEntryTypes: true },
  }
  const judge = (over: Partial<typeof good>): Finding[] => checkDisk({ ...good, ...over })
  says(t, judge({}))
  says(t, judge({ freeInodes: null, fileSystem: 'btrfs', mountOptions: ['rw', 'nodev', 'nosuid'] }))
  says(t, judge({ freeBytes: 2 ** 30 }), /^warning: disk: 1\.0 GiB are free at \/var\/lib\/shoal; .*system prune/)
  says(t, judge({ freeBytes: 1000 }), /^fault: /)
  says(t, judge({ freeInodes: 20_000 }), /^warning: disk: 20000 inodes/)
  says(t, judge({ freeInodes: 3 }), /^fault: /)
  for (const fileSystem of ['nfs4', 'fuse.sshfs', 'overlay', 'vfat', 'cifs'])
    says(t, judge({ fileSystem }), /^fault: disk: .* cannot store container layers; .*--data-root/)
  says(t, judge({ fileSystem: 'xfs', hasEntryTypes: false }), /^fault: .*ftype=0.*mkfs\.xfs/)
  says(t, judge({ mountOptions: ['ro'] }), /^fault: .*read-only/)
  says(t, judge({ mountPoint: '/var', mountOptions: ['rw', 'noexec'] }), /^warning: .*mount -o remount,exec \/var$/m)
})

test('the mount of a path is the last one on the longest way to it', (t) => {
  const line = (point: string, type: string, options = 'rw'): string => `1 1 8:1 / ${point} ${options} - ${type} x rw\n`
  const info =
    line('/', 'ext4') +
    line('/var', 'xfs') +
    line('/var/lib', 'nfs', 'ro') +
    line('/var/lib', 'btrfs') +
    line('/va\\040r', 'vfat')
  t.like(mountOf(info, '/var/lib/shoal'), { fileSystem: 'btrfs', mountPoint: '/var/lib', mountOptions: ['rw'] })
  t.is(mountOf(info, '/var/library').fileSystem, 'xfs')
  t.is(mountOf(info, '/va r/x').fileSystem, 'vfat')
  t.is(mountOf(info, '/srv').fileSystem, 'ext4')
})

test('firewall: those that the daemon opens for its containers are no fault, unless that is disabled', (t) => {
  const facts = {
    ...{ isManaged: true, setsForwarding: true, isForwarding: false, drops: true, hasBusctl: true },
    bridge: 'shoal0',
    firewalls: ['ufw', 'firewalld'] as const,
  }
  says(t, checkFirewall(facts))
  t.regex(findingLines(checkFirewall(facts), true), /ok: firewall: ufw and firewalld: the daemon adds rules/)
  says(
    t,
    checkFirewall({ ...facts, isManaged: false }),
    /drops by default and "iptables" is false.*iptables -I FORWARD -i shoal0 -j ACCEPT; iptables -I FORWARD -o shoal0 /,
  )
  says(t, checkFirewall({ ...facts, setsForwarding: false }), /net\.ipv4\.ip_forward=1/)
  says(t, checkFirewall({ ...facts, hasBusctl: false }), /firewalld is running, but busctl/)
})

test('name servers: none is a warning, those on the loopback are asked by the daemon', (t) => {
  const judge = (text: string | null, configured: string[] = []): Finding[] =>
    checkNameServers(readNameServers(host(text === null ? {} : { '/etc/resolv.conf': text }), configured))
  says(t, judge('search lan\n# nameserver 1.1.1.1\r\n'), /names no server: .*"dns" in/)
  says(t, judge(null), /\/etc\/resolv\.conf is missing/)
  says(t, judge('nameserver 127.0.0.53\r\noptions edns0\r\n'))
  says(t, judge(null, ['9.9.9.9']))
})

test('clock: before this program was made, apart from the managers, or kept by nobody', (t) => {
  const builtMs = Date.parse('2026-06-01')
  const at = (now: string, manager: string | null = null, synchronised: boolean | null = null): Finding[] =>
    checkClock({
      nowMs: Date.parse(now),
      builtMs,
      isSynchronised: synchronised,
      manager: manager === null ? null : { address: '10.0.0.1:2377', nowMs: Date.parse(manager) },
    })
  says(t, at('1970-01-01'), /^fault: clock: this host's clock says 1970-01-01T00:00:00Z, which is before .*timedatectl/)
  says(t, at('2026-07-01T00:00:00Z', '2026-07-01T00:00:05Z', true))
  says(
    t,
    at('2026-07-01T00:00:00Z', '2026-07-01T00:05:00Z'),
    /^warning: .*manager at 10\.0\.0\.1:2377 2026-07-01T00:05:00Z/,
  )
  says(t, at('2036-07-01', '2026-07-01'), /^fault: /)
  says(t, at('2026-07-01', null, false), /^warning: .*is not synchronized/)
})

test('ports: who has them, unless it is the daemon, systemd for it, or the kernel', (t) => {
  const want = (port: number, isForLater = false, protocol: 'tcp' | 'udp' = 'tcp'): RequiredPort => ({
    ...{ protocol, port, isForLater },
    ...{ use: 'the API', flag: '--host' },
  })
  const row = (port: number, state: string, inode: number): string =>
    `   0: 00000000:${port.toString(16).toUpperCase().padStart(4, '0')} 00000000:0000 ${state} 00000000:00000000 00:00000000 00000000     0        0 ${inode} 1 0 100 0 0 10 0\n`
  const look = host(
    {
      '/proc/net/tcp': `  sl  local_address\n${row(2377, '0A', 11)}${row(9000, '01', 12)}${row(9001, '0A', 13)}${row(9002, '0A', 99)}`,
      '/proc/net/tcp6': `  sl  local_address\n${row(2376, '0A', 14)}`,
      '/proc/net/udp': `  sl  local_address\n${row(4789, '07', 15)}`,
      '/proc/812/comm': 'dockerd\n',
      '/proc/812/cmdline': '/usr/bin/dockerd\0-H\0fd://\0',
      '/proc/900/cmdline': 'node\0/usr/lib/shoal/build/src/daemon/main.js\0',
    },
    {},
    { '/proc/812/fd/7': 'socket:[11]', '/proc/900/fd/9': 'socket:[13]', '/proc/1/fd/40': 'socket:[14]' },
  )
  const judge = (...wanted: RequiredPort[]): Finding[] => checkPorts(readPorts(look, wanted))
  says(
    t,
    judge(want(2377)),
    /^fault: ports: port 2377\/tcp, for the API, is taken by dockerd \(process 812\); .*--host$/m,
  )
  says(t, judge(want(2377, true)), /^warning: /)
  says(t, judge(want(9000), want(9001), want(2376), want(4789, false, 'udp'), want(1)))
  says(t, judge(want(9002)), /is taken; stop/)
})

test('apparmor: only a host that has it on needs the parser', (t) => {
  says(t, checkAppArmor({ isEnabled: true, hasParser: true }))
  says(t, checkAppArmor({ isEnabled: false, hasParser: false }))
  says(t, checkAppArmor({ isEnabled: true, hasParser: false }), /install the package apparmor/)
})

test('a rule that fails is a warning, and the others go on', async (t) => {
  const broken = host(kernelFiles(MODULES))
  const all = await checkHost(
    {
      ...{ dataRoot: '/', dns: ['1.1.1.1'], packetRules: true, forwarding: true, ports: [], nowMs: 1, builtMs: 0 },
      bridge: 'shoal0',
      managerTime: () => Promise.reject(new Error('no way')),
    },
    broken,
  )
  t.regex(lines(all), /^warning: clock: check failed: no way$/m)
  t.deepEqual(
    [...new Set(all.map((f) => f.check))],
    [
      'kernel',
      'cgroups',
      'disk',
      'firewall',
      'name servers',
      'clock',
      'ports',
      'apparmor',
      'haproxy',
      'restic',
      'btrfs',
      'other engines',
    ],
  )
})
