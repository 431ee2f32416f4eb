import test from 'ava'
import { ACTIONS, FAULTS, rounds, type Step } from './generator.js'
import { PLANTS, patched } from './plants.js'

function firstRounds(seed: number, count: number): Step[] {
  const all = rounds(seed)
  return Array.from({ length: count }, () => all.next().value).flat()
}

test('a seed gives the same steps each time, and another seed gives others', (t) => {
  t.deepEqual(firstRounds(1, 3), firstRounds(1, 3))
  t.notDeepEqual(firstRounds(1, 3), firstRounds(2, 3))
})

test('five rounds have every action and every fault', (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const names = new Set(firstRounds(seed, 5).map(({ name }) => name))
    t.deepEqual([...names].sort(), [...ACTIONS, ...FAULTS].sort(), `seed ${seed}`)
  }
})

test('every planted bug still fits the code that it changes', (t) => {
  for (const plant of Object.values(PLANTS)) t.notThrows(() => patched(plant))
})
