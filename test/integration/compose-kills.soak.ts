// npm run soak -- compose-kills [KILLS] [SEED]: the daemon dies at random moments of `up`, `down` and `stack deploy`.
import { seededRng } from '../../src/common/index.js'
import { soakSeed } from '../support/seed.js'
import { killAt, left, prepare, VERBS } from './compose-kills.js'
import { ComposeFolder } from './compose-kit.js'
import { type LabHost, lab, ok, until, webImage } from './support.js'
import { added } from './traces.js'

/** As many lines as the longest of them tells. */
const LINES = 24
/** Between two lines there are moments too. */
const LATER_MS = 40

const kills = Number(process.argv[2] ?? 60)
const seed = soakSeed(process.argv[3])
console.log(`seed ${seed}`)
const rng = seededRng(seed)
const l = await lab('sck', '10.92.15', 1, 0)
const host = l.plan.hosts[0] as LabHost
const folder = new ComposeFolder(host, { TOKEN: 'hush' })
try {
  await ok(host, 'swarm', 'init', '--advertise-addr', host.address)
  prepare(folder, await webImage(l, host))
  const clean = async (): Promise<string[]> => {
    await folder.shoal('compose', '-f', 'kills.yaml', 'down', '-v')
    await folder.shoal('stack', 'rm', 'ks')
    return left(host)
  }
  // What the first project and the first stack of a host leave is left for good.
  await folder.shoal('compose', '-f', 'kills.yaml', 'up', '-d')
  await folder.shoal('stack', 'deploy', '-c', 'kills-stack.yaml', 'ks')
  const before = await clean()
  for (let i = 1; i <= kills; i++) {
    const verb = VERBS[i % VERBS.length]!
    const lines = Math.floor(rng.random() * LINES)
    const laterMs = rng.random() * LATER_MS
    console.log(`${i}: ${verb}, ${lines} lines and ${laterMs.toFixed(0)} ms`)
    await killAt(l, folder, { verb, lines, laterMs })
  }
  await until('nothing is left in the kernel and on disk', 60, async () => {
    const more = added(before, await clean())
    if (more.length > 0) throw new Error(more.join('\n'))
    return true
  })
  console.log(`${kills} kills; each time the next call did the rest, and nothing was left`)
} finally {
  folder.remove()
  await l.down()
}
