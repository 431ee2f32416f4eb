import test from 'ava'
import { type Allocation, balanceFilters, isMetadataFull } from '../../src/runtime/volume/allocation.js'
import { plannedGrowth } from '../../src/runtime/volume/spare-metadata.js'

/** Builds an allocation from pairs of used and total space, all in GiB. */
function allocation(data: [number, number], metadata: [number, number], size = 40): Allocation {
  const bytes = (gib: number): number => gib * 1024 ** 3
  const groups = ([used, total]: [number, number]) => ({ usedBytes: bytes(used), totalBytes: bytes(total) })
  const unallocatedBytes = bytes(size - data[1] - metadata[1])
  return {
    sizeBytes: bytes(size),
    unallocatedBytes,
    data: groups(data),
    metadata: groups(metadata),
    globalReserveBytes: 0,
  }
}

test('a balance is due when little is unallocated, for the type that has space to spare', (t) => {
  const filters = (type: string): string[] => [0, 25, 51].map((usage) => `-${type}usage=${usage},limit=1`)
  t.deepEqual(balanceFilters(allocation([1, 38], [0.5, 1])), [])
  t.deepEqual(balanceFilters(allocation([38, 39], [0.5, 1])), [])
  t.deepEqual(balanceFilters(allocation([19.5, 39], [0.5, 1])), filters('d'))
  t.deepEqual(balanceFilters(allocation([30, 30], [5, 10])), filters('m'))
})

test('spare metadata is given up only when the data needs its space', (t) => {
  t.deepEqual(balanceFilters(allocation([36, 37.5], [1.25, 2.5])), [])
  t.is(balanceFilters(allocation([37, 37.5], [1.25, 2.5])).at(-1), '-musage=51,limit=1')
})

test('metadata grows when it is large and has little spare space, as far as the volume can afford it', (t) => {
  const cases: [string, Allocation, number][] = [
    ['an aged database', allocation([20, 30], [1.5, 1.75]), 4],
    ['the same afterwards', allocation([20, 30], [1.5, 2.75]), 0],
    ['its metadata has grown a little', allocation([20, 30], [1.75, 2.75]), 0],
    ['little metadata', allocation([20, 30], [0.1, 0.25]), 0],
    ['little unallocated space', allocation([20, 36.25], [1.5, 1.75]), 2],
    ['less of it', allocation([20, 37], [1.5, 1.75]), 0],
    ['it would cost restore points', allocation([29.5, 30], [1.5, 1.75]), 0],
    ['a small volume', allocation([0.1, 0.5], [0.24, 0.25], 3), 0],
  ]
  for (const [title, given, groups] of cases) {
    const { usedBytes = given.metadata.totalBytes } = plannedGrowth(given) ?? {}
    t.is(Math.ceil((usedBytes - given.metadata.totalBytes) / 2 ** 28), groups, title)
  }
})

test('metadata is full only if it cannot grow', (t) => {
  t.true(isMetadataFull(allocation([20, 39], [0.9, 1])))
  t.false(isMetadataFull(allocation([20, 39], [0.7, 1])))
  t.false(isMetadataFull(allocation([20, 38], [0.9, 1])))
})
