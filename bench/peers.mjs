// npm run bench -- peers [NAME...]: every benchmark that compares Shoal with a peer, or the named ones, with the packaged program.
// A failure does not stop the others. docs/performance.md has the results, and the programs that it needs.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { cpus, loadavg, release, tmpdir, totalmem } from 'node:os'
import { join } from 'node:path'
import { processId } from '../build/src/lab/record.js'
import { cleanUp } from '../build/test/runner/clean-up.js'
import { fail } from '../scripts/options.mjs'
import { DOCKER, DOCKERD, PACKAGED_SHOALD } from './lib.mjs'

/** The benchmarks with their arguments. Together they take about half an hour on two cores. */
const COMMANDS = [
  'run 15',
  'ps 200 15',
  'memory 50',
  'start 3',
  'install',
  'pull 3 medium',
  'new-cluster 3',
  'gateway 3 3',
  'raft --seconds 2 --grpc-only',
  'volumes --mb 500 --files 20000',
  'network paths 8',
  'network bridge 8',
  'network names 8',
  'data-path 5 1',
  'compose 3',
  'build 3',
  'scale 1',
  'many-services 60',
  'failover 1',
  'recovery 1',
  'idle 20',
  'log-retention 500 10',
  'project --mb 500',
  'stats 20 15 3',
  'logs 64 3',
  'push 3 medium',
  'pull 3 small',
  'push 3 small',
  'pull-tls 3 medium',
]
const TIMEOUT_MS = 300_000

const nameOf = (command) => command.split(' ')[0]
const versionOf = (program, ...args) =>
  spawnSync(program, args, { encoding: 'utf8' }).stdout?.split('\n')[0] || `${program} ${args.join(' ')}: failed`

function printSetup() {
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB`
  console.log(`${cpus().length} cores of ${cpus()[0].model}, ${memory}, Linux ${release()}`)
  console.log(`${versionOf(PACKAGED_SHOALD, '--version')}, Node.js ${versionOf(node, '--version')}`)
  for (const program of [DOCKERD, 'containerd', 'runc', 'etcd', 'rsync', 'zstd', 'docker-registry'])
    console.log(versionOf(program, '--version'))
  console.log(`client: ${versionOf(DOCKER, '--version')}`)
  for (const plugin of ['buildx', 'compose']) console.log(versionOf(DOCKER, plugin, 'version'))
}

/** Runs a benchmark in its own process group, and returns whether it succeeded. */
async function run(command, signal) {
  const [name, ...args] = command.split(' ')
  const dir = mkdtempSync(join(tmpdir(), 'shoal-peers-'))
  // The previous benchmark's writes must not reach the disk during this one.
  spawnSync('sync')
  console.log(`\n== ${command}; load ${loadavg()[0].toFixed(1)}`)
  const startMs = performance.now()
  const child = spawn(node, [`bench/${name}.mjs`, ...args], {
    // Node.js would read the extra certificates at each start.
    env: { ...process.env, SHOALD: PACKAGED_SHOALD, TMPDIR: dir, BENCH_NO_SETUP: '1', NODE_EXTRA_CA_CERTS: undefined },
    stdio: ['ignore', 'inherit', 'inherit'],
    detached: true,
    timeout: TIMEOUT_MS,
    killSignal: 'SIGKILL',
    signal,
  })
  const leader = processId(child.pid)
  const [status] = await once(child, 'exit').catch((e) => [e.message])
  const result = status === 0 ? 'finished' : `FAILED (${status ?? (child.killed ? 'timeout' : child.signalCode)})`
  console.log(`${result} after ${Math.round((performance.now() - startMs) / 1000)} s`)
  await cleanUp(leader).catch((e) => console.error(`failed to clean up: ${e.message}`))
  rmSync(dir, { recursive: true, force: true })
  return status === 0
}

const known = [...new Set(COMMANDS.map(nameOf))]
const names = process.argv.length > 2 ? process.argv.slice(2) : known
for (const name of names) if (!known.includes(name)) fail(`no benchmark "${name}" with a peer: ${known.join(', ')}`)
if (!existsSync(PACKAGED_SHOALD)) fail(`${PACKAGED_SHOALD} does not exist: run npm run package, or set SHOALD`)
if (!DOCKERD) fail('dockerd is not on the PATH: install it, or set DOCKERD')
// The Raft benchmark runs Shoal's modules in its own processes.
const node = [join(realpathSync(PACKAGED_SHOALD), '../../runtime/node'), process.execPath].find(existsSync)

const interrupt = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort())
printSetup()
const failed = new Set()
for (const command of COMMANDS.filter((command) => names.includes(nameOf(command))))
  if (interrupt.signal.aborted || !(await run(command, interrupt.signal))) failed.add(nameOf(command))
if (failed.size > 0)
  fail(`some benchmarks did not finish; repeat them: npm run bench -- peers ${[...failed].join(' ')}`)
