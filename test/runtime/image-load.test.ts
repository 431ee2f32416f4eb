// Archives that other tools write: configs without a platform, and layouts with artifacts beside the image.
import { Readable } from 'node:stream'
import test from 'ava'
import { limitArchive } from '../../src/api/archive-limit.js'
import { digestOf } from '../../src/runtime/content/blob-store.js'
import { hostPlatform, MEDIA } from '../../src/runtime/registry/media-types.js'
import { newHost, startRegistry, streamOf, type TarEntry, tarOf } from './image-kit.js'

const LAYER = tarOf([{ name: 'a', data: 'aaa' }])
const CONFIG = { rootfs: { type: 'layers', diff_ids: [digestOf(LAYER)] } }

/** Collects the blobs of an OCI layout. */
function layout() {
  const files = new Map<string, TarEntry>()
  const blob = (mediaType: string, content: Buffer | object) => {
    const data = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content))
    const digest = digestOf(data)
    files.set(digest, { name: `blobs/sha256/${digest.slice(7)}`, data })
    return { mediaType, digest, size: data.length }
  }
  const manifest = (config: object, layer: object) =>
    blob(MEDIA.ociManifest, { schemaVersion: 2, config, layers: [layer] })
  const image = (name: string) => ({
    ...manifest(blob(MEDIA.ociConfig, CONFIG), blob(MEDIA.ociLayer, LAYER)),
    annotations: { 'io.containerd.image.name': name },
  })
  const archive = (...manifests: object[]) =>
    streamOf(
      tarOf([
        { name: 'oci-layout', data: '{}' },
        { name: 'index.json', data: JSON.stringify({ schemaVersion: 2, manifests }) },
        ...files.values(),
      ]),
    )
  return { blob, manifest, image, archive }
}

test("an image that names no platform has the host's, and restricts no service to it", async (t) => {
  const [first, second, registry] = await Promise.all([newHost(t), newHost(t), startRegistry(t)])
  const name = `${registry.host}/plain:1`
  const archive = tarOf([
    { name: 'manifest.json', data: JSON.stringify([{ Config: 'c', RepoTags: [name], Layers: ['l'] }]) },
    { name: 'c', data: JSON.stringify(CONFIG) },
    { name: 'l', data: LAYER },
  ])
  t.deepEqual(await first.images.load(streamOf(archive), {}), [name])
  await first.images.push(name, {})
  await second.images.pull(name, {})
  const id = digestOf(Buffer.from(JSON.stringify(CONFIG)))
  for (const { images } of [first, second]) t.like(await images.get(name), { id, config: hostPlatform() })
  t.deepEqual((await second.images.resolveRemote(name, {})).platforms, [])
})

test('the artifacts of a layout are skipped, and a layout without an image is refused', async (t) => {
  const { images } = await newHost(t)
  const { blob, manifest, image, archive } = layout()
  const sbom = manifest(blob('application/vnd.oci.empty.v1+json', {}), blob('application/spdx+json', { a: 1 }))
  const artifacts = [
    sbom,
    manifest(blob(MEDIA.ociConfig, CONFIG), blob('application/vnd.dev.cosign.simplesigning.v1+json', { b: 1 })),
    blob(MEDIA.ociIndex, { schemaVersion: 2, manifests: [{ ...sbom, artifactType: 'application/spdx+json' }] }),
    blob('application/xml', Buffer.from('<a/>')),
  ]
  await t.throwsAsync(images.load(archive(...artifacts), {}), { message: /lists only artifacts/ })
  const app = image('docker.io/signed/app:1')
  t.deepEqual(await images.load(archive(...artifacts, app), {}), ['signed/app:1'])
  t.is((await images.list()).length, 1)
  const damaged = blob(MEDIA.ociManifest, Buffer.from('{'))
  await t.throwsAsync(images.load(archive(app, damaged), {}), { message: /not valid JSON/ })
})

test('an untrusted archive sets only authorized tags, and changes no other image', async (t) => {
  const { images } = await newHost(t)
  const { image, archive } = layout()
  await images.load(archive(image('docker.io/other/app:1')), {})
  const before = await images.get('other/app:1')
  const authorize = (names: readonly string[]): void => {
    if (!names.every((name) => name.startsWith('own/'))) throw new Error('refused')
  }
  const load = (...tags: string[]) =>
    images.load(
      streamOf(
        tarOf([
          { name: 'oci-layout', data: '{}' },
          { name: 'index.json', data: JSON.stringify({ schemaVersion: 2, manifests: [image('other/app:2')] }) },
          {
            name: 'manifest.json',
            data: JSON.stringify(tags.map((tag) => ({ Config: 'c', RepoTags: [tag], Layers: ['l'] }))),
          },
          { name: 'c', data: JSON.stringify(CONFIG) },
          { name: 'l', data: LAYER },
        ]),
      ),
      { authorize },
    )
  await t.throwsAsync(load('own/app:1', 'other/app:1'), { message: 'refused' })
  await t.throwsAsync(load(`own/app@${digestOf(LAYER)}`), { code: 'badArchive' })
  await t.throwsAsync(images.load(archive(image('own/app:1')), { authorize }), { code: 'badArchive' })
  t.deepEqual(await images.get('other/app:1'), before)
  t.deepEqual(await load('own/app:1'), ['own/app:1'])
  const after = await images.get('other/app:1')
  t.deepEqual([after.manifest, after.repoTags.toSorted()], [before.manifest, ['other/app:1', 'own/app:1']])
})

test('an archive that one manager has no space for is refused, and loads nothing', async (t) => {
  const { images } = await newHost(t)
  const { image, archive } = layout()
  const load = (...free: number[]) => {
    const disks = free.map((freeBytes, i) => ({ hostname: `m${i + 1}`, totalBytes: 1e6, freeBytes }))
    return images.load(Readable.from(limitArchive(archive(image('own/app:1')), disks), { objectMode: false }), {})
  }
  await t.throwsAsync(load(9e5, 105_000), { message: /manager m2 has space for one of 1kB/ })
  t.deepEqual(await images.list(), [])
  t.deepEqual(await load(9e5, 5e5), ['own/app:1'])
})
