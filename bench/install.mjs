// npm run bench -- install: what an installation costs, beside docker's: size of the packages, memory of an idle engine (PSS), and the
// time from the daemon's start to the end of a first `docker run`. After `npm run package`, or with SHOALD.
// The peer's packages are those of this machine's Debian.
import { spawn, spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BUSYBOX } from '../build/src/lab/index.js'
import { DOCKERD, header, median, PACKAGE_TREE, PACKAGED_SHOALD } from './lib.mjs'

const RUNS = 5
const SETTLE_MS = 5000
const docker = process.env.DOCKER ?? 'docker'

if (process.argv[2] === '--inside') await inside(...process.argv.slice(3))
else outside()

function outside() {
  header('installation')
  if (!existsSync(PACKAGED_SHOALD)) {
    console.error(`${PACKAGED_SHOALD} is not there: run npm run package first`)
    process.exit(1)
  }
  if (existsSync(PACKAGE_TREE)) sizes()
  const engines = { shoal: PACKAGED_SHOALD, ...(DOCKERD && { dockerd: DOCKERD }) }
  for (const [name, program] of Object.entries(engines)) {
    const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
    try {
      // Whatever the engine starts ends with this process id namespace.
      const inner = `mount -t proc proc /proc; ip link set lo up; exec ${process.execPath} bench/install.mjs --inside "$@"`
      const r = spawnSync('unshare', ['-mnpf', '--kill-child', 'sh', '-c', inner, 'sh', name, program, dir], {
        encoding: 'utf8',
        timeout: 300_000,
      })
      if (r.status !== 0) process.exitCode = 1
      console.log(
        r.status === 0 ? r.stdout.trim() : `${name}: ${(r.stderr || r.error?.message || '').trim().slice(-1000)}`,
      )
    } finally {
      rmSync(dir, { recursive: true, force: true })
      removeGroups(`bench-install-${name}`)
    }
  }
}

function sizes() {
  const mb = (bytes) => `${(bytes / 1e6).toFixed(1).padStart(6)} MB`
  for (const file of readdirSync('build/package').filter((f) => f.startsWith('shoal')))
    console.log(`${mb(statSync(join('build/package', file)).size)}  ${file}`)
  const installed = spawnSync('du', ['-sb', PACKAGE_TREE], { encoding: 'utf8' }).stdout.split('\t')[0]
  console.log(`${mb(Number(installed))}  installed`)
  let [packed, unpacked] = [0, 0]
  for (const name of ['docker.io', 'docker-cli', 'containerd', 'runc']) {
    const about = spawnSync('apt-cache', ['show', '--no-all-versions', name], { encoding: 'utf8' }).stdout ?? ''
    packed += Number(/^Size: (\d+)/m.exec(about)?.[1] ?? 0)
    unpacked += Number(/^Installed-Size: (\d+)/m.exec(about)?.[1] ?? 0) * 1024
  }
  console.log(`${mb(packed)}  docker.io, containerd and runc of this Debian; installed ${mb(unpacked).trim()}`)
}

/** An engine of its own in `dir`, in a network, mounts and processes that end with it. */
async function inside(name, program, dir) {
  const address = `unix://${dir}/socket`
  writeFileSync(join(dir, 'daemon.json'), '{}')
  const flags = [
    ...['--data-root', join(dir, 'data'), '--exec-root', join(dir, 'run'), '--pidfile', join(dir, 'pid')],
    ...['--config-file', join(dir, 'daemon.json'), '--host', address, '--cgroup-parent', `/bench-install-${name}`],
  ]
  const run = (...args) => spawnSync(docker, ['-H', address, ...args], { encoding: 'utf8', timeout: 60_000 })
  const start = () => spawn(program, flags, { stdio: ['ignore', 'ignore', 'pipe'] })
  const stop = async (daemon) => {
    const gone = new Promise((done) => daemon.once('exit', done))
    daemon.kill()
    await gone
  }
  const hello = ['run', '--rm', 'hello', 'true']
  const times = []
  let memory = ''
  for (let i = 0; i <= RUNS; i++) {
    const begun = performance.now()
    const daemon = start()
    let log = ''
    daemon.stderr.on('data', (b) => {
      log = (log + b).slice(-2000)
    })
    while (!existsSync(join(dir, 'socket')) || run('version').status !== 0) {
      if (daemon.exitCode !== null || performance.now() - begun > 60_000)
        throw new Error(`${name} does not answer: ${log}`)
      await sleep(5)
    }
    if (i === 0) importHello(run, dir)
    const first = run(...hello)
    if (first.status !== 0) throw new Error(`${name}: ${first.stderr}`)
    if (i > 0) times.push(performance.now() - begun)
    if (i === RUNS) {
      await sleep(SETTLE_MS)
      memory = pss()
    }
    await stop(daemon)
  }
  console.log(`${name.padEnd(8)} start to the end of the first run: ${median(times).toFixed(0)} ms; idle: ${memory}`)
}

function importHello(run, dir) {
  const root = join(dir, 'root')
  mkdirSync(join(root, 'bin'), { recursive: true })
  for (const applet of ['sh', 'true']) cpSync(BUSYBOX, join(root, 'bin', applet))
  const tar = join(dir, 'root.tar')
  spawnSync('tar', ['-C', root, '-cf', tar, '.'])
  const { status, stderr } = run('import', tar, 'hello')
  if (status !== 0) throw new Error(`import: ${stderr}`)
}

/** Of all processes here but this one and the one that started it. */
function pss() {
  const parts = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && Number(pid) > 1 && Number(pid) !== process.pid)
    .flatMap((pid) => {
      try {
        const kib = Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1] ?? 0)
        return [[readFileSync(`/proc/${pid}/comm`, 'utf8').trim(), kib / 1024]]
      } catch {
        return [] // it ended meanwhile
      }
    })
  const sum = parts.reduce((all, [, mb]) => all + mb, 0)
  return `${sum.toFixed(1)} MB (${parts.map(([comm, mb]) => `${comm} ${mb.toFixed(1)}`).join(', ')})`
}

function removeGroups(name) {
  spawnSync('sh', ['-c', 'find /sys/fs/cgroup -depth -type d -path "*/$1*" -exec rmdir {} + 2>/dev/null', 'sh', name])
}
