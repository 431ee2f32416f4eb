import test from 'ava'
import { checkBtrfs } from '../../src/host-check/rules/btrfs.js'

async function check(files: Record<string, string>, { hasBtrfs = true, hasPrograms = true } = {}): Promise<string> {
  const reader = {
    text: (path: string) => files[path] ?? null,
    list: () => ['loop-control', ...(hasBtrfs ? ['btrfs-control'] : [])],
    link: () => null,
    run: async () => (hasPrograms ? 'btrfs-progs v6.2' : null),
  }
  return (await checkBtrfs(reader, '/var/lib/shoal')).map((f) => `${f.severity}: ${f.message}`).join()
}

test('the remedy fits the distribution', async (t) => {
  for (const [release, hasBtrfs, expected] of [
    ['ID=debian', false, /"apt install btrfs-progs"/],
    ['ID=fedora', true, /"dnf install btrfs-progs"/],
    ['ID="rhel"\nID_LIKE="fedora"', false, /RHEL and its rebuilds/],
    ['ID="rocky"\nID_LIKE="rhel centos fedora"', false, /RHEL and its rebuilds/],
    ['ID="almalinux"\nID_LIKE="rhel centos fedora"', true, /"dnf install btrfs-progs"/],
  ] as const)
    t.regex(await check({ '/etc/os-release': release }, { hasBtrfs, hasPrograms: false }), expected)
})

test('larger pages need a kernel whose btrfs has 4 KiB blocks on them', async (t) => {
  for (const [release, kib, expected] of [
    ['5.10.0-32-arm64', 4, /is installed/],
    ['5.14.0', 64, /needs Linux 5\.15/],
    ['5.15.0', 64, /is installed/],
    ['5.15.0', 16, /needs Linux 5\.19/],
    ['6.1.0', 16, /is installed/],
  ] as const) {
    const smaps = `Size:     128 kB\nKernelPageSize:     ${kib} kB\n`
    t.regex(await check({ '/proc/sys/kernel/osrelease': release, '/proc/self/smaps': smaps }), expected)
  }
})

test('volumes on ZFS are a warning', async (t) => {
  const root = '1 0 0:25 / / rw - zfs rpool/ROOT rw\n'
  t.regex(await check({ '/proc/self/mountinfo': root }), /^warning: .* ZFS, where a shoal.size is not reserved/)
  const zvol = '2 1 230:0 / /var/lib/shoal/volumes rw - ext4 /dev/zd0 rw\n'
  t.regex(await check({ '/proc/self/mountinfo': root + zvol }), /^ok/)
})
