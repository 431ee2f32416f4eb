// Images whose layers the build cache has: they live without it, and travel as others do.
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import type { Plan } from '../../../src/build/graph.js'
import { hostPlatform } from '../../../src/runtime/index.js'
import { tarOf } from '../../runtime/image-kit.js'
import { copy, image, local, path, plan, run } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()
const everything = { filters: {}, all: true, keepMs: 0, keepBytes: 0 }

const twoSteps = (): Plan =>
  plan([
    image('base:1'),
    run(0, 'echo one > /one; mkdir /d; dd if=/dev/zero of=/d/hole bs=1 count=0 seek=1048576 2>/dev/null'),
    run(1, 'rm /one; echo two > /two'),
  ])

it('an image stays whole when the cache is pruned, and when it was saved, removed and loaded', async (t) => {
  const built = await lab.build(twoSteps(), { image: named('kept:1') })
  t.is(built.error, null)
  const records = await lab.host.call('usage')
  t.deepEqual(
    records.map((r: { isShared: boolean }) => r.isShared),
    [true, true],
  )
  t.is(records.find((r: { description: string }) => r.description.includes('two'))?.sizeBytes, 4)
  t.is((await lab.host.call('prune', everything)).length, 2)
  t.deepEqual(await lab.host.call('usage'), [])
  const look = plan([image('kept:1'), run(0, 'cat /two; ls /one')])
  t.regex((await lab.build(look)).vertices.at(-1)!.log, /^two\n.*No such file/)

  const saved = await lab.host.call('save', 'kept:1')
  await lab.host.call('prune', everything)
  await lab.host.call('removeImage', 'kept:1')
  await lab.host.call('load', saved)
  t.is((await lab.host.call('image', 'kept:1')).id, built.image)
  t.regex((await lab.build(look)).vertices.at(-1)!.log, /^two\n.*No such file/)
})

it('a removed image leaves the cache alone, and the next build gives it back', async (t) => {
  const first = await lab.build(twoSteps(), { image: named('again:1') })
  await lab.host.call('removeImage', 'again:1')
  const second = await lab.build(twoSteps(), { image: named('again:1') })
  t.deepEqual(ran(second), ['exporting to image'])
  t.is(second.image, first.image)
})

it('with SOURCE_DATE_EPOCH the same files make the same image, whenever they are copied', async (t) => {
  const context = lab.folder('epoch', { 'a/b/c': 'c\n' })
  const p = plan([local(), copy(null, [path(0, 'a')], '/new/folder/')])
  const image = { ...named('epoch:1'), epoch: 1_000_000_000 }
  const client = { folders: { context } }
  const first = await lab.build(p, { client, image })
  await lab.host.call('prune', everything)
  const second = await lab.build(p, { client, image })
  t.true(ran(second).includes(p.steps[1]!.name))
  t.is(second.image, first.image)
  const { config } = await lab.host.call('image', 'epoch:1')
  t.is(config.created, '2001-09-09T01:46:40Z')
})

it('only what changed of a large directory is copied, and old copies do not pile up', async (t) => {
  const context = lab.folder('large', Object.fromEntries([...Array(50).keys()].map((n) => [`f${n}`, `${n}`])))
  const client = { folders: { context }, sharedKey: 'large' }
  const p = plan([local(), copy(null, [path(0, '')], '/')])
  for (let n = 0; n < 20; n++) {
    writeFileSync(join(context, 'f1'), `changed ${n}`)
    const { error, files } = await lab.build(p, { client, files: ['f1', 'f49'] })
    t.is(error, null)
    t.deepEqual(files, { f1: `changed ${n}`, f49: '49' })
  }
  const records: { type: string }[] = await lab.host.call('usage')
  t.true(records.filter((r) => r.type === 'source.local').length < 40)
})

it('a small file that is copied twice is two files, each with one name', async (t) => {
  const context = lab.folder('twice', { f: 'text' })
  const twice = [copy(0, [path(1, 'f')], '/a'), copy(2, [path(1, 'f')], '/b')]
  const p = plan([image('base:1'), local(), ...twice, run(3, 'cp /a /b && stat -c %h /a > /links')])
  const { files } = await lab.build(p, { client: { folders: { context }, sharedKey: 'twice' }, files: ['links'] })
  t.deepEqual(files, { links: '1\n' })
})

it('files that a copy shares with what it was copied from are counted once', async (t) => {
  await lab.host.call('prune', everything)
  const context = lab.folder('counted', { f: 'x'.repeat(2 ** 21) })
  const p = plan([local(), copy(null, [path(0, 'f')], '/')])
  await lab.build(p, { client: { folders: { context }, sharedKey: 'counted' }, image: named('counted:1') })
  const records: { type: string; sizeBytes: number }[] = await lab.host.call('usage')
  t.deepEqual(
    records.map((r) => r.sizeBytes),
    [2 ** 20, 2 ** 20],
  )
  t.is((await lab.host.call('image', 'counted:1')).sizeBytes, 2 ** 21)
})

it('an image with an inline cache stands for its steps, and for stages that they copy from, on a host that has neither', async (t) => {
  const uuid = 'cat /proc/sys/kernel/random/uuid'
  const p = (last: string): Plan =>
    plan([
      image('base:1'),
      run(0, `${uuid} > /tool`),
      run(0, `${uuid} > /own`),
      copy(2, [path(1, 'tool')], '/bin/'),
      run(3, `echo ${last} > /last`),
    ])
  const files = ['own', 'bin/tool', 'last']
  const first = await lab.build(p('1'), { image: { ...named('inline:1'), hasInlineCache: true }, files })
  const saved = await lab.host.call('save', 'inline:1')
  await lab.host.call('removeImage', 'inline:1')
  await lab.host.call('prune', everything)
  await lab.host.call('load', saved)

  const second = await lab.build(p('1'), { cacheFrom: ['inline:1'], files, image: named('again:2') })
  t.deepEqual(ran(second), ['exporting to image'])
  t.deepEqual(second.files, first.files)
  const changed = await lab.build(p('2'), { cacheFrom: ['inline:1'], files })
  t.deepEqual(ran(changed), ['RUN echo 2 > /last'])
  t.deepEqual(changed.files, { ...first.files, last: '2\n' })
})

it('a stage whose result was pruned is not built again for those who have copied from it', async (t) => {
  const p = plan([image('base:1'), run(0, 'echo tool > /tool'), copy(0, [path(1, 'tool')], '/bin/')])
  await lab.build(p)
  const records: { id: string; description: string }[] = await lab.host.call('usage')
  const stage = records.find((r) => r.description === 'RUN echo tool > /tool')!
  await lab.host.call('prune', { ...everything, filters: { id: [stage.id] } })
  t.deepEqual(ran(await lab.build(p, { files: ['bin/tool'] })), [])
})

it('a base image that only builds have pulled is in no list, and goes with the cache; a pull by hand makes it one of all', async (t) => {
  const digest = (data: Buffer): string => `sha256:${createHash('sha256').update(data).digest('hex')}`
  const tar = tarOf([{ name: 'from-registry', data: 'yes\n' }])
  const config = Buffer.from(
    JSON.stringify({ ...hostPlatform(), config: {}, rootfs: { type: 'layers', diff_ids: [digest(tar)] } }),
  )
  const layer = gzipSync(tar)
  const described = (mediaType: string, data: Buffer) => ({ mediaType, digest: digest(data), size: data.length })
  const type = 'application/vnd.docker'
  const mediaType = `${type}.distribution.manifest.v2+json`
  const manifest = Buffer.from(
    JSON.stringify({
      schemaVersion: 2,
      mediaType,
      config: described(`${type}.container.image.v1+json`, config),
      layers: [described(`${type}.image.rootfs.diff.tar.gzip`, layer)],
    }),
  )
  const root = lab.folder('registry', { 'v2/index': '' })
  for (const [place, data] of [
    [`blobs/${digest(config)}`, config],
    [`blobs/${digest(layer)}`, layer],
    [`manifests/${digest(manifest)}`, manifest],
    ['manifests/1', manifest],
  ] as const) {
    mkdirSync(join(root, 'v2/base', place, '..'), { recursive: true })
    writeFileSync(join(root, 'v2/base', place), data)
  }
  const name = `127.0.0.1:${await lab.host.call('serve', root)}/base:1`
  const from = { ...image(`${name}@${digest(manifest)}`), manifest: described(mediaType, manifest) }
  const p = plan([from, copy(0, [path(null, '')], '/')])
  const listed = async (): Promise<boolean> => (await lab.host.call('images')).flat().includes(name)
  const count = async (): Promise<number> => (await lab.host.call('images')).length
  const before = await count()
  const built = await lab.build(p, { files: ['from-registry'] })
  t.is(built.error, null)
  t.is(built.files['from-registry'], 'yes\n')
  t.is(await count(), before)
  const records: { description: string; sizeBytes: number }[] = await lab.host.call('usage')
  t.is(records.find((r) => r.description.startsWith(`pulled from ${name}`))?.sizeBytes, 4)
  await lab.host.call('served')
  await lab.build(p)
  t.deepEqual(await lab.host.call('served'), [], 'what is here is not asked for')
  await lab.host.call('prune', everything)
  await lab.build(p)
  t.true((await lab.host.call('served')).some((r: string) => r.includes(digest(layer))))
  await lab.host.call('pull', name)
  t.true(await listed())
  await lab.host.call('prune', everything)
  t.true(await listed())
})
