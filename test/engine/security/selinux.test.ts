// SELinux labels: what each container gets, and what the OCI document says of it.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { seededRng } from '../../../src/common/index.js'
import type { HostConfig } from '../../../src/engine/api-types.js'
import type { EngineContext } from '../../../src/engine/context.js'
import { labelsFor } from '../../../src/engine/security/label-options.js'
import { Selinux } from '../../../src/engine/security/selinux.js'
import {
  checkRelabel,
  containerLabels,
  freeLevel,
  parsePolicyContexts,
  sameLabels,
  sharedLabel,
} from '../../../src/engine/spec/selinux-labels.js'

const POLICY = {
  process: 'system_u:system_r:container_t:s0',
  file: 'system_u:object_r:container_file_t:s0',
}
const CONTEXTS = `# for containers\nprocess = "${POLICY.process}"\r\ncontent = "x"\nfile = "${POLICY.file}"\nro_file = "y"\n`

/** A host whose kernel runs with SELinux, as far as files tell. */
function host(t: ExecutionContext, over: Readonly<Record<string, string>> = {}): string {
  const root = mkdtempSync(join(tmpdir(), 'shoal-selinux-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const files = {
    'sys/fs/selinux/enforce': '1',
    'proc/self/attr/current': 'system_u:system_r:initrc_t:s0\0',
    'etc/selinux/config': 'SELINUX=enforcing\nSELINUXTYPE=default\n',
    'etc/selinux/default/contexts/lxc_contexts': CONTEXTS,
    ...over,
  }
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

test('a container has the labels of the policy at a level of its own, changed as it asks', (t) => {
  t.deepEqual(parsePolicyContexts(CONTEXTS), POLICY)
  const labels = (...options: string[]) => containerLabels(POLICY, options, 's0:c1,c2')
  t.deepEqual(labels(), {
    process: 'system_u:system_r:container_t:s0:c1,c2',
    mount: 'system_u:object_r:container_file_t:s0:c1,c2',
  })
  t.deepEqual(labels('type:spc_t', 'level:s0:c7,c8', 'filetype:etc_t', 'user:u', 'role:r'), {
    process: 'u:r:spc_t:s0:c7,c8',
    mount: 'u:object_r:etc_t:s0:c7,c8',
  })
  t.deepEqual(labels('type:x_t', 'disable'), {
    process: '',
    mount: 'system_u:object_r:container_file_t:s0:c1022,c1023',
  })
  t.is(sharedLabel(labels().mount), POLICY.file)
  t.deepEqual(containerLabels(POLICY, sameLabels(labels().process), 's0:c5,c6').process, labels().process)
  for (const bad of ['type', 'color:red', 'level:', 'x'])
    t.throws(() => labels(bad), { message: new RegExp(`^bad label option "${bad}"`) }, bad)
})

test('no two containers share a level, and its categories are in order', (t) => {
  const picks = [5, 5, 9, 3, 3, 9, 1, 2]
  const taken = new Set(['s0:c3,c9'])
  t.is(
    freeLevel(taken, () => picks.shift()!),
    's0:c1,c2',
  )
  t.is(picks.length, 0)
})

test('labels are given only where they are wanted, and the kernel has a policy for containers', (t) => {
  const on = new Selinux(true, seededRng(1), host(t))
  t.true(on.isEnabled)
  t.regex(on.labels([], new Set()).process, /^system_u:system_r:container_t:s0:c\d+,c\d+$/)
  for (const off of [
    new Selinux(false, seededRng(1), host(t)),
    new Selinux(true, seededRng(1), host(t, { 'sys/fs/selinux/enforce': '' })),
    new Selinux(true, seededRng(1), host(t, { 'proc/self/attr/current': 'kernel\0' })),
    new Selinux(true, seededRng(1), host(t, { 'etc/selinux/default/contexts/lxc_contexts': '' })),
  ]) {
    t.false(off.isEnabled)
    t.deepEqual(off.labels(['nonsense'], new Set()), { process: '', mount: '' })
  }
  t.is(new Selinux(false, seededRng(1), '/nonexistent').warning, '')
  t.regex(new Selinux(true, seededRng(1), '/nonexistent').warning, /selinux-enabled has no effect/)
})

test('who sees the processes of the host is not confined, who shares those of a container has its labels', (t) => {
  const process = 'system_u:system_r:container_t:s0:c1,c2'
  const ctx = {
    selinux: new Selinux(true, seededRng(1), host(t)),
    registry: { all: () => [], find: () => ({ record: { labels: { process } } }) },
  } as unknown as EngineContext
  const given = (h: HostConfig) => ({ ...labelsFor(ctx, h), options: h.SecurityOpt })
  t.like(given({ PidMode: 'host' }), { process: '', options: ['label=disable'] })
  t.like(given({ Privileged: true, SecurityOpt: ['seccomp=unconfined'] }), {
    options: ['seccomp=unconfined', 'label=disable'],
  })
  t.like(given({ Privileged: true, SecurityOpt: ['label=type:x_t'] }), { options: ['label=type:x_t'] })
  t.like(given({ PidMode: 'container:a', IpcMode: 'container:a' }), { process })
  t.is(given({}).options, undefined)
})

test('directories that the host itself needs keep their labels', (t) => {
  for (const path of ['/', '/etc', '/etc/', '/usr', '/var/lib', '/home'])
    t.throws(() => checkRelabel(path), { message: /^SELinux relabeling of .* is not allowed/ }, path)
  for (const path of ['/srv/data', '/home/me', '/var/lib/shoal/volumes/x/_data', '/etcetera'])
    t.notThrows(() => checkRelabel(path), path)
})
