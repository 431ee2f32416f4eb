import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { moveKeeperToLeaf, planCgroups } from '../../src/daemon/cgroups.js'
import { isSlice, slicePath } from '../../src/runtime/index.js'

const SYSTEMD = ['native.cgroupdriver=systemd']
const CGROUPFS = ['native.cgroupdriver=cgroupfs']

test('groups are made where the machine wants them, and elsewhere only where somebody says so', (t) => {
  const own = '/shoal.slice/shoal-containers.service/containers'
  for (const [options, parent, root, cgroupDriver, cgroupParent] of [
    [[], '', null, 'cgroupfs', '/shoal'],
    [CGROUPFS, '', null, 'cgroupfs', '/shoal'],
    [[], '/lab/m1', null, 'cgroupfs', '/lab/m1'],
    [[], '', '', 'cgroupfs', own],
    [[], '', '/system.slice/docker-1.scope', 'cgroupfs', `/system.slice/docker-1.scope${own}`],
    [CGROUPFS, '', '', 'cgroupfs', own],
    [[], '/lab/m1', '', 'cgroupfs', '/lab/m1'],
    [[], 'db.slice', '', 'cgroupfs', 'db.slice'],
    [SYSTEMD, '', '', 'systemd', 'system.slice'],
    [SYSTEMD, 'a-b.slice', '', 'systemd', 'a-b.slice'],
    [[...SYSTEMD, ...CGROUPFS], '', null, 'cgroupfs', '/shoal'],
  ] as const)
    t.deepEqual(planCgroups(options, parent, root), { cgroupDriver, cgroupParent }, `${options} ${parent} ${root}`)
})

test('an unsupported setting is refused with its value and what to use', (t) => {
  for (const [options, parent, root, message] of [
    [SYSTEMD, '', null, /systemd with cgroup v2 does not manage this host; use native.cgroupdriver=cgroupfs/],
    [SYSTEMD, '/shoal', '', /"\/shoal": cgroup-parent for systemd cgroup should be a valid slice named as "xxx.slice"/],
    [['native.umask=normal'], '', '', /exec-opt "native.umask=normal" is not supported: use native.cgroupdriver=/],
  ] as const)
    t.throws(() => planCgroups(options, parent, root), { message })
})

test('a slice lies in those that its name begins with', (t) => {
  t.is(slicePath('a-b-c.slice'), '/a.slice/a-b.slice/a-b-c.slice')
  t.is(slicePath('-.slice'), '')
  for (const name of ['a.slice', 'a-b.slice', '-.slice', 'my_db.slice']) t.true(isSlice(name), name)
  for (const name of ['.slice', 'a--b.slice', '-a.slice', 'a-.slice', '/a.slice', 'a/b.slice', 'a.scope', ''])
    t.false(isSlice(name), name)
})

test("a process in the delegated service's own cgroup moves to a leaf, after the controllers are disabled", (t) => {
  for (const [procs, controllers, expected] of [
    ['565\n', '', { moved: '565', subtreeControl: '' }],
    ['565\n', 'cpuset cpu pids\n', { moved: '565', subtreeControl: '-cpuset -cpu -pids' }],
    ['', 'cpu memory\n', { moved: null, subtreeControl: 'cpu memory\n' }],
  ] as const) {
    const service = mkdtempSync(join(tmpdir(), 'cgroup-'))
    t.teardown(() => rmSync(service, { recursive: true }))
    const read = (file: string): string | null =>
      existsSync(join(service, file)) ? readFileSync(join(service, file), 'utf8') : null
    writeFileSync(join(service, 'cgroup.procs'), procs)
    writeFileSync(join(service, 'cgroup.subtree_control'), controllers)
    moveKeeperToLeaf(service)
    t.deepEqual({ moved: read('keeper/cgroup.procs'), subtreeControl: read('cgroup.subtree_control') }, expected)
  }
})
