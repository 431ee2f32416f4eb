// traffic.c in namespaces, and what pairs of its figures say.
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { median } from '../lib.mjs'

const folder = mkdtempSync(join(tmpdir(), 'bench-network-'))
/** TRAFFIC names a compiled one, for machines without a compiler. */
export const program = process.env.TRAFFIC ?? join(folder, 'traffic')
if (!process.env.TRAFFIC) execFileSync('cc', ['-O2', '-o', program, 'bench/network/traffic.c'])
const servers = []

export const PORT = 5201

/** A server in the namespace at this path, until `end`. */
export async function serve(netns, port = PORT) {
  const p = spawn('nsenter', [`--net=${netns}`, program, 'serve', String(port)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  servers.push(p)
  await once(p.stdout, 'data')
}

export async function end() {
  for (const p of servers)
    if (p.exitCode === null) {
      p.kill('SIGKILL')
      await once(p, 'exit')
    }
  rmSync(folder, { recursive: true, force: true })
}

async function run(netns, ...args) {
  const { stdout } = await promisify(execFile)('nsenter', [`--net=${netns}`, program, ...args.map(String)])
  return Number(stdout)
}

export const gigabits = (netns, to, ms) => run(netns, 'send', to, PORT, ms)
export const connectMicroseconds = (netns, to, count) => run(netns, 'connect', to, PORT, count)
export const answersASecond = (netns, name, ms) => run(netns, 'ask', name, ms)

/** All of `measures` in turn, forwards and backwards, so that a drift of the machine meets all alike: name → figures. */
export async function withLock(rounds, measures) {
  const figures = Object.fromEntries(Object.keys(measures).map((k) => [k, []]))
  for (let i = -1; i < rounds; i++) {
    const names = Object.keys(measures)
    for (const name of i % 2 === 0 ? names : names.reverse()) {
      const figure = await measures[name]()
      if (i >= 0) figures[name].push(figure) // the first round warms up
    }
  }
  return figures
}

/** Student's t for 95 %, by degrees of freedom up to 30. */
const T95 = [
  12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.2, 2.18, 2.16, 2.14, 2.13, 2.12, 2.11, 2.1, 2.09, 2.09,
]

/** The mean ratio of pairs, with the interval in which it is with a certainty of 95 %. */
export function ratio(a, b) {
  const logs = a.map((x, i) => Math.log(x / b[i]))
  const mean = logs.reduce((s, x) => s + x, 0) / logs.length
  const variance = logs.reduce((s, x) => s + (x - mean) ** 2, 0) / (logs.length - 1)
  const half = (T95[logs.length - 2] ?? 2.04) * Math.sqrt(variance / logs.length)
  return { mean: Math.exp(mean), low: Math.exp(mean - half), high: Math.exp(mean + half) }
}

/** `goal`: the least, or with `isMost` the most, that the ratio may be. */
export function compare(figures, what, [name, other], goal, isMost = false) {
  if (!figures[name] || !figures[other]) return
  const { mean, low, high } = ratio(figures[name], figures[other])
  const isMet = goal === undefined || (isMost ? mean <= goal : mean >= goal)
  const wanted = goal === undefined ? '' : `   ${isMet ? 'meets' : 'MISSES'} ${isMost ? 'at most' : 'at least'} ${goal}`
  console.log(`${what.padEnd(44)} ${mean.toFixed(2)} (${low.toFixed(2)} to ${high.toFixed(2)})${wanted}`)
}

export function list(figures, unit, digits = 2) {
  for (const [name, f] of Object.entries(figures))
    console.log(`${name.padEnd(44)} ${median(f).toFixed(digits)} ${unit}`)
}
