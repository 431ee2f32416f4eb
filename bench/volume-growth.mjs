// npm run bench -- volume-growth [--groups 50,500] [--limit 20] [--only NAME]: the leader's work on protected groups, on a store
// in one process. Each figure is the median of three runs after a warm-up. A process ends after --limit CPU seconds, with the runs that it has.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { systemClock as clock } from '../build/src/common/index.js'
import {
  forecastFailovers,
  protectedGroups,
  protectionPass,
  validateDeploy,
} from '../build/test/manager/support/protected-groups.js'

const RUNS = 3
const WARM_UP_GROUPS = 20
const { values } = parseArgs({
  options: {
    groups: { type: 'string', default: '50,500' },
    limit: { type: 'string', default: '20' },
    only: { type: 'string' },
    child: { type: 'boolean' },
  },
})
const sizes = values.groups.split(',').map(Number)

/** Each builds its state, and returns the work to measure. */
const WORKLOADS = {
  'first-deploy'(count) {
    const state = protectedGroups(0, clock)
    return async () => assert.deepEqual(await validateDeploy(state, count, clock), [])
  },
  'next-deploy'(count) {
    const state = protectedGroups(count, clock)
    return async () => assert.deepEqual(await validateDeploy(state, count, clock), [])
  },
  protection(count) {
    const state = protectedGroups(count, clock)
    return async () => assert.equal((await protectionPass(state, clock)).length, count)
  },
  forecast(count) {
    const state = protectedGroups(count, clock)
    return async () => assert.equal(await forecastFailovers(state, clock), count)
  },
}

/** Returns the CPU time of the event loop's thread, in ms. Other load on the machine changes it less than the elapsed time. */
function cpuMs() {
  // This makes the kernel account for the present time slice.
  process.cpuUsage()
  return Number(readFileSync('/proc/thread-self/schedstat', 'utf8').split(' ')[0]) / 1e6
}

async function measure(work) {
  const startMs = cpuMs()
  let lastMs = startMs
  let blockMs = 0
  const endBlock = () => {
    const nowMs = cpuMs()
    blockMs = Math.max(blockMs, nowMs - lastMs)
    lastMs = nowMs
  }
  const timer = setInterval(endBlock)
  await work()
  endBlock()
  clearInterval(timer)
  return { totalMs: lastMs - startMs, blockMs }
}

async function runWorkload(prepare) {
  // The clock's timers do not keep the process alive.
  const keepAlive = setInterval(() => {}, 1000)
  await prepare(WARM_UP_GROUPS)()
  for (let run = 0; run < RUNS; run++)
    for (const count of sizes) {
      console.log(JSON.stringify({ count, ...(await measure(prepare(count))) }))
      await sleep(1)
    }
  clearInterval(keepAlive)
}

function report(name) {
  const args = [...process.execArgv, process.argv[1], '--child', '--only', name, '--groups', values.groups]
  const child = spawnSync('prlimit', [`--cpu=${values.limit}`, process.execPath, ...args], { encoding: 'utf8' })
  assert(child.status === 0 || child.signal === 'SIGKILL', child.stderr)
  const lines = child.stdout
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line))
  let firstMs
  for (const count of sizes) {
    const runs = lines.filter((run) => run.count === count).sort((a, b) => a.totalMs - b.totalMs)
    if (runs.length === 0) {
      console.log(`${name}, ${count} groups: no result within ${values.limit} s of CPU time`)
      continue
    }
    const { totalMs } = runs[(runs.length - 1) >> 1]
    const blockMs = Math.max(...runs.map((run) => run.blockMs))
    firstMs ??= totalMs
    console.log(
      `${name}, ${count} groups: ${totalMs.toFixed(0)} ms of CPU time (${(totalMs / firstMs).toFixed(1)} times), longest block ${blockMs.toFixed(0)} ms; runs: ${runs.length}`,
    )
  }
}

assert(!values.only || values.only in WORKLOADS, `--only takes one of ${Object.keys(WORKLOADS).join(', ')}`)
if (values.child) await runWorkload(WORKLOADS[values.only])
else for (const name of values.only ? [values.only] : Object.keys(WORKLOADS)) report(name)
