import test from 'ava'
import { CleanUp, Node } from '#proto'
import { nullLogger, systemClock } from '../../src/common/index.js'
import { ImageGc } from '../../src/daemon/image-gc.js'
import { type SpareImagesDeps, startSpareImages } from '../../src/daemon/spare-images.js'
import { systemPrune } from '../../src/daemon/system-prune.js'
import { Pruner } from '../../src/worker/executor/pruner.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const HOUR = 3_600_000

test('while the disk is too full, unused images go, the oldest first, and no more than it takes', async (t) => {
  const now = systemClock.now()
  const image = (id: string, hours: number, ...names: string[]) => ({ id, names, lastTaggedMs: now - hours * HOUR })
  const images = [
    image('new', 0, 'new:1'),
    image('b', 2, 'b:1', 'b:2'),
    image('a', 3, 'a:1'),
    image('c', 1),
    image('held', 9),
  ]
  let used = 90
  let threshold = 0
  const removed: string[] = []
  const gc = new ImageGc({
    ...{ clock: systemClock, logger: nullLogger },
    threshold: () => threshold,
    usedPercent: async () => used,
    unused: async () => images,
    remove: async (name) => {
      if (name === 'held') throw new Error('image has dependent child images')
      removed.push(name)
      used -= 2
    },
  })
  t.teardown(() => gc.stop())
  await gc.runOnce()
  t.deepEqual(removed, [], '0: never')
  threshold = 85
  await gc.runOnce()
  t.deepEqual(removed, ['a:1', 'b:1', 'b:2'])
  threshold = 1
  await gc.runOnce()
  t.false(removed.includes('new:1'), 'what just came is about to be used')
})

test('a pull that lacks space removes unused images below the threshold, and none if that is 0', async (t) => {
  const images = ['a', 'b', 'c'].map((id, i) => ({ id, names: [], lastTaggedMs: systemClock.now() - (9 - i) * HOUR }))
  let threshold = 0
  const removed: string[] = []
  const modules = { clock: systemClock, logger: nullLogger }
  const imageGc = new ImageGc({
    ...modules,
    threshold: () => threshold,
    usedPercent: async () => 66,
    unused: async () => images,
    remove: async (name) => removed.push(name),
  })
  const store = { reclaimSpace: async (_bytes: number) => false }
  const diskUsage = async () => ({ availableBytes: 100 + 50 * removed.length })
  const deps = { ...modules, imageGc, diskUsage, images: { store }, file: '/nonexistent' }
  const spares = startSpareImages(deps as unknown as SpareImagesDeps)
  t.teardown(() => Promise.all([imageGc.stop(), spares.stop()]))
  t.false(await store.reclaimSpace(200))
  threshold = 80
  t.false(await store.reclaimSpace(100))
  t.true(await store.reclaimSpace(200))
  t.deepEqual(removed, ['a', 'b'])
})

test('a clean-up does what system prune does, and is done once', async (t) => {
  const calls: string[] = []
  const api = {
    async post(path: string, query: Readonly<Record<string, string>>) {
      calls.push(`${path} ${query.filters}${query.all ? ` ${query.all}` : ''}`)
      return { SpaceReclaimed: 10 }
    },
  }
  const until = { seconds: systemClock.now() / 1000 + 60, nanos: 0, clockOffsetMs: 0 }
  const cleaner = new Pruner({ clock: systemClock, logger: nullLogger, cleanUp: (wanted) => systemPrune(api, wanted) })
  const asked = (fields: Partial<CleanUp>): Promise<void> =>
    new Promise((resolve) =>
      cleaner.handleNodeUpdate(Node.create({ cleanUp: CleanUp.create({ until, ...fields }) }), resolve),
    )
  await asked({ id: '1', filters: ['label=a', 'label=b'] })
  const filters = '{"label":["a","b"]}'
  t.deepEqual(calls, [
    `/containers/prune ${filters}`,
    `/networks/prune ${filters}`,
    '/images/prune {"label":["a","b"],"dangling":["true"]}',
    `/build/prune ${filters} false`,
  ])
  t.like(cleaner.cleaned, { id: '1', reclaimedBytes: 40, error: '' })
  void asked({ id: '1' })
  void asked({ id: '2', until: { seconds: 1, nanos: 0, clockOffsetMs: 0 } })
  t.is(calls.length, 4, 'neither again nor long after')
})

test("an image's age counts from its arrival, or from the daemon's start if an older version has pulled it", async (t) => {
  const clock = new FakeClock()
  const arrivals = { fresh: clock.now(), unknown: undefined, old: clock.now() - HOUR }
  const removed = new Set<string>()
  const gc = new ImageGc({
    clock,
    logger: nullLogger,
    threshold: () => 80,
    usedPercent: async () => 90,
    unused: async () =>
      Object.entries(arrivals).map(([id, arrivedMs]) => ({ id, names: [], lastTaggedMs: 0, arrivedMs })),
    remove: async (name) => removed.add(name),
  })
  await clock.advance(9 * 60_000)
  t.deepEqual([...removed], ['old'])
  await clock.advance(2 * 60_000)
  t.deepEqual([...removed], ['old', 'unknown', 'fresh'])
  await gc.stop()
})
