// Several containers may write into one volume at any moment: whatever they put there, nothing outside it is touched.
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { Container } from '../../../src/engine/container/container.js'
import type { MountRecord } from '../../../src/engine/container/record.js'
import type { EngineContext, HostMounts } from '../../../src/engine/context.js'
import { openInRoot, pathOf } from '../../../src/engine/mounts/open-in-root.js'
import { mountAll, populateVolumes } from '../../../src/engine/mounts/volumes.js'
import { nativeDirectory } from '../../support/native-directory.js'

function scratch(t: ExecutionContext, ...dirs: string[]): string[] {
  const root = mkdtempSync(join(tmpdir(), 'shoal-volume-'))
  t.teardown(() => rmSync(root, { recursive: true, force: true }))
  return dirs.map((d) => {
    mkdirSync(join(root, d), { recursive: true })
    return join(root, d)
  })
}

test('links that a neighbour puts into a volume while it is filled lead nowhere', async (t) => {
  const [image, volume, outside] = scratch(t, 'image/data', 'volume', 'outside') as [string, string, string]
  const names = Array.from({ length: 3000 }, (_, i) => `f${i}`)
  for (const name of names) {
    writeFileSync(join(image, name), 'of the image')
    writeFileSync(join(outside, name), 'safe')
  }
  const ctx = {
    options: { nativeDir: nativeDirectory },
    snapshots: { withView: (_id: string, fn: (root: string) => Promise<void>) => fn(join(image, '..')) },
    volumes: { mount: async () => volume, unmount: async () => {} },
  } as unknown as EngineContext
  let isDone = false
  const filled = populateVolumes(ctx, 'c', [{ destination: '/data', name: 'v' } as MountRecord]).finally(() => {
    isDone = true
  })
  while (!isDone && readdirSync(volume).length === 0) await turn()
  for (const name of names)
    try {
      symlinkSync(join(outside, name), join(volume, name))
    } catch {
      // That one has been copied.
    }
  await filled.catch(() => {}) // it may also give up
  t.deepEqual(
    names.filter((name) => readFileSync(join(outside, name), 'utf8') !== 'safe'),
    [],
  )
})

test('a part of a volume stays what was opened, and links in it stay inside', async (t) => {
  const [volume, outside] = scratch(t, 'volume', 'outside') as [string, string]
  mkdirSync(join(volume, 'etc/part'), { recursive: true })
  writeFileSync(join(volume, 'etc/part/who'), 'volume')
  mkdirSync(join(outside, 'part'))
  writeFileSync(join(outside, 'part/who'), 'outside')
  symlinkSync('/etc', join(volume, 'absolute'))
  symlinkSync('../../../../../etc', join(volume, 'up'))
  for (const path of ['etc/part', 'absolute/part', 'up/part', '../etc/part']) {
    const handle = await openInRoot(volume, path)
    t.is(readFileSync(join(pathOf(handle), 'who'), 'utf8'), 'volume', path)
    await handle.close()
  }
  const handle = await openInRoot(volume, 'etc/part')
  renameSync(join(volume, 'etc'), join(volume, 'gone'))
  symlinkSync(outside, join(volume, 'etc'))
  t.is(readFileSync(join(pathOf(handle), 'who'), 'utf8'), 'volume')
  await handle.close()
  await t.throwsAsync(openInRoot(volume, 'none'), { code: 'ENOENT' })
})

test('a container gets the part of a volume that was opened, whatever takes its name before the mount', async (t) => {
  const [part, other, execRoot] = scratch(t, 'volume/etc/part', 'outside/part', 'run') as [string, string, string]
  writeFileSync(join(part, 'who'), 'volume')
  writeFileSync(join(other, 'who'), 'outside')
  const volume = join(part, '../..')
  const mounted: string[] = []
  const mount: HostMounts['mount'] = async ({ source }) => {
    renameSync(join(volume, 'etc'), join(volume, 'gone'))
    symlinkSync(join(other, '..'), join(volume, 'etc'))
    mounted.push(readFileSync(join(source, 'who'), 'utf8'))
  }
  const ctx = {
    options: { execRoot },
    volumes: { mount: async () => volume, get: async () => ({ driver: 'local' }) },
    mounts: { mount },
  } as unknown as EngineContext
  const mounts = [{ type: 'volume', name: 'v', subpath: 'etc/part', destination: '/p', mode: '' }]
  const [given] = await mountAll(ctx, { id: 'c', record: { mounts } } as unknown as Container)
  t.deepEqual(mounted, ['volume'])
  t.true(given!.source.startsWith(execRoot), 'the runtime finds it where no container writes')
})

test('only an empty subpath is filled from the image, and a link in its place stays inside the volume', async (t) => {
  const dirs = scratch(t, 'image/data', 'volume', 'outside', 'volume/empty', 'volume/used/own')
  const [image, volume, outside] = dirs as [string, string, string]
  writeFileSync(join(image, 'seed'), '')
  writeFileSync(join(volume, 'file'), '')
  symlinkSync(outside, join(volume, 'link'))
  const ctx = {
    options: { nativeDir: nativeDirectory },
    snapshots: { withView: (_id: string, fn: (root: string) => Promise<void>) => fn(join(image, '..')) },
    volumes: { mount: async () => volume, unmount: async () => {}, get: async () => ({ driver: 'local' }) },
  } as unknown as EngineContext
  for (const subpath of ['empty', 'used', 'file', 'link', 'missing'])
    await populateVolumes(ctx, 'c', [{ destination: '/data', name: 'v', subpath } as MountRecord])
  t.deepEqual(readdirSync(join(volume, 'empty')), ['seed'])
  t.deepEqual(readdirSync(join(volume, 'used')), ['own'])
  t.deepEqual(readdirSync(outside), [])
})
