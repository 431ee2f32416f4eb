// npm run soak -- requests [SEQUENCES [FIRST_SEED]]: gives docker and shoal the same flags, and compares their requests.
import { intBetween, systemRng } from '../../../src/common/rng.js'
import { ALL_DOCKERS, majorVersion } from '../../support/docker-clients.js'
import { refuse, wholeNumber } from '../options.js'
import { argv, sequenceOf } from './commands.js'
import { differences } from './compare.js'
import { DELIBERATE, isDeliberate } from './deliberate.js'
import { Recorder } from './recorder.js'

/** How many differences are printed for each field of a command: those with the shortest command lines. */
const EXAMPLES = 2

const count = wholeNumber('number of sequences', process.argv[2] ?? '300')
const first = wholeNumber('seed', process.argv[3] ?? String(intBetween(systemRng, 1, 9e8)))
const docker =
  process.env.DOCKER ??
  ALL_DOCKERS.find((path) => majorVersion(path) === 28) ??
  refuse('docker 28 not found: install it, or set DOCKER')

const found = new Map<string, string[]>()
const unseen = new Set(DELIBERATE)
const totals = { commands: 0, 'accepted by both': 0, 'listed differences': 0, 'other differences': 0 }
const recorder = new Recorder()
await recorder.start()
try {
  for (let seed = first; seed < first + count; seed++) {
    recorder.service = {
      Name: 'web',
      Mode: { Replicated: {} },
      TaskTemplate: { ContainerSpec: { Image: 'registry.test/app' } },
    }
    for (const invocation of sequenceOf(seed)) {
      const args = argv(invocation)
      const line = args.join(' ')
      const [theirs, ours] = [await recorder.docker(docker, args), await recorder.shoal(args)]
      totals.commands++
      if (theirs.error === null && ours.error === null) totals['accepted by both']++
      for (const d of differences(theirs, ours)) {
        const isListed = isDeliberate(d, line)
        totals[isListed ? 'listed differences' : 'other differences']++
        for (const entry of unseen) if (entry.matches(d, line)) unseen.delete(entry)
        if (isListed) continue
        const what = d.field === 'error' ? (d.docker || d.shoal).slice(0, 50) : d.field
        const key = `${args[0]}: ${what}`
        found.set(key, [
          ...(found.get(key) ?? []),
          `  seed ${seed}: ${line}\n    docker: ${d.docker}\n    shoal:  ${d.shoal}`,
        ])
      }
      if (args[0] === 'service' && theirs.error === null) recorder.service = ours.writes[0]?.body ?? recorder.service
    }
  }
} finally {
  recorder.close()
}
for (const [key, all] of [...found].sort())
  console.log([`${key} (${all.length})`, ...all.sort((a, b) => a.length - b.length).slice(0, EXAMPLES)].join('\n'))
for (const entry of unseen) console.log(`listed, but not seen: ${entry.docker}`)
console.log(`${count} sequences from seed ${first}:`, totals)
process.exit(found.size > 0 || totals['accepted by both'] === 0 ? 1 : 0)
