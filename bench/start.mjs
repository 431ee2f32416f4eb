// npm run bench -- start [ROUNDS]: the daemon's start, ours and dockerd in turn: the CPU time of `--version`, and the time until
// the daemons of a new lab answer, with one host and with five. That includes the lab's network and registry.
import { execFileSync } from 'node:child_process'
import { childCpuSeconds, DOCKERD, DOCKERD_FLAGS, header, row, SHOALD, withLab } from './lib.mjs'

const rounds = Number(process.argv[2] ?? 3)
if (!Number.isInteger(rounds) || rounds < 1) throw new Error(`${process.argv[2]} is not a number of rounds`)
const ENGINES = {
  shoal: { engine: SHOALD },
  ...(DOCKERD && { dockerd: { engine: DOCKERD, engineFlags: DOCKERD_FLAGS } }),
}

function versionCpuMs({ engine }) {
  const before = childCpuSeconds()
  execFileSync(engine, ['--version'])
  return (childCpuSeconds() - before) * 1000
}

function labStartMs(options, hosts) {
  const startMs = performance.now()
  const lab = { name: 'bstart', subnet: '10.89.3', workers: hosts - 1, ...options }
  return withLab(lab, () => performance.now() - startMs)
}

const MEASURES = {
  'CPU time of --version': versionCpuMs,
  'one host answers': (options) => labStartMs(options, 1),
  'five hosts answer': (options) => labStartMs(options, 5),
}

header(`the daemon's start, ${rounds} rounds in turn`)
for (const [title, measure] of Object.entries(MEASURES)) {
  const results = Object.fromEntries(Object.keys(ENGINES).map((name) => [name, []]))
  for (let round = 0; round < rounds; round++)
    for (const [name, options] of Object.entries(ENGINES)) results[name].push(await measure(options))
  row(title, results)
}
