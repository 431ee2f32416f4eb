import test from 'ava'
import type { CacheRecord } from '../../../src/build/solver/contract.js'
import { cacheFilter, planPrune, unreachableLayers } from '../../../src/build/solver/prune.js'

const record = (id: string, over: Partial<CacheRecord> = {}): CacheRecord => ({
  id,
  parents: [],
  type: 'regular',
  description: `step ${id}`,
  isInUse: false,
  isShared: false,
  isMutable: false,
  sizeBytes: 10,
  createdMs: 0,
  lastUsedMs: 0,
  usageCount: 1,
  ...over,
})

const everything = { filters: {}, all: true, keepMs: 0, keepBytes: 0 }
const pruned = (records: readonly CacheRecord[], options: object = {}, nowMs = 100): string =>
  planPrune(records, { ...everything, ...options }, nowMs)
    .map((r) => r.id)
    .join(' ')

test('who stands on another goes before it, and what is in use keeps what it stands on', (t) => {
  const chain = [record('a'), record('b', { parents: ['a'] }), record('c', { parents: ['b'] })]
  t.is(pruned(chain), 'c b a')
  t.is(pruned([chain[0]!, { ...chain[1]!, isInUse: true }, chain[2]!]), 'c')
})

test('the cache shrinks to the lower of its maximum and what frees enough space, but not below the reserved space', (t) => {
  const all = ['a', 'b', 'c', 'd'].map((id, i) => record(id, { lastUsedMs: i }))
  const withFree = (freeBytes: number, options: object): string =>
    planPrune(all, { ...everything, ...options }, 100, freeBytes)
      .map((r) => r.id)
      .join(' ')
  t.is(withFree(100, { maxUsedBytes: 30 }), 'a')
  t.is(withFree(100, { minFreeBytes: 100 }), '')
  t.is(withFree(100, { minFreeBytes: 115, maxUsedBytes: 30 }), 'a b')
  t.is(withFree(100, { minFreeBytes: 1000 }), 'a b c d')
  t.is(withFree(100, { minFreeBytes: 1000, keepBytes: 10 }), 'a b c')
})

test('what was used longest ago goes first, until no more than the limit is left', (t) => {
  const all = [record('new', { lastUsedMs: 90 }), record('old', { lastUsedMs: 10 }), record('mid', { lastUsedMs: 50 })]
  t.is(pruned(all, { keepBytes: 20 }), 'old')
  t.is(pruned(all, { keepBytes: 5 }), 'old mid new')
  t.is(pruned(all, { keepMs: 30 }), 'old mid')
  const onOld = record('child', { parents: ['old'], lastUsedMs: 95 })
  t.is(pruned([...all, onOld], { keepBytes: 30 }), 'mid', 'what stands on it was used later')
})

test('layers that images share, and internal ones, go only when all are meant', (t) => {
  const all = [record('a', { isShared: true }), record('b', { type: 'internal' }), record('c')]
  t.is(pruned(all, { all: false }), 'c')
  t.is(pruned(all), 'a b c')
  t.is(pruned(all, { keepBytes: 20 }), '', 'a shared one takes no room of its own')
})

test('filters: each must fit, one value of it is enough, and an unknown one is refused by its name', (t) => {
  const all = [record('a', { isInUse: true }), record('b', { type: 'source.local' }), record('c', { parents: ['b'] })]
  const ids = (filters: Record<string, string[]>): string =>
    all
      .filter(cacheFilter(filters))
      .map((r) => r.id)
      .join('')
  t.is(ids({}), 'abc')
  t.is(ids({ type: ['source.local', 'exec.cachemount'] }), 'b')
  t.is(ids({ 'type!': ['source.local'] }), 'ac')
  t.is(ids({ inuse: ['1'] }), 'a')
  t.is(ids({ private: [''], parent: ['b'] }), 'c')
  t.is(ids({ label: ['x'] }), '')
  t.throws(() => ids({ colour: ['red'] }), { message: /invalid filter 'colour': use one of id, parent/ })
})

test('a layer is lost when a newer one has its key, or that of one below it', (t) => {
  const note = (key: string | null, parents: string[] = [], type: CacheRecord['type'] = 'regular') => ({
    key,
    parents,
    type,
  })
  const notes = new Map([
    ['old', note(null)],
    ['on old', note('k1', ['old'])],
    ['new', note('k')],
    ['on new', note('k2', ['new'])],
    ['first copy', note(null, [], 'source.local')],
    ['what changed', note('l', ['first copy'], 'source.local')],
    ['forgotten copy', note(null, [], 'source.local')],
  ])
  t.deepEqual(unreachableLayers(notes), ['old', 'on old', 'forgotten copy'])
})
