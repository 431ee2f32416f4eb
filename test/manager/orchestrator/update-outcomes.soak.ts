import { soakSeed } from '../../support/seed.js'
import { updateEpisode } from '../support/update-episode.js'

const count = Number(process.argv[2] ?? 10_000)
const first = soakSeed(process.argv[3])
let failed = 0
for (let seed = first; seed < first + count; seed++) {
  const wrong = await updateEpisode(seed)
  if (wrong !== null && ++failed <= 20) console.log(wrong)
}
const { user, system } = process.cpuUsage()
console.log(`${count} episodes, ${failed} with a wrong outcome, in ${((user + system) / 1e6).toFixed(1)} CPU seconds`)
process.exit(failed === 0 ? 0 : 1)
