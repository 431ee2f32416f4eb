import test from 'ava'
import { FindImageResponse } from '#proto'
import { resolveImage } from '../../src/api/resolve-image.js'
import { notFound, nullLogger } from '../../src/common/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const remote = (digest: string) => async () =>
  ({ descriptor: { mediaType: '', digest, size: 0 }, platforms: [] }) as never
const refused = () => Promise.reject(new Error('unauthorized'))

function setUp(onNodes: Partial<FindImageResponse>) {
  const clock = new FakeClock()
  const modules = {
    clock,
    logger: nullLogger,
    cluster: {
      nodeProxy: () => ({ queryImage: async () => FindImageResponse.create({ digest: 'node', ...onNodes }) }),
    },
    engine: { images: { get: () => Promise.reject(notFound('imageNotFound', '')) } },
  }
  const resolve = (name: string, fromRegistry: () => Promise<never>) =>
    resolveImage(modules as never, name, fromRegistry)
  return { clock, resolve }
}

test("if the registry fails, a pulled image is used with a warning, and a worker's build without one", async (t) => {
  const pulled = await setUp({ isPublished: true, isFromRegistry: true }).resolve('a.test/app', refused)
  t.like(pulled, { descriptor: { digest: 'node' }, isCached: true })
  t.regex(pulled.warning!, /may be outdated: unauthorized$/)
  t.like(await setUp({ isPublished: true }).resolve('app', refused), { warning: undefined, isCached: undefined })
})

test('a built image that takes precedence over another one in a named registry gets a warning', async (t) => {
  const { resolve, clock } = setUp({})
  const built = await resolve('a.test/app', remote('other'))
  t.like(built, { descriptor: { digest: 'node' }, isCached: undefined })
  t.regex(built.warning!, /used instead of the different image in the registry/)
  for (const fromRegistry of [remote('node'), refused]) t.falsy((await resolve('a.test/app', fromRegistry)).warning)
  t.falsy((await resolve('app', remote('other'))).warning, 'Docker Hub is not asked')
  const silent = resolve('a.test/app', () => new Promise(() => {}))
  await clock.settle(10)
  await clock.advance(2_000)
  t.like(await silent, { descriptor: { digest: 'node' }, warning: undefined })
})

test("a worker's newer build is named unless it is the one that is used", async (t) => {
  const build = { workerBuildHostname: 'w1', workerBuildDigest: 'built' }
  t.regex((await setUp(build).resolve('app', refused)).warning!, /^worker w1 has a newer build of app/)
  const { resolve } = setUp({ ...build, digest: 'built', isPublished: true })
  t.falsy((await resolve('app', refused)).warning)
  t.regex((await resolve('app', remote('other'))).warning!, /^worker w1/)
})

test('an image on another node has the platforms that it reports, by tag and by digest', async (t) => {
  const { resolve } = setUp({ platforms: [{ os: 'linux', architecture: 'arm64', variant: '' }] })
  const digest = `sha256:${'a'.repeat(64)}`
  for (const name of ['app', `app@${digest}`, `a.test/app@${digest}`])
    t.deepEqual((await resolve(name, refused)).platforms, [{ os: 'linux', architecture: 'arm64' }], name)
  await t.throwsAsync(setUp({ digest: '' }).resolve(`app@${digest}`, refused), { message: 'unauthorized' })
})
