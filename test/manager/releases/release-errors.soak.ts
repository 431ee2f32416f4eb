// npm run soak -- release-errors [SEEDS] [SEED]: false alarms and the time to detection, at one request a second.
import { soakSeed } from '../../support/seed.js'
import { alarmsForGoodReleases, Site } from './site.js'

const TIMEOUT_SECONDS = 600
/** The alert follows after 30 s, and should be sent within two minutes. */
const TARGET_SECONDS = 85

async function secondsToProblem(image: string, seed: number): Promise<number> {
  const site = await Site.create(image, { seed, seconds: 300 + (seed % 15) })
  await site.deploy('v2:20')
  let seconds = 0
  for (; !site.hasAlarmed && seconds < TIMEOUT_SECONDS; seconds++) await site.run(1)
  return seconds
}

const count = Number(process.argv[2] ?? 40)
const first = soakSeed(process.argv[3])
let failed = 0
for (let seed = first; seed < first + count; seed++) {
  if (!(await alarmsForGoodReleases(seed))) continue
  console.log(`seed ${seed}: a false alarm`)
  failed++
}
console.log(`${count} runs of fifty good releases, ${failed} with an alarm`)
for (const percent of [0, 1]) {
  const times: number[] = []
  for (let i = 0; i < 5 * count; i++) times.push(await secondsToProblem(`v1:${percent}`, first + i))
  times.sort((a, b) => a - b)
  const inTime = times.filter((seconds) => seconds <= TARGET_SECONDS).length
  console.log(
    `from ${percent} % to 20 % of errors: median ${times[times.length >> 1]} s, maximum ${times.at(-1)} s, ${inTime} of ${times.length} within ${TARGET_SECONDS} s`,
  )
  if (times.at(-1) === TIMEOUT_SECONDS) failed++
}
process.exit(failed === 0 ? 0 : 1)
