// What the benchmarks share: engines on labs of their own, driven by the stock docker command, so that both are measured
// through one client.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { cpus, loadavg, release, tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { systemClock } from '../build/src/common/index.js'
import { SHOALD as BUILT_SHOALD, call, Lab, WEB_CHANGES, webRootfs } from '../build/src/lab/index.js'
import { processesIn } from '../build/src/lab/kernel.js'

export const DOCKER = process.env.DOCKER ?? 'docker'
/** DOCKERD names it, else it is the first on PATH, so that another release than the system's can be measured. */
export const DOCKERD =
  process.env.DOCKERD ??
  [...(process.env.PATH ?? '').split(':'), '/usr/sbin', '/usr/bin']
    .map((dir) => `${dir}/dockerd`)
    .find((p) => existsSync(p)) ??
  null
/**
 * An engine that was unpacked beside the system's brings a runc that may need a newer C library than this host has: then no container of
 * dockerd starts. The first one that runs is to be found first.
 */
if (DOCKERD) {
  const runs = (dir) => spawnSync(`${dir}/runc`, ['--version']).status === 0
  const all = [...(process.env.PATH ?? '').split(':'), '/usr/sbin', '/usr/bin'].filter((d) => existsSync(`${d}/runc`))
  if (all.length > 0 && !runs(all[0])) {
    const found = all.find(runs)
    if (!found) throw new Error(`${all[0]}/runc does not run here, nor does any other: install Debian's package runc`)
    process.env.PATH = `${found}:${process.env.PATH}`
  }
}
/** Under systemd, dockerd's default driver refuses the lab's cgroup parent. */
export const DOCKERD_FLAGS = ['--exec-opt', 'native.cgroupdriver=cgroupfs']
export const clock = systemClock
/** The daemon of this checkout, unless SHOALD names another, such as a package's. */
export const SHOALD = process.env.SHOALD ?? BUILT_SHOALD
/** The command that belongs to it. */
export const SHOAL = join(dirname(SHOALD), 'shoal')
/** The files that `npm run package` has staged. */
export const PACKAGE_TREE = `build/package/tree-${process.arch}`
/** The daemon among those files, with the package's Node.js, unless SHOALD names another. */
export const PACKAGED_SHOALD = resolve(process.env.SHOALD ?? join(PACKAGE_TREE, 'usr/lib/shoal/bin/shoald'))
export { call }

export const median = (values) => {
  const s = [...values].sort((a, b) => a - b)
  return s.length === 0
    ? Number.NaN
    : s.length % 2
      ? s[(s.length - 1) / 2]
      : (s[s.length / 2 - 1] + s[s.length / 2]) / 2
}

/** Returns the smallest of the values that is not exceeded by this share of them. */
export const percentile = (values, share) =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1] ?? Number.NaN

/** Prints a benchmark's title, and the setup unless peers.mjs has printed it. */
export function header(what) {
  if (process.env.BENCH_NO_SETUP) return console.log(what)
  console.log(
    `${what}; ${cpus().length} cores, load ${loadavg()[0].toFixed(1)}, Linux ${release()}, Node ${process.versions.node}`,
  )
  if (DOCKERD) console.log(spawnSync(DOCKERD, ['--version'], { encoding: 'utf8' }).stdout.trim())
  else console.log('dockerd is not installed (Debian package docker.io): no figures of a peer in this run')
}

/** Runs the stock command against a host of a lab; returns its standard output. */
export function docker(host, ...args) {
  const r = spawnSync(DOCKER, args, {
    encoding: 'utf8',
    env: { ...process.env, DOCKER_HOST: `unix://${host.socket}` },
    timeout: 300_000,
    maxBuffer: 64 * 1024 * 1024,
  })
  if (r.status !== 0)
    throw new Error(`docker ${args.join(' ')}: ${(r.stderr || r.error?.message || '').trim().slice(0, 500)}`)
  return r.stdout.trim()
}

/** Milliseconds that one docker command takes, seen from outside. */
export function timed(host, ...args) {
  const begun = performance.now()
  docker(host, ...args)
  return performance.now() - begun
}

/** Seconds of processor time that an engine's processes have used, those that ended included; not its containers. */
export function cpuSeconds(host) {
  const containers = new Set(processesIn(`${host.cgroup}/containers`))
  let ticks = 0
  for (const pid of processesIn(host.cgroup)) {
    if (containers.has(pid)) continue
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
      // proc(5): utime, stime, cutime, cstime.
      const times = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      ticks += times.slice(11, 15).reduce((sum, t) => sum + Number(t), 0)
    } catch {
      // Ended meanwhile; its parent has its times.
    }
  }
  return ticks / 100
}

/** The CPU time of this process's ended children, in seconds: cutime and cstime of proc(5). */
export function childCpuSeconds() {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1].split(' ')
  return (Number(fields[13]) + Number(fields[14])) / 100
}

/** Program name → [processes, PSS in MB], of everything in the host's group that is not a container's own. */
export function memory(host) {
  const theirs = new Set(processesIn(`${host.cgroup}/containers`))
  const by = new Map()
  for (const pid of processesIn(host.cgroup)) {
    if (theirs.has(pid)) continue
    try {
      const pss = Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))[1]) / 1024
      const name = readFileSync(`/proc/${pid}/comm`, 'utf8').trim()
      const [n, sum] = by.get(name) ?? [0, 0]
      by.set(name, [n + 1, sum + pss])
    } catch {
      // Ended meanwhile.
    }
  }
  return by
}

/** The most memory that the daemon's process has while `fn` runs, in MB: resident, its programs not counted. */
export async function peakMemory(engine, fn) {
  const pid = engine.lab.daemonPid(engine.host)
  // proc(5): 5 sets the peak to what it has now.
  writeFileSync(`/proc/${pid}/clear_refs`, '5')
  const result = await fn()
  const peak = /VmHWM:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]
  return { result, megabytes: (Number(peak) * 1024) / 1e6 }
}

export async function withLab(options, fn) {
  const lab = await Lab.up({ managers: 1, workers: 0, engineFlags: [], ...options }, systemClock, () => {})
  try {
    return await fn(lab)
  } finally {
    await lab.down()
  }
}

/** Calls `fn` with the daemon as packages have it, or with the one that SHOALD names. */
export async function withPackagedDaemon(fn) {
  if (process.env.SHOALD) return fn(process.env.SHOALD)
  // Most benchmarks do not need the bundler.
  const { stageProgram } = await import('../scripts/package/stage.mjs')
  const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
  try {
    await stageProgram({ arch: process.arch, lib: join(dir, 'lib'), node: [process.execPath] })
    return await fn(join(dir, 'lib/bin/shoald'))
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

/** Both engines at once, or ours alone where there is no dockerd. fn gets [{name, lab}...]. */
export async function withEngines(size, fn, { lab = 'b', net = '10.89', shoald = SHOALD, flags = [] } = {}) {
  const engines = [{ name: 'shoal', engine: shoald, lab: `${lab}s`, subnet: `${net}.1`, flags }]
  const peerFlags = [...flags, ...DOCKERD_FLAGS]
  if (DOCKERD) engines.push({ name: 'dockerd', engine: DOCKERD, lab: `${lab}d`, subnet: `${net}.2`, flags: peerFlags })
  const up = []
  try {
    for (const e of engines)
      up.push({
        name: e.name,
        lab: await Lab.up(
          { name: e.lab, subnet: e.subnet, engine: e.engine, engineFlags: e.flags, ...size },
          systemClock,
          () => {},
        ),
      })
    return await fn(up)
  } finally {
    for (const e of up) await e.lab.down()
  }
}

/** The web image under a name of the lab's registry, on the host and pushed. */
export async function image(lab, host) {
  const repo = `${lab.plan.registry}/web`
  await call(
    host.socket,
    'POST',
    `/images/create?fromSrc=-&repo=${encodeURIComponent(repo)}&tag=1&${WEB_CHANGES.map((c) => `changes=${encodeURIComponent(c)}`).join('&')}`,
    { stream: webRootfs() },
  )
  docker(host, 'push', '-q', `${repo}:1`)
  return `${repo}:1`
}

export async function until(what, seconds, attempt) {
  const deadline = performance.now() + seconds * 1000
  let last
  for (;;) {
    try {
      const v = await attempt()
      if (v) return v
    } catch (e) {
      last = e
    }
    if (performance.now() > deadline)
      throw new Error(`${what}: not within ${seconds} s${last ? `: ${last.message}` : ''}`)
    await systemClock.sleep(20)
  }
}

/** Tasks that are wanted and run. */
export async function running(host, service, n, seconds) {
  return until(`${n} tasks of ${service} run`, seconds, async () => {
    const tasks = await call(
      host.socket,
      'GET',
      `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: { [service]: true }, 'desired-state': { running: true } }))}`,
    )
    return tasks.length === n && tasks.every((t) => t.Status.State === 'running') ? tasks : null
  })
}

/** A swarm over all hosts of a lab; dockerd's fail-over clock starts only when all are ready. */
export async function swarm(lab) {
  const [first, ...others] = lab.plan.hosts
  docker(first, 'swarm', 'init', '--advertise-addr', first.address)
  for (const h of others) {
    const token = docker(first, 'swarm', 'join-token', '-q', h.role)
    docker(h, 'swarm', 'join', '--advertise-addr', h.address, '--token', token, `${first.address}:2377`)
  }
  await until(
    'all nodes are ready',
    60,
    async () =>
      (await call(first.socket, 'GET', '/nodes')).filter((n) => n.Status.State === 'ready').length ===
      lab.plan.hosts.length,
  )
}

/** The median and the range of each round's ratio. With different numbers of rounds, the ratio of the medians. */
function ratioText(a, b) {
  const ratios = a.length === b.length ? a.map((x, i) => x / b[i]) : [median(a) / median(b)]
  const range = ratios.length > 1 ? ` (${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)})` : ''
  return `${median(ratios).toFixed(3)}${range}`
}

/** Prints a row of medians and, where there are two, their ratio. */
export function row(name, results, unit = 'ms') {
  const parts = Object.entries(results).map(([k, v]) => `${k} ${median(v).toFixed(unit === 's' ? 2 : 1)} ${unit}`)
  const [a, b] = Object.values(results)
  const ratio = b ? `  ratio ${ratioText(a, b)}` : ''
  console.log(`${name.padEnd(28)} ${parts.join('   ')}${ratio}`)
}
