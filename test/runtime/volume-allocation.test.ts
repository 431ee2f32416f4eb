import test from 'ava'
import { type Allocation, balanceFilters, isMetadataFull } from '../../src/runtime/volume/allocation.js'

/** Of 40 GiB. Each pair is the used and the total space, in GiB. */
function allocation(data: [number, number], metadata: [number, number]): Allocation {
  const bytes = (gib: number): number => gib * 1024 ** 3
  const groups = ([used, total]: [number, number]) => ({ usedBytes: bytes(used), totalBytes: bytes(total) })
  const unallocatedBytes = bytes(40 - data[1] - metadata[1])
  return { sizeBytes: bytes(40), unallocatedBytes, data: groups(data), metadata: groups(metadata) }
}

test('a balance is due when little is unallocated, for the type that has space to spare', (t) => {
  const filters = (type: string): string[] => [0, 25, 51].map((usage) => `-${type}usage=${usage},limit=1`)
  t.deepEqual(balanceFilters(allocation([1, 38], [0.5, 1])), [])
  t.deepEqual(balanceFilters(allocation([38, 39], [0.5, 1])), [])
  t.deepEqual(balanceFilters(allocation([19.5, 39], [0.5, 1])), filters('d'))
  t.deepEqual(balanceFilters(allocation([30, 30], [5, 10])), filters('m'))
})

test('metadata is full only if it cannot grow', (t) => {
  t.true(isMetadataFull(allocation([20, 39], [0.9, 1])))
  t.false(isMetadataFull(allocation([20, 39], [0.7, 1])))
  t.false(isMetadataFull(allocation([20, 38], [0.9, 1])))
})
