// What control groups can limit, read from trees as kernels have them.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { cgroupSupport, createHostReader, missingLimits } from '../../src/host-check/index.js'

function tree(t: ExecutionContext, files: Readonly<Record<string, string>>): string {
  const root = mkdtempSync(join(tmpdir(), 'shoal-cgroups-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

const ALL = 'cpuset cpu io memory hugetlb pids rdma misc\n'

test('version 2 with every controller lacks nothing, wherever the daemon is in it', (t) => {
  const full = tree(t, {
    'sys/fs/cgroup/cgroup.controllers': ALL,
    'proc/self/cgroup': '0::/system.slice/shoald.service\n',
    'sys/fs/cgroup/system.slice/shoald.service/memory.max': 'max\n',
    'sys/fs/cgroup/system.slice/shoald.service/memory.swap.max': 'max\n',
  })
  t.deepEqual(missingLimits(cgroupSupport(createHostReader(full))), [])
  const atTheRoot = tree(t, { 'sys/fs/cgroup/cgroup.controllers': ALL, 'proc/self/cgroup': '0::/\n' })
  t.like(cgroupSupport(createHostReader(atTheRoot)), { version: 2, swap: true, oomKillDisable: false })
  t.deepEqual(missingLimits(cgroupSupport(createHostReader(atTheRoot))), [])
})

test('version 2 on a kernel that was started without memory control, or without swap accounting', (t) => {
  const noMemory = tree(t, { 'sys/fs/cgroup/cgroup.controllers': 'cpuset cpu io pids\n' })
  t.deepEqual(missingLimits(cgroupSupport(createHostReader(noMemory))), [
    'WARNING: No memory limit support',
    'WARNING: No swap limit support',
  ])
  const noSwap = tree(t, {
    'sys/fs/cgroup/cgroup.controllers': ALL,
    'proc/self/cgroup': '0::/a\n',
    'sys/fs/cgroup/a/memory.max': 'max\n',
  })
  t.deepEqual(missingLimits(cgroupSupport(createHostReader(noSwap))), ['WARNING: No swap limit support'])
})

test('version 1 has what its hierarchies have files for, one of version 2 beside them does not count', (t) => {
  const mount = (path: string, type: string, options: string): string =>
    `30 25 0:26 / /sys/fs/cgroup/${path} rw,nosuid - ${type} cgroup rw,${options}\n`
  const root = tree(t, {
    'proc/self/mountinfo':
      mount('memory', 'cgroup', 'memory') +
      mount('cpu,cpuacct', 'cgroup', 'cpu,cpuacct') +
      mount('pids', 'cgroup', 'pids') +
      mount('unified', 'cgroup2', 'nsdelegate'),
    'sys/fs/cgroup/unified/cgroup.controllers': '',
    'sys/fs/cgroup/memory/memory.oom_control': '',
    'sys/fs/cgroup/cpu,cpuacct/cpu.shares': '',
    'sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us': '',
  })
  t.like(cgroupSupport(createHostReader(root)), {
    version: 1,
    memory: true,
    swap: false,
    cpuQuota: true,
    oomKillDisable: true,
  })
  t.deepEqual(missingLimits(cgroupSupport(createHostReader(root))), [
    'WARNING: No swap limit support',
    'WARNING: No cpuset support',
    'WARNING: No blkio throttle.read_bps_device support',
    'WARNING: No blkio throttle.write_bps_device support',
    'WARNING: No blkio throttle.read_iops_device support',
    'WARNING: No blkio throttle.write_iops_device support',
  ])
})
