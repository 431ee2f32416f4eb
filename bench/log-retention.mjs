// npm run bench -- log-retention [MB] [SECONDS] [SUBNET]: the CPU time of keeping 5,000 lines a second on a worker and on the
// manager that has the copy, that of idle nodes, and a search in MB of kept lines beside zstdgrep on the same lines.
import { execFile, execFileSync, spawnSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import {
  call,
  childCpuSeconds,
  clock,
  cpuSeconds,
  docker,
  header,
  image,
  median,
  running,
  swarm,
  until,
  withLab,
  withPackagedDaemon,
} from './lib.mjs'

const megabytes = Number(process.argv[2] ?? 1000)
const seconds = Number(process.argv[3] ?? 30)
const subnet = process.argv[4] ?? '10.82.7'
const LINES_PER_SECOND = 5000
const ROUNDS = 3
const PATTERNS = ['user=31337 ', 'status=5[0-9]+ .*took=99[0-9]ms']
/** The generated lines are repeated. That is much more than zstd's window, so neither side gains by it. */
const SAMPLE_MB = 50
/** V8 compacts its heap once, about 30 s after the start. That would be 2 % of a core in a period of 10 s. */
const SETTLE_MS = 35_000

const random = (limit) => Math.floor(Math.random() * limit)

function writeSample(path) {
  const routes = ['/api/orders', '/api/cart/items', '/products', '/account/invoices']
  const line = () =>
    `level=info request=${random(2 ** 48).toString(16)} client=10.0.${random(256)}.${random(256)} user=${random(100_000)} ` +
    `method=GET path=${routes[random(4)]}/${random(10_000)} status=${random(500) ? 200 : 503} took=${random(1000)}ms\n`
  do appendFileSync(path, Array.from({ length: 1000 }, line).join(''))
  while (statSync(path).size < SAMPLE_MB * 1e6)
}

/** Runs a command. Its CPU time includes that of these hosts' daemons and their programs. */
function measure(hosts, program, args) {
  const cpu = () => hosts.reduce((sum, host) => sum + cpuSeconds(host), childCpuSeconds())
  const cpuBefore = cpu()
  const startMs = performance.now()
  const { stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', maxBuffer: 2 ** 28 })
  if (stderr !== '') throw new Error(`${program}: ${stderr}`)
  return { stdout, seconds: (performance.now() - startMs) / 1000, cpuSeconds: cpu() - cpuBefore }
}

/** The highest resident memory of a host's daemon and of its search processes while `work` runs, in MB. */
async function searchMemory(pid, work) {
  const read = (id, file) => readFileSync(`/proc/${id}/${file}`, 'utf8')
  const resident = (id) => Number(/VmRSS:\s+(\d+)/.exec(read(id, 'status'))?.[1] ?? 0) / 1000
  const peak = { before: resident(pid), daemon: 0, search: 0 }
  const timer = setInterval(() => {
    peak.daemon = Math.max(peak.daemon, resident(pid))
    for (const id of readdirSync('/proc').filter(Number))
      try {
        if (read(id, 'cmdline').includes('shoal-logs\0search')) peak.search = Math.max(peak.search, resident(id))
      } catch {
        // It has exited.
      }
  }, 100)
  await work().finally(() => clearInterval(timer))
  return peak
}

async function benchmark(lab, command, dir) {
  const { hosts } = lab.plan
  const [manager, worker] = hosts
  const address = ['-H', `unix://${manager.socket}`]
  const shoal = (...args) => execFileSync(command, [...address, ...args], { encoding: 'utf8' })
  await swarm(lab)
  const reference = await image(lab, manager)
  async function createService(name, script) {
    const flags = `--name ${name} --constraint node.role==worker --stop-signal KILL --mount type=bind,source=${dir},target=/in --log-driver json-file --log-opt max-size=20m --log-opt max-file=200`
    docker(manager, 'service', 'create', '-d', ...flags.split(' '), reference, 'sh', '-c', script)
    await running(manager, name, 1, 120)
  }
  async function reportCpu(title) {
    await clock.sleep(8000)
    const before = hosts.map(cpuSeconds)
    await clock.sleep(seconds * 1000)
    const [onManager, onWorker] = hosts.map((host, i) => ((100 * (cpuSeconds(host) - before[i])) / seconds).toFixed(1))
    console.log(`${title}: worker ${onWorker}%, manager ${onManager}% of a core, shims included`)
  }

  await createService('steady', 'exec cat /in/fifo')
  await clock.sleep(SETTLE_MS)
  await reportCpu('idle, retention off')
  shoal('swarm', 'update', '--log-retention', '7d', '--log-retention-size', '16g')
  await reportCpu('idle, retention on')
  const lines = readFileSync(join(dir, 'sample'), 'latin1').split('\n')
  const fifo = openSync(join(dir, 'fifo'), 'w')
  const startMs = performance.now()
  let written = 0
  const writer = setInterval(() => {
    let text = ''
    while (written < ((performance.now() - startMs) * LINES_PER_SECOND) / 1000)
      text += `${lines[written++ % lines.length]}\n`
    appendFileSync(fifo, text)
  }, 5)
  await reportCpu(`${LINES_PER_SECOND} lines a second`)
  clearInterval(writer)

  const repeats = Math.ceil(megabytes / SAMPLE_MB)
  await createService('bulk', `for i in $(seq ${repeats}); do cat /in/sample; done; touch /in/done; exec sleep 1d`)
  const compressed = execFileSync('zstd', ['-c', join(dir, 'sample')], { maxBuffer: 2 ** 28 })
  for (let i = 0; i < repeats; i++) appendFileSync(join(dir, 'all.zst'), compressed)
  const roots = await Promise.all(hosts.map(async ({ socket }) => (await call(socket, 'GET', '/info')).DockerRootDir))
  const keptBytes = (host, i) => {
    const kept = `/proc/${lab.daemonPid(host)}/root${roots[i]}/kept-logs`
    return readdirSync(kept).reduce(
      (sum, name) => sum + (name.endsWith('.zst') ? statSync(join(kept, name)).size : 0),
      0,
    )
  }
  await until('all lines are kept on both nodes', 900, async () => {
    const before = hosts.map(keptBytes)
    await clock.sleep(5000)
    return readdirSync(dir).includes('done') && new Set([...before, ...hosts.map(keptBytes)]).size === 1
  })
  console.log(
    `${repeats * SAMPLE_MB} MB of lines: ${Math.round(keptBytes(worker, 1) / 1e6)} MB kept, ${Math.round((repeats * compressed.length) / 1e6)} MB by zstd without times`,
  )

  for (const pattern of PATTERNS) {
    const rounds = Array.from({ length: ROUNDS }, () => ({
      ours: measure(hosts, command, [...address, 'service', 'logs', '--raw', '--grep', pattern, 'bulk']),
      theirs: measure([], 'zstdgrep', ['-E', '-h', pattern, join(dir, 'all.zst')]),
    }))
    if (rounds.some(({ ours, theirs }) => ours.stdout !== theirs.stdout)) throw new Error('the results differ')
    console.log(`--grep '${pattern}', ${rounds[0].ours.stdout.split('\n').length - 1} lines`)
    for (const unit of ['seconds', 'cpuSeconds']) {
      const [ours, theirs] = ['ours', 'theirs'].map((side) => median(rounds.map((round) => round[side][unit])))
      console.log(
        `  ${unit}: shoal ${ours.toFixed(2)}, zstdgrep ${theirs.toFixed(2)}, ratio ${(ours / theirs).toFixed(2)}`,
      )
    }
  }
  const peak = await searchMemory(lab.daemonPid(worker), () =>
    promisify(execFile)(command, [...address, 'service', 'logs', '--grep', PATTERNS[0], 'bulk']),
  )
  console.log(
    `memory: shoal-logs ${peak.search.toFixed(1)} MB; the worker's daemon grew by ${(peak.daemon - peak.before).toFixed(1)} MB`,
  )
}

header(`log retention on a manager and a worker, ${seconds} s for each load, ${ROUNDS} rounds for each search`)
const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-logs-'))
try {
  writeSample(join(dir, 'sample'))
  execFileSync('mkfifo', [join(dir, 'fifo')])
  await withPackagedDaemon((engine) =>
    withLab({ name: 'blogs', subnet, workers: 1, engine }, (lab) =>
      benchmark(lab, join(dirname(engine), 'shoal'), dir),
    ),
  )
} finally {
  rmSync(dir, { recursive: true })
}
