// What programs beside an engine look for below its data root.
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { containersGroup } from '../../../src/daemon/cgroups.js'
import type { Container } from '../../../src/engine/container/container.js'
import type { EngineContext } from '../../../src/engine/context.js'
import {
  listDockerFiles,
  openContainersDir,
  removeDockerFiles,
  updateDockerFiles,
} from '../../../src/engine/files/dockerd-layout.js'

function dataRoot(t: ExecutionContext): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-docker-files-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

test('files that are mounted into containers lie below docker/containers, in old data roots too', async (t) => {
  for (const isOld of [false, true]) {
    const root = dataRoot(t)
    if (isOld) mkdirSync(join(root, 'containers/c1'), { recursive: true })
    if (isOld) writeFileSync(join(root, 'containers/c1/log'), 'line')
    for (let start = 0; start < 2; start++) await openContainersDir(root)
    t.is(readlinkSync(join(root, 'containers')), 'docker/containers')
    t.is(realpathSync(join(root, 'containers')), join(realpathSync(root), 'docker/containers'))
    if (isOld) t.is(readFileSync(join(root, 'containers/c1/log'), 'utf8'), 'line')
  }
})

test('cut short between its two steps the change is finished by the next start', async (t) => {
  const root = dataRoot(t)
  mkdirSync(join(root, 'docker/containers/c1'), { recursive: true })
  await openContainersDir(root)
  t.deepEqual(readdirSync(join(root, 'containers')), ['c1'])
})

test("cAdvisor finds a container's writable layer, Fluent Bit its name, and nothing is left of a removed one", async (t) => {
  const root = dataRoot(t)
  await openContainersDir(root)
  const upper = join(root, 'image/containers/c1/upper')
  const dir = join(root, 'containers/c1')
  for (const d of [upper, dir]) mkdirSync(d, { recursive: true })
  const record = {
    id: 'c1',
    name: 'web',
    createdMs: 0,
    path: 'sh',
    args: [],
    image: 'sha256:1',
    config: { Labels: { a: 'b' } },
  }
  const container = {
    id: 'c1',
    record,
    rootfs: { upper },
    dir,
    logPath: join(dir, 'c1-json.log'),
  } as unknown as Container
  const ctx = { options: { dataRoot: root } } as EngineContext
  await updateDockerFiles(ctx, container)
  record.name = 'new'
  await updateDockerFiles(ctx, container)
  const mount = readFileSync(join(root, 'image/overlay2/layerdb/mounts/c1/mount-id'), 'utf8')
  t.is(realpathSync(join(root, 'overlay2', mount, 'diff')), realpathSync(upper))
  t.like(JSON.parse(readFileSync(join(dir, 'config.v2.json'), 'utf8')), {
    Name: '/new',
    Config: { Labels: { a: 'b' } },
  })
  t.is(lstatSync(join(dir, 'config.v2.json')).mode & 0o777, 0o600)
  t.deepEqual(await listDockerFiles(root), ['c1'])
  await removeDockerFiles(root, 'c1')
  t.deepEqual(await listDockerFiles(root), [])
})

test('a container finds its id behind "docker/" in its cgroup, whatever the parent', (t) => {
  t.is(containersGroup('/shoal'), '/shoal/docker')
  t.is(containersGroup('/mine/'), '/mine/docker')
  t.is(containersGroup('/docker'), '/docker')
  t.is(containersGroup('system.slice'), 'system.slice')
})
