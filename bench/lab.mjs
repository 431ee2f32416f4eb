// npm run bench -- lab [HOSTS]: how long `shoal lab` takes to form a swarm of five hosts, to save and restore it, and to form
// one of HOSTS hosts (30; 0 leaves it out). It measures the program as packages have it, or the `shoal` that SHOAL names.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { cpus, loadavg, release, tmpdir } from 'node:os'
import { join } from 'node:path'
import { processesIn } from '../build/src/lab/kernel.js'
import { stageProgram } from '../scripts/package/stage.mjs'

const NAME = 'benchlab'
const large = Number(process.argv[2] ?? 30)
const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-lab-'))
const shoal = process.env.SHOAL ?? join(dir, 'lib/bin/shoal')
const env = { ...process.env, DOCKER_CONFIG: join(dir, 'docker') }
const lab = (verb, ...args) =>
  execFileSync(shoal, ['lab', verb, '--name', NAME, ...args], { env, stdio: ['ignore', 'ignore', 'inherit'] })

/** The CPU time of the lab's running processes. It depends less on other work on the machine than the elapsed time does. */
function cpuSeconds() {
  const ticks = processesIn(`/shoal-lab/${NAME}`).flatMap((pid) => {
    try {
      // proc(5): utime, stime, cutime, cstime.
      return readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ').slice(11, 15)
    } catch {
      return [] // it has ended meanwhile
    }
  })
  return ticks.reduce((sum, t) => sum + Number(t), 0) / 100
}

function measure(what, ...words) {
  const begun = performance.now()
  lab(...words)
  const seconds = (performance.now() - begun) / 1000
  console.log(
    `${what.padEnd(20)} ${seconds.toFixed(1)} s   daemons' CPU ${cpuSeconds().toFixed(1)} s   load ${loadavg()[0].toFixed(1)}`,
  )
}

function withSwarm(hosts, more = () => {}) {
  measure(`${hosts} hosts formed`, 'up', '--swarm', '--subnet', '10.93.59', '--workers', String(hosts - 3))
  try {
    more()
  } finally {
    lab('down')
  }
}

try {
  if (!process.env.SHOAL) await stageProgram({ arch: process.arch, lib: join(dir, 'lib'), node: [process.execPath] })
  console.log(`labs; ${cpus().length} cores, Linux ${release()}, Node ${process.versions.node}`)
  withSwarm(5, () => {
    measure('5 hosts saved', 'save', 'formed')
    measure('5 hosts restored', 'restore', 'formed')
  })
  if (large > 0) withSwarm(large)
} finally {
  rmSync(dir, { recursive: true })
}
