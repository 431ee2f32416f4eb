// What a pull asks of a registry, and what it takes of an index.
import { gzipSync } from 'node:zlib'
import test, { type ExecutionContext } from 'ava'
import { MEDIA } from '../../src/runtime/registry/media-types.js'
import { parsePlatform } from '../../src/runtime/registry/platform.js'
import { runsOn, variantOf } from '../../src/runtime/registry/platform-match.js'
import { type Habits, type MockRegistry, startMockRegistry } from '../support/mock-registry.js'
import { newHost, recorder, statuses, tarOf } from './image-kit.js'

type Manifest = ReturnType<MockRegistry['put']>

/** An image with one file of its platform's name. */
function image(r: MockRegistry, name: string, [architecture, variant]: readonly [string, string?]): object {
  const tar = tarOf([{ name: 'platform', data: `${architecture}/${variant ?? ''}` }])
  const diffId = r.add(tar).digest
  const config = {
    os: 'linux',
    architecture,
    ...(variant && { variant }),
    rootfs: { type: 'layers', diff_ids: [diffId] },
  }
  const manifest: Manifest = r.put(name, `${architecture}${variant ?? ''}`, MEDIA.ociManifest, {
    schemaVersion: 2,
    mediaType: MEDIA.ociManifest,
    config: { mediaType: MEDIA.ociConfig, ...r.add(Buffer.from(JSON.stringify(config))) },
    layers: [{ mediaType: `${MEDIA.ociLayer}+gzip`, ...r.add(gzipSync(tar)) }],
  })
  return { ...manifest, platform: { os: 'linux', architecture, ...(variant && { variant }) } }
}

/** What no engine runs: a signature, a chart. */
function artifact(r: MockRegistry, name: string, tag: string): Manifest {
  const empty = r.add(Buffer.from('{}'))
  return r.put(name, tag, MEDIA.ociManifest, {
    schemaVersion: 2,
    mediaType: MEDIA.ociManifest,
    config: { mediaType: 'application/vnd.cncf.helm.config.v1+json', ...empty },
    layers: [{ mediaType: 'application/vnd.cncf.helm.chart.content.v1.tar+gzip', ...empty }],
  })
}

const index = (r: MockRegistry, name: string, manifests: readonly object[]): Manifest =>
  r.put(name, 'latest', MEDIA.ociIndex, { schemaVersion: 2, mediaType: MEDIA.ociIndex, manifests })

async function registryWith(t: ExecutionContext, habits: Habits = {}): Promise<MockRegistry> {
  const r = await startMockRegistry(t, habits)
  index(r, 'x', [image(r, 'x', ['amd64']), image(r, 'x', ['arm64'])])
  return r
}
const asked = (r: MockRegistry): string[] => r.log.filter((l) => l.includes('manifests'))

test('an image that is up to date costs one HEAD, and one named by its digest nothing', async (t) => {
  const r = await registryWith(t)
  const host = await newHost(t)
  const first = await host.images.pull(`${r.host}/x`, {})
  t.is(asked(r).filter((l) => l.startsWith('GET')).length, 2)
  r.log.length = 0
  const { messages, onProgress } = recorder()
  t.is((await host.images.pull(`${r.host}/x`, { onProgress })).id, first.id)
  t.regex(statuses(messages).at(-1)!, /Image is up to date/)
  t.deepEqual(asked(r), ['HEAD /v2/x/manifests/latest'])
  r.log.length = 0
  await host.images.pull(first.repoDigests[0]!, {})
  await host.images.resolveRemote(`${r.host}/x`, {})
  t.deepEqual(asked(r), ['HEAD /v2/x/manifests/latest'])
  t.notRegex(JSON.stringify(r.log), /blobs/)
})

test('a pull reclaims space before its download, and once more if the disk still fills', async (t) => {
  const r = await registryWith(t)
  const { images } = await newHost(t)
  const { store } = images
  const requested: number[] = []
  store.reclaimSpace = async (bytes) => requested.push(bytes) > 0
  const checkSpace = () => Promise.reject(new Error('too large'))
  await t.throwsAsync(images.pull(`${r.host}/x`, { checkSpace }), { message: 'too large' })
  t.deepEqual(requested, [])

  const put = store.blobs.put.bind(store.blobs)
  store.blobs.put = (...args) =>
    requested.length === 1 ? Promise.reject(new Error('No space left on device')) : put(...args)
  await images.pull(`${r.host}/x`, {})
  t.deepEqual(
    requested.map((bytes) => (Number.isFinite(bytes) ? 'the estimate' : 'all space')),
    ['the estimate', 'all space', 'the estimate'],
  )
  t.true(requested[0]! > 0)
  await images.pull(`${r.host}/x`, {})
  t.is(requested.length, 3, 'an image that is here needs no space')
})

test('a registry that answers no HEAD, or without a digest, is asked by GET', async (t) => {
  const r = await registryWith(t, {
    before: ({ request, response }) => {
      if (request.method === 'HEAD') response.writeHead(request.url!.includes('x') ? 405 : 200).end()
      return request.method === 'HEAD'
    },
  })
  const host = await newHost(t)
  const { id } = await host.images.pull(`${r.host}/x`, {})
  t.is((await host.images.pull(`${r.host}/x`, {})).id, id)
})

test('too many requests: the registry is asked again when it said, and not at all when that is long', async (t) => {
  for (const [after, tries] of [
    ['0', 2],
    ['3600', 1],
    [undefined, 1],
  ] as const) {
    let refusals = 1
    const r = await registryWith(t, {
      before: ({ request, response }) => {
        if (!request.url!.includes('manifests') || refusals-- <= 0) return false
        response.writeHead(429, after === undefined ? {} : { 'retry-after': after })
        response.end('{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit."}]}')
        return true
      },
    })
    const host = await newHost(t)
    const pull = host.images.pull(`${r.host}/x`, {})
    if (tries === 2) await pull
    else await t.throwsAsync(pull, { message: 'toomanyrequests: You have reached your pull rate limit.' })
    t.is(asked(r).filter((l) => l.endsWith('latest')).length, tries)
  }
})

test('of an index the best that the host runs is taken, whatever lies beside it', async (t) => {
  const r = await startMockRegistry(t)
  const signature = { ...artifact(r, 'y', 'chart'), artifactType: 'application/vnd.dev.sigstore.bundle.v0.3+json' }
  const attestation = { ...artifact(r, 'y', 'chart'), platform: { os: 'unknown', architecture: 'unknown' } }
  const host = await newHost(t)
  const wanted = { os: 'linux', architecture: 'amd64', variant: 'v3' }
  for (const [platforms, taken] of [
    [[['386']], '386/'],
    [[['amd64'], ['amd64', 'v2'], ['386']], 'amd64/v2'],
    [[['amd64', 'v4'], ['amd64']], 'amd64/'],
  ] as const) {
    index(r, 'y', [signature, attestation, ...platforms.map((p) => image(r, 'y', p))])
    const got = await host.images.pull(`${r.host}/y`, { platform: wanted })
    const plan = await host.snapshots.prepare(`c${taken.replace('/', '')}`, got.id)
    t.is(Buffer.from((await host.snapshots.readFile(plan, 'platform', 99))!).toString(), taken)
  }
  index(r, 'y', [signature, attestation, image(r, 'y', ['s390x'])])
  await t.throwsAsync(host.images.pull(`${r.host}/y`, {}), { message: /^no matching manifest for linux\/[a-z0-9]+ in/ })
})

test('an image for one platform is taken whatever was asked for, with a warning', async (t) => {
  const r = await registryWith(t)
  const host = await newHost(t)
  const { messages, onProgress } = recorder()
  const wanted = { os: 'linux', architecture: 's390x' }
  await host.images.pull(`${r.host}/x:arm64`, { platform: wanted, onProgress })
  const found = `image with reference ${r.host}/x:arm64 was found`
  t.is(
    messages.at(-1)?.status,
    `WARNING: ${found} but its platform (linux/arm64) does not match the specified platform (linux/s390x)`,
  )
})

test('what is no image is reported as such, and left out where all tags are pulled', async (t) => {
  const r = await registryWith(t)
  artifact(r, 'x', 'chart')
  artifact(r, 'x', `sha256-${'a'.repeat(64)}.sig`)
  const host = await newHost(t)
  await t.throwsAsync(host.images.pull(`${r.host}/x:chart`, {}), {
    message: /^Encountered remote "application\/vnd\.cncf\.helm\.config\.v1\+json"\(unknown\) when fetching/,
  })
  const { messages, onProgress } = recorder()
  await host.images.pull(`${r.host}/x`, { allTags: true, onProgress })
  t.deepEqual((await host.images.list()).flatMap((i) => i.repoTags).sort(), [
    `${r.host}/x:amd64`,
    `${r.host}/x:arm64`,
    `${r.host}/x:latest`,
  ])
  t.deepEqual(
    messages.filter((m) => m.status?.startsWith('Skipped')).map((m) => m.id),
    ['chart'],
  )
})

test("a processor's level is read from what it can", (t) => {
  const v2 = 'cx16 lahf_lm popcnt sse4_1 sse4_2 ssse3'
  const v3 = `${v2} avx avx2 bmi1 bmi2 f16c fma abm movbe`
  for (const [flags, variant] of [
    ['sse2', ''],
    [v2, 'v2'],
    [v3, 'v3'],
    [`${v3} avx512f avx512bw avx512cd avx512dq avx512vl`, 'v4'],
    ['avx512f', ''],
  ] as const)
    t.is(variantOf('amd64', `processor\t: 0\nflags\t\t: fpu ${flags}\n`), variant)
  t.is(variantOf('arm', 'CPU architecture: 8\n'), 'v7')
  t.is(variantOf('arm', 'CPU architecture: 6\n'), 'v6')
})

test('an image runs where its platform does', (t) => {
  const on = (have: string, want: string): boolean => runsOn(parsePlatform(have)!, parsePlatform(want)!)
  for (const [have, want] of [
    ['linux/386', 'linux/amd64'],
    ['linux/amd64', 'linux/amd64/v3'],
    ['linux/arm/v6', 'linux/arm64'],
    ['linux/arm64', 'linux/arm64/v8'],
  ] as const) {
    t.true(on(have, want), `${have} on ${want}`)
    if (have !== 'linux/arm64') t.false(on(want, have), `${want} on ${have}`)
  }
})
