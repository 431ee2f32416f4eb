import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { type SpareImagesRequest, SpareImagesResponse } from '#proto'
import { conflict, nullLogger } from '../../../src/common/index.js'
import { DECLINE_MS, SpareImages } from '../../../src/worker/images/spare-images.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** A node whose images take one byte each. The managers want `wanted`, and the others are obsolete. */
function setUp(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-spare-'))
  const clock = new FakeClock()
  const state = {
    images: new Set(['own']),
    wanted: ['own', 'app'],
    inUse: '',
    capacity: 10,
    hasManager: true,
    request: null as Partial<SpareImagesRequest> | null,
  }
  const start = (): SpareImages =>
    new SpareImages({
      clock,
      logger: nullLogger,
      file: join(dir, 'spare-images.json'),
      ask: async (request) => {
        if (!state.hasManager) throw new Error('no manager')
        state.request = request
        const obsolete = request.held.filter((reference) => !state.wanted.includes(reference))
        return SpareImagesResponse.create({ wanted: state.wanted, obsolete, removable: request.held })
      },
      has: async (reference) => state.images.has(reference),
      fetch: async (reference, { checkSpace }) => checkSpace!(1).then(() => void state.images.add(reference)),
      remove: async (reference) => {
        if (reference === state.inUse) throw conflict('imageInUse', 'a container uses it')
        state.images.delete(reference)
      },
      isShort: async (bytes) => state.images.size + bytes > state.capacity,
    })
  const node = {
    spares: start(),
    async restart() {
      await node.spares.stop()
      node.spares = start()
    },
  }
  t.teardown(() => node.spares.stop().then(() => rmSync(dir, { recursive: true })))
  /** Lets time pass until the condition holds. The list of images is a real file. */
  const until = async (condition: () => unknown): Promise<void> => {
    while (!condition()) await Promise.all([clock.advance(5000), setTimeout(2)])
  }
  const afterPolls = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      state.request = null
      await until(() => state.request)
    }
  }
  return { clock, state, node, until, afterPolls }
}

test('a node removes the obsolete copies that it has fetched, also after a restart, and no other image', async (t) => {
  const { state, node, until, afterPolls } = setUp(t)
  await until(() => state.images.has('app'))
  await node.restart()
  Object.assign(state, { wanted: [], inUse: 'app' })
  await afterPolls()
  t.deepEqual([...state.images], ['own', 'app'])
  state.inUse = ''
  await afterPolls()
  t.deepEqual([...state.images], ['own'])
  t.deepEqual(state.request!.held, [])
})

test('a copy gives way when the disk is short, and is declined for a while', async (t) => {
  const { clock, state, until, afterPolls } = setUp(t)
  await until(() => state.images.has('app'))
  state.capacity = 1
  await until(() => !state.images.has('app'))
  state.capacity = 10
  await afterPolls()
  t.deepEqual([[...state.images], state.request!.declined], [['own'], ['app']])
  await clock.advance(DECLINE_MS)
  await until(() => state.images.has('app'))
})

test('an image that would not fit is declined without being fetched', async (t) => {
  const { state, until } = setUp(t)
  state.capacity = 1
  await until(() => state.request?.declined?.includes('app'))
  t.deepEqual([...state.images], ['own'])
})

test('a pull gets the space of a copy only while a manager says that it is not the last one', async (t) => {
  const { state, node, until } = setUp(t)
  await until(() => state.images.has('app'))
  state.hasManager = false
  t.false(await node.spares.release(async () => true))
  state.hasManager = true
  t.true(await node.spares.release(async () => true))
  t.deepEqual([...state.images], ['own'])
})
