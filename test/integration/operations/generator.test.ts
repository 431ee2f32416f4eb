import test from 'ava'
import { ACTIONS, FAULTS, rounds, STORAGE_FAULTS, type Step } from './generator.js'
import { PLANTS, patched } from './plants.js'

function firstRounds(seed: number, count: number): Step[] {
  const all = rounds(seed)
  return Array.from({ length: count }, () => all.next().value).flat()
}

test('a seed gives the same steps each time, and another seed gives others', (t) => {
  t.deepEqual(firstRounds(1, 3), firstRounds(1, 3))
  t.notDeepEqual(firstRounds(1, 3), firstRounds(2, 3))
})

test('eight rounds have every action and every fault, and those of the storage more than once', (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const names = firstRounds(seed, 8).map(({ name }) => name)
    t.deepEqual(
      STORAGE_FAULTS.map((fault) => names.filter((name) => name === fault).length),
      [3, 2, 3],
    )
    t.deepEqual([...new Set(names)].sort(), [...ACTIONS, ...FAULTS, ...STORAGE_FAULTS].sort(), `seed ${seed}`)
  }
})

test('every planted bug still fits the code that it changes', (t) => {
  for (const plant of Object.values(PLANTS)) t.notThrows(() => patched(plant))
})
