// npm run soak -- background-work [--megabytes 1000] [--busy 2] [--disk-load] [--engine SHOALD] [STEP...]
// A client writes to the leader of three managers while that works on a large image. The leader has to keep its term, and
// to accept every write. Default timeouts. The steps:
//   backup    the image is saved to a directory
//   change    a version with one more layer is saved, which must add less than a twentieth of the image's size
//   files     a volume with 50,000 files is backed up, and restored for a verification
//   copy      the other managers fetch the image
//   upload    a client saves the image, and loads it again
// `change` and `files` need `backup`.
// --busy is the number of processes that keep a core busy. --disk-load rewrites and syncs 32 MB on the leader's disk, once a second at most.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { loadavg } from 'node:os'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { daemonLogs, succeeds } from './backup-kit.js'
import { call, clock, lab, SHOALD, swarm, webImage } from './support.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    megabytes: { type: 'string', default: '1000' },
    busy: { type: 'string', default: '2' },
    'disk-load': { type: 'boolean', default: false },
    engine: { type: 'string', default: SHOALD },
  },
})
const MEGABYTES = Number(values.megabytes)
const IMAGE = 'local.invalid/large'
const WRITE_PAUSE_MS = 100
/** While a write takes longer than this, the leader's threads are sampled. In ms. */
const SLOW_MS = 300
const SAMPLE_MS = 50

const log = (line: string): void => console.log(`${new Date().toISOString().slice(11, 19)} ${line}`)
const { NAME = 'bgwork', NET = '10.105.1' } = process.env
// Each host has a disk with a journal, as servers do.
const l = await lab(NAME, NET, 3, 0, [], values.engine, 12 * 2 ** 30)
const leader = l.host('m1')
const target = join(l.plan.dir, 'target')
const pid = readFileSync(join(dirname(leader.socket), 'shoald.pid'), 'utf8').trim()
const elections = (): number => daemonLogs(l).split('raft leadership won').length

/** The daemon's threads that run or wait for a CPU, and those that wait in the kernel, with the function in which they do. */
function threadStates(): string {
  const states = readdirSync(`/proc/${pid}/task`).flatMap((id) => {
    const read = (file: string): string => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'utf8')
    const state = /\) (\w) /.exec(read('stat'))![1]
    const thread = id === pid ? 'event loop' : 'thread'
    if (state === 'R') return `${thread} runnable`
    const wait = read('wchan')
    return state === 'D' || (id === pid && !/poll/.test(wait)) ? `${thread} in ${wait}` : []
  })
  return states.sort().join(', ') || 'idle'
}

/** The event loop's time on a CPU, and waiting for one, in seconds (sched-stats in the kernel's documentation). */
const cpuTimes = (): number[] =>
  readFileSync(`/proc/${pid}/schedstat`, 'utf8')
    .split(' ', 2)
    .map((ns) => Number(ns) / 1e9)

async function measure(name: string, step: () => Promise<unknown>): Promise<void> {
  const [begunMs, electionsBefore, timesBefore] = [clock.monotonic(), elections(), cpuTimes()]
  const writesMs: number[] = []
  const failures: string[] = []
  const samples = new Map<string, number>()
  let sentMs = Number.POSITIVE_INFINITY
  const sampler = clock.every(SAMPLE_MS, () => {
    if (clock.monotonic() - sentMs < SLOW_MS) return
    const states = threadStates()
    samples.set(states, (samples.get(states) ?? 0) + 1)
  })
  let isDone = false
  const done = step()
    .catch((e: Error) => failures.push(e.message))
    .finally(() => {
      isDone = true
    })
  while (!isDone) {
    sentMs = clock.monotonic()
    const body = { Name: `write-${Math.round(sentMs)}`, Data: 'eA==' }
    await call(leader.socket, 'POST', '/configs/create', { body, timeoutMs: 300_000 }).catch((e: Error) =>
      failures.push(e.message),
    )
    writesMs.push(clock.monotonic() - sentMs)
    sentMs = Number.POSITIVE_INFINITY
    await clock.sleep(WRITE_PAUSE_MS)
  }
  await done
  sampler.cancel()
  if (elections() > electionsBefore) failures.push(`${elections() - electionsBefore} elections`)
  writesMs.sort((a, b) => a - b)
  const at = (share: number): number => Math.round(writesMs[Math.ceil(share * writesMs.length) - 1]!)
  const [ran, waited] = cpuTimes().map((seconds, i) => (seconds - timesBefore[i]!).toFixed(1))
  log(
    `${failures.length > 0 ? 'FAILED' : 'ok'} ${name}: ${Math.round((clock.monotonic() - begunMs) / 1000)} s at load ${loadavg()[0]}; ` +
      `${writesMs.length} writes: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, slowest ${at(1)} ms; ` +
      `the event loop ran ${ran} s, and waited ${waited} s for a CPU`,
  )
  for (const [states, count] of [...samples].sort((a, b) => b[1] - a[1]).slice(0, 6))
    log(`  ${count} samples: ${states}`)
  for (const failure of new Set(failures)) log(`  ${failure}`)
  if (failures.length > 0) process.exitCode = 1
}

const targetBytes = (): number =>
  readdirSync(target, { recursive: true, encoding: 'utf8' }).reduce((n, f) => n + statSync(join(target, f)).size, 0)

const load: ReturnType<typeof spawn>[] = []
try {
  await swarm(l)
  const base = await webImage(l, leader)
  const fill = `for i in $(seq ${MEGABYTES / 10}); do head -c 10000000 /dev/urandom >/file$i; done`
  const build = (tag: string, last: string): Promise<string> =>
    succeeds(leader, ['build', '-q', '-t', `${IMAGE}:${tag}`, '-'], `FROM ${base}\nRUN ${fill}\nRUN ${last}`)
  await measure('build', () => build('1', 'echo 1 >/version'))
  await build('2', 'echo 2 >/version')
  await succeeds(leader, ['service', 'create', '-qd', '--name', 'app', '--replicas', '0', `${IMAGE}:1`])
  mkdirSync(target)
  const backUp = async (): Promise<void> => log(await succeeds(leader, ['backup', 'run']))
  const archive = join(l.plan.dir, 'image.tar')
  const steps: Record<string, () => Promise<unknown>> = {
    backup: async () => {
      await succeeds(leader, ['backup', 'target', 'add', 'main', target])
      await backUp()
    },
    change: async () => {
      const before = targetBytes()
      await succeeds(leader, ['service', 'update', '-qd', '--image', `${IMAGE}:2`, 'app'])
      await backUp()
      const added = (targetBytes() - before) / 1e6
      log(`the target grew by ${added.toFixed(1)} MB`)
      assert.ok(added < MEGABYTES / 20, 'the image was stored again')
    },
    files: async () => {
      await succeeds(leader, [
        'run',
        '--rm',
        '-v',
        'files:/data',
        '-w',
        '/data',
        base,
        'sh',
        '-c',
        'seq 50000 | xargs touch',
      ])
      await succeeds(leader, ['backup', 'run', 'files'])
      await succeeds(leader, ['backup', 'verify', 'files'])
    },
    copy: () => succeeds(leader, ['image', 'distribute', `${IMAGE}:1`]),
    upload: async () => {
      await succeeds(leader, ['save', '-o', archive, `${IMAGE}:1`])
      await succeeds(leader, ['load', '-i', archive])
    },
  }
  const write = `dd if=/dev/zero of=${leader.dataRoot}/load bs=1M count=32 conv=notrunc,fsync status=none; sleep 1`
  const scripts = [...Array<string>(Number(values.busy)).fill(':'), ...(values['disk-load'] ? [write] : [])]
  for (const script of scripts)
    load.push(spawn('sh', ['-c', `while kill -0 ${process.pid}; do ${script}; done`], { stdio: 'ignore' }))
  await measure('no work', () => clock.sleep(5000))
  for (const [name, step] of Object.entries(steps))
    if (positionals.length === 0 || positionals.includes(name)) await measure(name, step)
} finally {
  for (const child of load) child.kill()
  log(
    daemonLogs(l)
      .match(/^(== .*|.*level=(warn|error).*)$/gm)!
      .join('\n'),
  )
  await l.down()
}
process.exit()
