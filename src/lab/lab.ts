import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync, rmdirSync } from 'node:fs'
import { mkdir, readdir, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { dirname, join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { conflict, notFound, ShoalError, unavailable } from '../common/errors.js'
import { onPath, SHOAL, shoalCommand } from './binaries.js'
import {
  addToCgroup,
  cgroupRoots,
  isListening,
  killAll,
  mountRun,
  netnsPath,
  removeCgroup,
  run,
  startTicks,
  unmountBelow,
} from './kernel.js'
import { createNetworks, dropPacketsFrom, healAll, removeNetworks, setLinkUp } from './network.js'
import { type LabHost, type LabOptions, type LabPlan, labDir, planLab } from './plan.js'

const RECORD = 'lab.json'

/** What the plan does not determine: which process is which host's daemon. */
interface LabRecord {
  readonly plan: LabPlan
  readonly pids: Readonly<Record<string, { readonly pid: number; readonly startTicks: number }>>
}

/** A running or stopped lab. Its state is in its directory and the kernel, so any process can open it. */
export class Lab {
  #pids: Record<string, { pid: number; startTicks: number }>
  #saving: Promise<void> = Promise.resolve()

  private constructor(
    readonly plan: LabPlan,
    pids: LabRecord['pids'],
    private readonly clock: Clock,
    private readonly engine: { readonly path: string; readonly flags: readonly string[] },
  ) {
    this.#pids = { ...pids }
  }

  static open(name: string, clock: Clock): Lab {
    const file = join(labDir(name), RECORD)
    if (!existsSync(file))
      throw notFound('noSuchLab', `no lab "${name}"; make one with: ${shoalCommand()} lab up --name ${name}`)
    const record = JSON.parse(readFileSync(file, 'utf8')) as LabRecord & { engine: { path: string; flags: string[] } }
    return new Lab(record.plan, record.pids, clock, record.engine)
  }

  /** Creates the network, the registry and the daemons. If anything fails, everything is removed again. */
  static async up(options: LabOptions, clock: Clock, progress: (line: string) => void): Promise<Lab> {
    const plan = planLab(options)
    if (existsSync(join(plan.dir, RECORD)))
      throw conflict(
        'labExists',
        `lab "${plan.name}" is up already; take it down with: ${shoalCommand()} lab down --name ${plan.name}`,
      )
    if (process.getuid?.() !== 0)
      throw new ShoalError('forbidden', 'needRoot', 'a lab makes network namespaces and mounts: run it as root')
    const lab = new Lab(plan, {}, clock, { path: options.engine, flags: options.engineFlags })
    try {
      await rm(plan.dir, { recursive: true, force: true }) // what a `down` left that was killed
      await mkdir(plan.dir, { recursive: true, mode: 0o700 })
      await lab.#save()
      await createNetworks(plan)
      progress(`switch ${plan.subnet}.0/24 and ${plan.hosts.length} hosts are connected`)
      await lab.#startRegistry()
      progress(`registry answers at ${plan.registry}`)
      await Promise.all(plan.hosts.map((h) => mountRun(h.execRoot).then(() => lab.#boot(h))))
      progress(`${plan.hosts.length} daemons answer`)
      return lab
    } catch (e) {
      await lab.down().catch(() => {}) // the first error is the one to report
      throw e
    }
  }

  host(name: string): LabHost {
    const h = this.plan.hosts.find((x) => x.name === name)
    if (!h)
      throw notFound(
        'noSuchHost',
        `no host "${name}" in lab "${this.plan.name}"; its hosts are ${this.plan.hosts.map((x) => x.name).join(', ')}`,
      )
    return h
  }

  isUp(host: LabHost): boolean {
    const p = this.#pids[host.name]
    return p !== undefined && startTicks(p.pid) === p.startTicks
  }

  daemonPid(host: LabHost): number {
    return this.#pids[host.name]?.pid ?? 0
  }

  /** Simulates a power failure: the link goes down, then all processes of the host are killed at once. */
  async kill(host: LabHost): Promise<void> {
    await setLinkUp(this.plan, host, false)
    await killAll(host.cgroup, this.clock)
    delete this.#pids[host.name]
    await this.#save()
  }

  /** Sends SIGKILL to the daemon only. Its containers keep running. */
  async killDaemon(host: LabHost): Promise<void> {
    const p = this.#pids[host.name]
    if (!p || startTicks(p.pid) !== p.startTicks) throw conflict('hostDown', `host ${host.name} is down`)
    process.kill(p.pid, 'SIGKILL')
    while (startTicks(p.pid) === p.startTicks) await this.clock.sleep(2)
    delete this.#pids[host.name]
    await this.#save()
  }

  /** Simulates power on after `kill`: /run is empty as after any boot, and disks are unchanged. */
  async start(host: LabHost): Promise<void> {
    if (this.isUp(host)) throw conflict('hostUp', `host ${host.name} is up already`)
    await unmountBelow(host.execRoot)
    await mountRun(host.execRoot)
    await this.startDaemon(host)
  }

  /** Starts only the daemon, after `killDaemon`. Containers and /run are unchanged. */
  async startDaemon(host: LabHost): Promise<void> {
    await setLinkUp(this.plan, host, true)
    await this.#boot(host)
  }

  /** Blocks all packets between two hosts, or with `oneWay` only those from `a` to `b`. */
  async partition(a: LabHost, b: LabHost, options: { readonly oneWay?: boolean } = {}): Promise<void> {
    await dropPacketsFrom(b, a)
    if (!options.oneWay) await dropPacketsFrom(a, b)
  }

  async heal(): Promise<void> {
    await healAll(this.plan)
  }

  /**
   * Removes everything: processes, mounts, namespaces, control groups and files. Works after any crash, and can be
   * repeated.
   */
  async down(): Promise<void> {
    await killAll(`/shoal-lab/${this.plan.name}`, this.clock)
    await unmountBelow(this.plan.dir)
    await removeNetworks(this.plan)
    await removeCgroup(`/shoal-lab/${this.plan.name}`, this.clock)
    // The record goes last, so that a `down` that was killed can be called again.
    for (const name of await readdir(this.plan.dir).catch(() => []))
      if (name !== RECORD) await rm(join(this.plan.dir, name), { recursive: true, force: true })
    await rm(this.plan.dir, { recursive: true, force: true })
    await rmdir(dirname(this.plan.dir)).catch(() => {}) // it has another lab's directory
    dropCommonCgroup()
  }

  /** Starts the reference implementation if the host has it, else a small registry of our own. */
  async #startRegistry(): Promise<void> {
    const dir = join(this.plan.dir, 'registry')
    const log = join(this.plan.dir, 'registry.log')
    await mkdir(dir, { recursive: true })
    const [address, port] = this.plan.registry.split(':') as [string, string]
    let command = [SHOAL, 'lab', 'registry', dir, this.plan.registry]
    if (onPath('docker-registry')) {
      const config = join(this.plan.dir, 'registry.yml')
      await writeFile(
        config,
        `version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: ${dir}}, delete: {enabled: true}}\nhttp: {addr: "${this.plan.registry}"}\n`,
      )
      command = ['docker-registry', 'serve', config]
    }
    const pid = this.#spawn(this.plan.switchNetns, 'registry', log, command)
    await addToCgroup(`/shoal-lab/${this.plan.name}/registry`, pid)
    await this.#until(
      `registry ${this.plan.registry}`,
      async () => {
        if (!isListening(pid, address, Number(port))) throw new Error('not listening')
      },
      () => {
        if (startTicks(pid) === null) throw unavailable('registryEnded', `the registry exited: ${lastLines(log)}`)
      },
    )
  }

  async #boot(host: LabHost): Promise<void> {
    const config = join(dirname(host.socket), 'daemon.json')
    await mkdir(dirname(host.socket), { recursive: true })
    if (!existsSync(config)) await writeFile(config, '{}\n')
    const pid = this.#spawn(host.netns, host.name, host.log, [
      this.engine.path,
      '--data-root',
      host.dataRoot,
      '--exec-root',
      host.execRoot,
      '--pidfile',
      join(dirname(host.socket), 'shoald.pid'),
      '--config-file',
      config,
      '--host',
      `unix://${host.socket}`,
      '--cgroup-parent',
      `${host.cgroup}/containers`,
      '--insecure-registry',
      this.plan.registry,
      ...this.engine.flags,
    ])
    await addToCgroup(`${host.cgroup}/daemon`, pid)
    this.#pids[host.name] = { pid, startTicks: startTicks(pid) ?? 0 }
    await this.#save()
    await this.#until(
      `daemon of ${host.name} (log: ${host.log})`,
      () => ping(host.socket),
      () => {
        if (startTicks(pid) === null)
          throw unavailable('daemonEnded', `the daemon of ${host.name} exited during startup: ${lastLines(host.log)}`)
      },
    )
  }

  /** Starts a process in the host's network namespace, with the host's name. It outlives this process. */
  #spawn(netns: string, hostname: string, log: string, command: readonly string[]): number {
    const out = openSync(log, 'a', 0o600)
    try {
      const p = spawn(
        'nsenter',
        [
          `--net=${netnsPath(netns)}`,
          'unshare',
          '--uts',
          'sh',
          '-c',
          'echo "$1" >/proc/sys/kernel/hostname && shift && exec "$@"',
          'sh',
          hostname,
          ...command,
        ],
        {
          detached: true,
          stdio: ['ignore', out, out],
        },
      )
      p.unref()
      if (!p.pid) throw new ShoalError('internal', 'spawnFailed', `cannot start ${command[0]}`)
      return p.pid
    } finally {
      closeSync(out)
    }
  }

  inNetns(netns: string, command: readonly string[]): Promise<string> {
    return run('nsenter', `--net=${netnsPath(netns)}`, ...command)
  }

  async #until(what: string, attempt: () => Promise<void>, check: () => void = () => {}): Promise<void> {
    const deadline = this.clock.monotonic() + 60_000
    for (;;) {
      try {
        return await attempt()
      } catch (e) {
        check()
        if (this.clock.monotonic() > deadline)
          throw unavailable('notAnswering', `${what} does not respond: ${(e as Error).message}`)
        await this.clock.sleep(50)
      }
    }
  }

  /**
   * Saves the record. Hosts boot at the same time, so only one write runs at once, and the file is replaced atomically:
   * with a torn record `down` could not remove the lab.
   */
  #save(): Promise<void> {
    const file = join(this.plan.dir, RECORD)
    this.#saving = this.#saving.then(async () => {
      await writeFile(
        `${file}.tmp`,
        JSON.stringify({ plan: this.plan, pids: this.#pids, engine: this.engine }, null, 1),
      )
      await rename(`${file}.tmp`, file)
    })
    return this.#saving
  }
}

function ping(socket: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const r = request({ socketPath: socket, path: '/_ping', timeout: 2000 }, (res) => {
      res.resume()
      res.on('end', () => (res.statusCode === 200 ? resolve() : reject(new Error(`status ${res.statusCode}`))))
    })
    r.on('timeout', () => r.destroy(new Error('time-out')))
    r.on('error', reject)
    r.end()
  })
}

const lastLines = (file: string): string => {
  try {
    return readFileSync(file, 'utf8').trim().split('\n').slice(-3).join(' | ').slice(-1500)
  } catch {
    return '(no log)'
  }
}

/** Removes the group that all labs share, if this was the last of them. */
function dropCommonCgroup(): void {
  for (const root of cgroupRoots()) {
    try {
      rmdirSync(join(root, 'shoal-lab'))
    } catch {
      // Another lab is in it, or it was never created.
    }
  }
}
