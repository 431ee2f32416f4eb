import test from 'ava'
import { badHour } from '../support/chaos.js'

for (const seed of [11, 12, 13, 14])
  test(`through a bad hour states only rise, slots have one task, and all converges (seed ${seed})`, async (t) => {
    t.timeout(240_000)
    t.deepEqual((await badHour(seed)).slice(0, 5), [])
  })

for (const seed of [21, 22, 23])
  test(`the same while operators restart, stop, start and drain by hand (seed ${seed})`, async (t) => {
    t.timeout(240_000)
    t.deepEqual((await badHour(seed, true)).slice(0, 5), [])
  })
