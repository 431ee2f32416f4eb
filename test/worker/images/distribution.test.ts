import test from 'ava'
import { FindImageResponse } from '#proto'
import { notFound, systemClock } from '../../../src/common/index.js'
import { nullLogger } from '../../../src/common/log.js'
import { ImageDistribution } from '../../../src/worker/images/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

test('an image that neither the registry nor a node has: the error names both', async (t) => {
  const images = new ImageDistribution({
    clock: systemClock,
    logger: nullLogger,
    swarm: () => ({ nodeId: 'n1' }) as never,
    images: {} as never,
    transport: { find: async () => FindImageResponse.create({}) } as never,
    server: () => ({ close() {} }) as never,
  })
  const fetching = images.fetch(`app@sha256:${'a'.repeat(64)}`, {}, async () => {
    throw notFound('noSuchImage', 'No such image: app')
  })
  const error = await t.throwsAsync(fetching, { message: 'No such image: app (and no node has the image)' })
  t.like(error, { kind: 'notFound', code: 'noSuchImage' })
})

test('a fetched image is outdated if the managers have another build; an own build is not', async (t) => {
  const isOutdated = (here: object, found: Partial<FindImageResponse> | null) =>
    new ImageDistribution({
      clock: systemClock,
      logger: nullLogger,
      swarm: () => ({ nodeId: 'n1' }) as never,
      images: { share: { find: async () => ({ digest: 'old', isPulled: true, ...here }) } } as never,
      transport: {
        find: async () => (found ? FindImageResponse.create(found) : Promise.reject(new Error('no leader'))),
      } as never,
      server: () => ({ close() {} }) as never,
    }).isOutdated('app')
  t.true(await isOutdated({}, { digest: 'new' }))
  t.true(await isOutdated({ isPublished: true }, { digest: 'new' }))
  t.false(await isOutdated({ isPublished: true }, { digest: 'new', isPublished: true }))
  t.false(await isOutdated({ isPulled: false }, { digest: 'new' }))
  for (const found of [{ digest: 'old' }, {}, null]) t.false(await isOutdated({}, found))
})

test('a task starts from the local image if the managers do not answer in time', async (t) => {
  const clock = new FakeClock()
  const isOutdated = new ImageDistribution({
    clock,
    logger: nullLogger,
    swarm: () => ({ nodeId: 'n1' }) as never,
    images: { share: { find: async () => ({ isPulled: true }) } } as never,
    transport: { find: () => new Promise(() => {}) } as never,
    server: () => ({ close() {} }) as never,
  }).isOutdated('app')
  await clock.settle(10)
  await clock.advance(8_000)
  t.false(await isOutdated)
})
