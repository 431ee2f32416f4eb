// False alarms and the time to detection, over many seeds.
import test from 'ava'
import { alarmsForGoodReleases, Site } from './site.js'

test.serial('fifty good releases with 1 % of errors raise no alarm, with forty seeds', async (t) => {
  t.timeout(600_000)
  for (let seed = 1; seed <= 40; seed++) t.false(await alarmsForGoodReleases(seed), `seed ${seed}`)
})

test.serial('a release that fails a fifth of one request a second is always noticed', async (t) => {
  t.timeout(600_000)
  const times: number[] = []
  for (let seed = 1; seed <= 200; seed++) {
    const site = await Site.create('v1:0', { seed, seconds: 300 + (seed % 15) })
    await site.deploy('v2:20')
    let seconds = 0
    for (; !site.hasAlarmed && seconds < 600; seconds++) await site.run(1)
    t.true(site.hasAlarmed, `seed ${seed}`)
    times.push(seconds)
  }
  times.sort((a, b) => a - b)
  t.log(`median ${times[99]} s, 95th percentile ${times[189]} s, maximum ${times[199]} s`)
  // The alert follows after 30 s.
  t.true(times[189]! <= 90)
})
