import test from 'ava'
import { seededRng } from '../../../src/common/index.js'
import { testSeed } from '../../support/seed.js'
import { faultWith } from './any-text.js'
import { randomFile } from './random-file.js'

test('any text is a plan, or refused with its place', async (t) => {
  const seed = Number(process.env.BUILD_RANDOM_SEED ?? testSeed())
  const count = Number(process.env.BUILD_RANDOM_COUNT ?? 1000)
  const rng = seededRng(seed)
  let planned = 0
  for (let i = 0; i < count; i++) {
    const text = randomFile(rng)
    const { fault, isPlanned } = await faultWith({ name: 'Dockerfile', text })
    t.is(fault, '', `seed ${seed}, file ${i}: ${JSON.stringify(text)}`)
    if (isPlanned) planned++
  }
  // Neither side of the language may be left out.
  t.true(planned > count / 5 && planned < count, `${planned} of ${count} files had a plan`)
})
