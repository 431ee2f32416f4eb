// Images and caches that leave this host, and what others make of them.
import { join } from 'node:path'
import type { Plan } from '../../../src/build/graph.js'
import { copy, image, local, path, plan, run, workdir } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()
const everything = { filters: {}, all: true, keepMs: 0, keepBytes: 0 }
const UUID = 'cat /proc/sys/kernel/random/uuid'

it('a cache in a directory has all steps of another host, and gives the same image', async (t) => {
  const p = plan([
    image('base:1'),
    run(0, `${UUID} > /tool; rm /etc/group`),
    run(0, `${UUID} > /own`),
    copy(2, [path(1, 'tool')], '/bin/'),
  ])
  const folder = join(lab.host.root, 'cache')
  const first = await lab.build(p, { image: named('first:1') })
  const { cache } = await lab.host.call('write', [p], { cacheTo: folder })
  await lab.host.call('removeImage', 'first:1')
  await lab.host.call('prune', everything)
  const cacheFrom = [{ type: 'local', from: folder, digest: cache } as const]
  const second = await lab.build(p, { cacheFrom, image: named('second:1') })
  t.deepEqual(ran(second), ['exporting to image'])
  t.is(second.image, first.image)
  // The stage that the result only copies from.
  const changed = plan([...p.steps.slice(0, 2), run(1, 'cat /tool; ls /etc/group')])
  await lab.host.call('prune', everything)
  const third = await lab.build(changed, { cacheFrom })
  t.deepEqual(ran(third), ['RUN cat /tool; ls /etc/group'])
  t.regex(third.vertices.at(-1)!.log, /^[0-9a-f-]{36}\n.*No such file/)
})

it('with rewrite-timestamp two builds of the same files are one image, whenever they ran', async (t) => {
  const context = lab.folder('clamped', { f: 'f' })
  const client = { folders: { context } }
  const written = []
  for (const date of ['2033-01-01', '2017-01-01']) {
    const last = run(3, `echo x > x; touch -d '${date} 00:00:00' x /bin`, { name: 'RUN' })
    const p = plan([image('base:1'), local(), copy(0, [path(1, 'f')], '/'), workdir(2, '/new'), last])
    written.push(await lab.host.call('write', [p], { client, epoch: 1_000_000_000 }))
    await lab.host.call('prune', everything)
  }
  t.is(written[0].id, written[1].id)
})

it('an image for two platforms stands for both where it was loaded; steps that they share are done once', async (t) => {
  const of = (architecture: string): Plan => {
    const platform = { os: 'linux', architecture }
    const steps = [image('base:1'), run(0, `${UUID} > /id`), copy(null, [path(1, 'id')], `/${architecture}/`)]
    const p = plan(steps)
    return { ...p, platform, config: { ...p.config, ...platform, history: [] } }
  }
  const { id, tar } = await lab.host.call('write', [of('amd64'), of('arm64')], { compression: 'zstd' })
  const text = Buffer.from(tar, 'base64').toString('latin1')
  t.is([...text.matchAll(/"mediaType":"application\/vnd.oci.image.layer.v1.tar\+zstd"/g)].length, 2)
  t.deepEqual(await lab.host.call('load', tar), ['written:1'])
  t.is((await lab.host.call('image', 'written:1')).id, id)
  // An index, and for each platform a manifest, a configuration and a layer.
  t.is((await lab.host.call('partsOf', 'written:1')).length, 7)
  const saved = await lab.host.call('save', 'written:1')
  const architectures = async (): Promise<string[]> =>
    Promise.all(
      ['linux/amd64', 'linux/arm64'].map(
        async (p) => (await lab.host.call('image', 'written:1', p)).config.architecture,
      ),
    )
  t.deepEqual(await architectures(), ['amd64', 'arm64'])
  const foreign = (await lab.host.call('image', 'written:1', 'linux/arm64')).id
  t.deepEqual(await lab.host.call('create', 'written:1', 'linux/arm64'), { image: foreign, isCalled: true })
  t.deepEqual(await architectures(), ['amd64', 'arm64'])
  await t.throwsAsync(lab.host.call('create', 'written:1', 'linux/s390x'), { message: /No such image.*does not match/ })
  const alone = await lab.host.call('save', 'written:1', 'linux/arm64')
  await lab.host.call('removeImage', foreign)
  await lab.host.call('removeImage', 'written:1')
  await lab.host.call('load', saved)
  t.is((await lab.host.call('partsOf', 'written:1')).length, 7)
  await lab.host.call('load', alone)
  t.is((await lab.host.call('image', 'written:1')).id, foreign)
})
