import test from 'ava'
import { updateEpisode } from '../support/update-episode.js'

for (const first of [0, 100, 200])
  test.serial(`under faults, good releases complete and bad ones do not: seeds from ${first}`, async (t) => {
    for (let seed = first; seed < first + 100; seed++) t.is(await updateEpisode(seed), null)
  })

test.serial("a failure counts if the store refuses an older agent's report until the period is over", async (t) => {
  t.is(await updateEpisode(5599), null)
})
