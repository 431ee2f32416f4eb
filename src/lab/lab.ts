import { existsSync, readlinkSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { conflict, forbidden, invalid, notFound } from '../common/errors.js'
import { Mutex } from '../common/mutex.js'
import { shoalCommand } from './binaries.js'
import { labNames } from './choice.js'
import { killExecs } from './exec-cgroup.js'
import { addFault, directions, type Fault, pruneFaults } from './faults.js'
import { freezeHost, thawHost } from './host-cgroup.js'
import { unmountDisk, waitUntilDetached } from './host-disk.js'
import { mountHost, removeLabsDir, unmountUnshared, writeEtcFiles } from './host-mounts.js'
import { mountStorage, powerOff, powerOn } from './host-power.js'
import { writeSettings } from './host-settings.js'
import { connectInternet, disconnectInternet, hasUplink } from './internet.js'
import {
  hasNetns,
  killAll,
  netnsPath,
  processesIn,
  removeCgroup,
  removeCommonCgroup,
  run,
  unmountBelow,
  unmountRun,
} from './kernel.js'
import { applyFaults, removeHostRules } from './links.js'
import { checkWholeSites, withNextOutsideAddress } from './nat.js'
import {
  checkNetnsFree,
  connectHost,
  connectRouter,
  createSwitch,
  disconnectHost,
  disconnectRouter,
  netnsNames,
  removeNetworks,
  setDefaultRoute,
  setLinkUp,
} from './network.js'
import {
  checkLabName,
  diffHosts,
  hostDir,
  type LabHost,
  type LabOptions,
  type LabPlan,
  labAddress,
  labCgroup,
  labDir,
  labSocket,
  planLab,
  planSpec,
  prefixLength,
  SIMULATED,
} from './plan.js'
import { spawnDaemon, startRegistry, waitForDaemon } from './processes.js'
import { publishPort, setRelayTargets, unpublishPort } from './publish.js'
import {
  EMPTY_STATE,
  isAlive,
  type LabRecord,
  processId,
  RECORD,
  readRecord,
  withFileLock,
  withPoweredOff,
  writeRecord,
} from './record.js'
import { replaceOutsideAddress, routerOf, routersOf } from './router.js'
import { applySimulated } from './simulated.js'
import { workerNumber } from './simulator-files.js'
import { formSwarm } from './swarm.js'
import { publishText } from './values.js'
import { settleAll, until } from './wait.js'

/** Longer than the daemon's default shutdown timeout and the grace periods of most containers. */
const DAEMON_STOP_TIMEOUT_S = 90
/** It exists while the network is complete. A start that was killed leaves the switch without it. */
const NETWORK_READY = 'network.ready'
const DOWN_LOCK = 'down.lock'

const hostLock = (host: LabHost): string => `host.${host.name}.lock`
const without = (names: readonly string[], host: LabHost): string[] => names.filter((name) => name !== host.name)

/** @throws forbidden */
export function requireRoot(): void {
  if (process.getuid?.() !== 0) throw forbidden('needRoot', 'a lab makes network namespaces and mounts: run it as root')
}

/**
 * A running or stopped lab. Its state is in its directory and the kernel, so any process can open it, and several can
 * change it at once. Locks are taken in this order: `exclusive`, the network, a host, the record.
 */
export class Lab {
  #record: LabRecord
  readonly #updates = new Mutex()

  private constructor(
    record: LabRecord,
    readonly clock: Clock,
    private readonly isCreator: boolean,
  ) {
    this.#record = record
  }

  /** The lab of that name; null if there is none. */
  static find(name: string, clock: Clock): Lab | null {
    checkLabName(name)
    const record = readRecord(labDir(name))
    return record && new Lab(record, clock, false)
  }

  static open(name: string, clock: Clock): Lab {
    const lab = Lab.find(name, clock)
    if (lab) return lab
    const others = labNames()
    const choose = others.length > 0 ? `choose one of ${others.join(', ')} with --name, or ` : ''
    throw notFound('noSuchLab', `no lab "${name}"; ${choose}make one with: ${shoalCommand()} lab up --name ${name}`)
  }

  /** Creates the network, the registry and the daemons. If anything fails, everything is removed again. */
  static async up(options: LabOptions, clock: Clock, progress: (line: string) => void): Promise<Lab> {
    const engine = { path: options.engine, flags: options.engineFlags }
    const lab = await Lab.create({ plan: planLab(options), engine }, clock, progress)
    try {
      if (lab.plan.swarm) await formSwarm(lab, lab.plan, progress)
      await applySimulated(lab, progress)
      return lab
    } catch (e) {
      await lab.down().catch(() => {}) // the first error is the one to report
      throw e
    }
  }

  /** The same for any plan. */
  static async create(
    initial: Pick<LabRecord, 'plan' | 'engine' | 'isIncomplete'>,
    clock: Clock,
    progress: (line: string) => void,
  ): Promise<Lab> {
    const { plan } = initial
    requireRoot()
    Lab.checkNameFree(plan.name)
    checkNetnsFree(netnsNames(plan))
    const lab = new Lab({ ...EMPTY_STATE, ...initial, creator: processId(process.pid) }, clock, true)
    try {
      await unmountBelow(plan.dir)
      await rm(plan.dir, { recursive: true, force: true }) // what a `down` left that was killed
      await mkdir(plan.dir, { recursive: true, mode: 0o700 })
      // The record comes first, so that `down` finds whatever is created from here on.
      await writeRecord(plan.dir, lab.#record)
      await lab.#startNetwork()
      progress(`switch ${labAddress(plan, 0)}/${prefixLength(plan)} and ${plan.hosts.length} hosts are connected`)
      await settleAll([
        startRegistry(plan, clock).then(() => progress(`registry answers at ${plan.registry}`)),
        lab.#startHosts(plan.hosts),
      ])
      progress(`${plan.hosts.length} daemons answer`)
      return lab
    } catch (e) {
      await lab.down().catch(() => {}) // the first error is the one to report
      throw e
    }
  }

  /** @throws conflict */
  static checkNameFree(name: string): void {
    if (existsSync(join(labDir(name), RECORD)))
      throw conflict(
        'labExists',
        `lab "${name}" is up already; take it down with: ${shoalCommand()} lab down --name ${name}`,
      )
  }

  /** As of the last change by this process, or the last `reload`. */
  get record(): LabRecord {
    return this.#record
  }

  get plan(): LabPlan {
    return this.#record.plan
  }

  /** False after `stop`, and after a reboot of the machine. */
  get isRunning(): boolean {
    const { dir, switchNetns } = this.plan
    return hasNetns(switchNetns) && (existsSync(join(dir, NETWORK_READY)) || this.#record.hasHostRules === true)
  }

  /** Reads what other processes have changed. */
  reload(): void {
    const record = readRecord(this.plan.dir)
    if (!record) throw notFound('noSuchLab', `lab "${this.plan.name}" was removed`)
    // Callers compare hosts by identity, so an unchanged host stays the same object.
    const hosts = record.plan.hosts.map((host) => this.plan.hosts.find((old) => isSameHost(old, host)) ?? host)
    this.#record = { ...record, plan: { ...record.plan, hosts } }
  }

  /** Runs a change of the whole lab, such as of its hosts. Only one runs at a time. */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    return this.#locked('operation.lock', () => {
      this.reload()
      return work()
    })
  }

  host(name: string): LabHost {
    const h = this.plan.hosts.find((x) => x.name === name)
    if (!h && this.plan.simulated && (name === SIMULATED || workerNumber(name) !== null))
      throw invalid(
        'simulatedWorker',
        `"${name}" is not a host: simulated workers only support "lab kill ${SIMULATED}", "lab start ${SIMULATED}" and "lab logs ${SIMULATED}"`,
      )
    if (!h)
      throw notFound(
        'noSuchHost',
        `no host "${name}" in lab "${this.plan.name}"; its hosts are ${this.plan.hosts.map((x) => x.name).join(', ')}`,
      )
    return h
  }

  /** Whether the host's daemon runs. */
  isUp(host: LabHost): boolean {
    return isAlive(this.#record.pids[host.name])
  }

  isFrozen(host: LabHost): boolean {
    return this.#record.frozen.includes(host.name) && this.isPoweredOn(host)
  }

  /** Whether the host's daemon can answer. */
  isResponsive(host: LabHost): boolean {
    return this.isUp(host) && !this.#record.frozen.includes(host.name)
  }

  /** Whether any process of the host runs. Containers outlive the daemon. */
  isPoweredOn(host: LabHost): boolean {
    return processesIn(host.cgroup).length > 0
  }

  /** The responsive managers that reach most others. */
  bestManagers(): LabHost[] {
    const { plan, faults } = this.#record
    const managers = plan.hosts.filter((h) => h.role === 'manager' && this.isResponsive(h))
    const cuts = directions(faults, managers).filter((d) => d.isPartitioned || d.lossPercent === 100)
    const unreachable = ({ name }: LabHost): number => cuts.filter((d) => d.from === name || d.to === name).length
    const fewest = Math.min(...managers.map(unreachable))
    return managers.filter((h) => unreachable(h) === fewest)
  }

  daemonPid(host: LabHost): number {
    return this.#record.pids[host.name]?.pid ?? 0
  }

  /** @throws conflict */
  requireRunning(): void {
    const { name } = this.plan
    if (!this.isRunning)
      throw conflict(
        'labStopped',
        `lab "${name}" is stopped; start it with: ${shoalCommand()} lab start --name ${name}`,
      )
  }

  // ------------------------------------------------------------------------------------------------ hosts

  /**
   * Simulates a power failure: the link goes down, then all processes and mounts of the host end at once. A host with its
   * own disk loses unflushed writes, unless it `flushes`.
   */
  kill(host: LabHost, { flushes = false }: { readonly flushes?: boolean } = {}): Promise<void> {
    return this.#locked(hostLock(host), async () => {
      const timeMs = this.clock.now()
      if (this.isRunning) await setLinkUp(this.plan, host, false)
      await powerOff(this.plan, host, this.clock, { flushes })
      await this.update(({ pids: { [host.name]: _, ...pids }, frozen, ...record }) => ({
        pids,
        ...withPoweredOff(record, [...without(record.poweredOff, host), host.name], timeMs),
        frozen: without(frozen, host),
      }))
      if (this.isRunning) await this.#mountStorage(host)
    })
  }

  /** Sends SIGKILL to the daemon only. Its containers keep running. */
  killDaemon(host: LabHost): Promise<void> {
    return this.#signalDaemon(host, 'SIGKILL')
  }

  /** Stops the daemon as a service manager does. With live-restore its containers keep running. */
  stopDaemon(host: LabHost): Promise<void> {
    return this.#signalDaemon(host, 'SIGTERM')
  }

  /**
   * Simulates power on after `kill`: /run is empty as after any boot, and disks are unchanged. If only the daemon has
   * ended, a new one takes over its containers.
   */
  async start(host: LabHost): Promise<void> {
    if (!this.isRunning) await this.resume([])
    await this.#startHost(host)
  }

  /** Starts only the daemon, after `killDaemon`. Containers and /run are unchanged. */
  async startDaemon(host: LabHost): Promise<void> {
    const pid = await this.#locked(hostLock(host), () => this.#spawnDaemon(host))
    await waitForDaemon(this.plan, host, pid, this.clock)
  }

  /** Suspends all processes of a host. */
  async freeze(host: LabHost): Promise<void> {
    if (!this.isPoweredOn(host)) throw conflict('hostDown', `host ${host.name} is down`)
    await freezeHost(host, this.clock)
    await this.update(({ frozen }) => ({ frozen: [...without(frozen, host), host.name] }))
  }

  async thaw(host: LabHost): Promise<void> {
    thawHost(host)
    await this.update(({ frozen }) => ({ frozen: without(frozen, host) }))
  }

  // ------------------------------------------------------------------------------------------------ faults

  /** Blocks all packets between two hosts, or with `oneWay` only those from `a` to `b`. */
  partition(a: LabHost, b: LabHost, { oneWay = false }: { readonly oneWay?: boolean } = {}): Promise<void> {
    const partition = { from: [a.name], to: [b.name], oneWay, impairment: null }
    return this.changeFaults((faults) => addFault(faults, partition, this.plan.hosts))
  }

  /** Removes all network faults. */
  async heal(): Promise<void> {
    await this.changeFaults(() => [])
    if (this.#record.hasHostRules && this.isRunning) await removeHostRules(this.plan)
  }

  /** Replaces the network faults. Those of a stopped lab are applied when it starts. */
  changeFaults(change: (faults: readonly Fault[]) => readonly Fault[]): Promise<void> {
    return this.update(async (before) => {
      const after = { ...before, faults: change(before.faults) }
      const changed = after.faults.filter((fault) => !before.faults.includes(fault))
      checkWholeSites(changed, before.plan.hosts)
      if (!this.isRunning) return after
      await applyFaults(before, after).catch(async (e: unknown) => {
        await applyFaults(after, before).catch(() => {}) // the first error is the one to report
        throw e
      })
      return after
    })
  }

  /** Gives the NAT of a site another outside address, and returns it. The NAT forgets all its connections. */
  async changeOutsideAddress(site: string): Promise<string> {
    const isInSite = (host: LabHost): boolean => host.site === site
    await this.update(async (before) => {
      const after = { ...before, plan: withNextOutsideAddress(before.plan, site) }
      if (!this.isRunning) return after
      const host = after.plan.hosts.find(isInSite)!
      await replaceOutsideAddress(routerOf(before.plan, before.plan.hosts.find(isInSite)!)!, host.natAddress!)
      await setDefaultRoute(after.plan, host)
      await applyFaults(before, after)
      return after
    })
    return this.plan.hosts.find(isInSite)!.natAddress!
  }

  // ------------------------------------------------------------------------------------------------ the whole lab

  /** Starts what is missing of network and registry, and those of `hosts` that are not up. */
  async resume(hosts: readonly LabHost[]): Promise<void> {
    await this.#startNetwork()
    await settleAll([startRegistry(this.plan, this.clock), this.#startHosts(hosts.filter((h) => !this.isUp(h)))])
  }

  /** Powers off all hosts at once, and releases everything but the lab's files. Faults are kept. */
  async stop(): Promise<void> {
    await this.#release()
    await this.update((record) => {
      const names = record.plan.hosts.map((h) => h.name)
      return { pids: {}, frozen: [], ...withPoweredOff(record, names, this.clock.now()) }
    })
    if (this.plan.diskBytes) for (const host of this.plan.hosts) await waitUntilDetached(host, this.clock)
  }

  /**
   * Changes a running lab to another plan. Removed hosts are deleted with their files. New hosts are connected and stay
   * off. The daemons of other hosts are not restarted.
   */
  async replan(plan: LabPlan): Promise<void> {
    const before = this.plan
    const { added, removed } = diffHosts(before, plan)
    checkNetnsFree(netnsNames(plan).filter((name) => !netnsNames(before).includes(name)))
    // Resources are released before the record forgets them, and created after it names them.
    for (const p of before.publish ?? [])
      if (!plan.publish?.some((q) => publishText(q) === publishText(p))) await unpublishPort(before, p, this.clock)
    if (before.internet && !plan.internet) await disconnectInternet(before, this.clock)
    for (const host of removed) await this.#deleteHost(host)
    for (const router of routersOf(before))
      if (!netnsNames(plan).includes(router.netns)) await disconnectRouter(before, router)
    for (const host of before.hosts) await unmountUnshared(host, before, plan)
    await this.update(async (record) => {
      const faults = pruneFaults(record.faults, plan.hosts)
      const poweredOff = plan.hosts.filter((h) => added.includes(h) || record.poweredOff.includes(h.name))
      const after = { ...record, plan, faults, poweredOff: poweredOff.map((h) => h.name) }
      await writeRecord(plan.dir, after)
      for (const host of added) await connectHost(plan, host)
      await applyFaults(record, after)
      return after
    })
    if (Boolean(before.internet) !== Boolean(plan.internet)) for (const h of plan.hosts) await setDefaultRoute(plan, h)
    if (plan.isolated) for (const host of plan.hosts) await mountHost(plan, host, this.#engineOf(host))
    await this.#startNetwork()
  }

  /** Changes the number of simulated workers in the swarm that the hosts are in, and waits until they are ready. */
  async simulate(count: number): Promise<void> {
    await this.update(({ plan }) => ({ plan: planSpec({ ...plan, simulated: count }, plan.hosts) }))
    await applySimulated(this, () => {})
  }

  /** Records another specification of a host. It takes effect when the daemon starts, and limits when the host boots. */
  respecify(host: LabHost): Promise<void> {
    return this.update(({ plan }) => ({
      plan: { ...plan, hosts: plan.hosts.map((h) => (h.name === host.name ? host : h)) },
    }))
  }

  /**
   * Removes everything: processes, mounts, namespaces, control groups and files. Works after any crash, and can be
   * repeated.
   */
  async down(): Promise<void> {
    const { dir } = this.plan
    const remove = async (): Promise<void> => {
      const record = readRecord(dir)
      // Another `down` may have finished meanwhile, and a new lab may have the name. The creator still releases what
      // it has created since.
      if (record ? JSON.stringify(record.creator) !== JSON.stringify(this.#record.creator) : !this.isCreator) return
      this.#record = record ?? this.#record
      await this.#release()
      // The record goes last, so that a `down` that was killed can be called again.
      for (const name of await readdir(dir).catch(() => []))
        if (name !== RECORD && name !== DOWN_LOCK) await rm(join(dir, name), { recursive: true, force: true })
      rmSync(dir, { recursive: true, force: true, maxRetries: 3 })
      await removeLabsDir()
    }
    await (existsSync(dir) ? this.#locked(DOWN_LOCK, remove) : remove())
  }

  inNetns(netns: string, command: readonly string[]): Promise<string> {
    return run('nsenter', `--net=${netnsPath(netns)}`, ...command)
  }

  /** Changes the record under its lock, so that changes by other processes are kept. */
  update(change: (record: LabRecord) => Partial<LabRecord> | Promise<Partial<LabRecord>>): Promise<void> {
    const update = async (): Promise<void> => {
      this.reload()
      const record = { ...this.#record, ...(await change(this.#record)) }
      await writeRecord(record.plan.dir, record)
      this.#record = record
      if (record.plan.publish?.length && hasNetns(record.plan.switchNetns)) await setRelayTargets(record)
      this.#linkSocket()
    }
    return this.#updates.run(() => this.#locked('record.lock', update))
  }

  #locked<T>(file: string, work: () => Promise<T>): Promise<T> {
    return withFileLock(join(this.plan.dir, file), this.clock, work)
  }

  #engineOf(host: LabHost): string {
    return host.engine ?? this.#record.engine.path
  }

  #mountStorage(host: LabHost): Promise<void> {
    return mountStorage(this.plan, host, this.#engineOf(host), this.clock)
  }

  /** Creates what is missing of switch, cables, faults, uplink and relays. */
  #startNetwork(): Promise<void> {
    return this.#locked('network.lock', async () => {
      this.reload()
      const { plan } = this
      const isNew = !this.isRunning
      if (isNew) {
        await rm(join(plan.dir, NETWORK_READY), { force: true })
        await createSwitch(plan, this.clock)
        for (const router of routersOf(plan)) await connectRouter(plan, router)
      }
      const missing = plan.hosts.filter((h) => isNew || !hasNetns(h.netns))
      for (const host of missing) await connectHost(plan, host)
      if (plan.isolated) await writeEtcFiles(plan)
      if (plan.internet && (isNew || !hasUplink(plan))) await connectInternet(plan, this.clock)
      await this.update(async (record) => {
        if (missing.length > 0) await applyFaults({ plan, faults: [] }, record)
        await writeFile(join(plan.dir, NETWORK_READY), '')
        return isNew ? { pids: {}, frozen: [], poweredOff: plan.hosts.map((h) => h.name), hasHostRules: false } : {}
      })
      for (const port of plan.publish ?? []) await publishPort(plan, port)
    })
  }

  async #startHosts(hosts: readonly LabHost[]): Promise<void> {
    // All are mounted before the first daemon starts, so that each daemon can detach the mounts of all others.
    for (const host of this.plan.hosts) await this.#locked(hostLock(host), () => this.#mountStorage(host))
    await settleAll(hosts.map((host) => this.#startHost(host)))
  }

  async #startHost(host: LabHost): Promise<void> {
    const pid = await this.#locked(hostLock(host), async () => {
      this.reload()
      if (this.isFrozen(host)) throw this.#frozenError(host)
      if (this.isUp(host)) throw conflict('hostUp', `host ${host.name} is up already`)
      if (!this.isPoweredOn(host)) await powerOn(this.plan, host, this.#engineOf(host), this.clock)
      return this.#spawnDaemon(host)
    })
    await waitForDaemon(this.plan, host, pid, this.clock)
  }

  async #spawnDaemon(host: LabHost): Promise<number> {
    await writeSettings(this.plan, host, this.#engineOf(host), this.#record.engine.flags)
    await setLinkUp(this.plan, host, true)
    const daemon = processId(spawnDaemon(this.#record, host))
    await this.update(({ pids, frozen, ...record }) => ({
      pids: { ...pids, [host.name]: daemon },
      ...withPoweredOff(record, without(record.poweredOff, host), this.clock.now()),
      frozen: without(frozen, host),
    }))
    return daemon.pid
  }

  async #signalDaemon(host: LabHost, signal: NodeJS.Signals): Promise<void> {
    const daemon = this.#record.pids[host.name]
    if (!isAlive(daemon)) throw conflict('hostDown', `host ${host.name} is down`)
    if (this.isFrozen(host)) throw this.#frozenError(host)
    process.kill(daemon.pid, signal)
    if (signal === 'SIGKILL') while (isAlive(daemon)) await this.clock.sleep(2)
    const what = `the daemon of ${host.name} has stopped`
    await until(what, this.clock, async () => !isAlive(daemon), { timeoutS: DAEMON_STOP_TIMEOUT_S })
    await this.update(({ pids }) => ({
      pids: Object.fromEntries(Object.entries(pids).filter(([, p]) => p.pid !== daemon.pid)),
    }))
  }

  #frozenError(host: LabHost): Error {
    const thaw = `${shoalCommand()} lab thaw ${host.name} --name ${this.plan.name}`
    return conflict('hostFrozen', `host ${host.name} is frozen; first run: ${thaw}`)
  }

  async #deleteHost(host: LabHost): Promise<void> {
    await this.kill(host)
    await unmountBelow(hostDir(host))
    await disconnectHost(this.plan, host)
    await removeCgroup(host.cgroup, this.clock)
    await rm(hostDir(host), { recursive: true, force: true })
  }

  /** Releases all processes and kernel objects of the lab. */
  async #release(): Promise<void> {
    const { plan, clock } = this
    await rm(join(plan.dir, NETWORK_READY), { force: true })
    await killAll(labCgroup(plan.name), clock)
    await killExecs(plan, clock)
    if (plan.internet) await disconnectInternet(plan, clock)
    for (const host of plan.hosts) await unmountRun(host.execRoot)
    if (plan.diskBytes) for (const host of plan.hosts) await unmountDisk(host)
    await unmountBelow(plan.dir)
    await removeNetworks(plan)
    await removeCgroup(labCgroup(plan.name), clock)
    removeCommonCgroup()
  }

  /** Points the lab's socket at one of the best managers. It only moves for a better one. */
  #linkSocket(): void {
    const managers = this.bestManagers()
    const link = labSocket(this.plan.name)
    const current = existsSync(link) ? readlinkSync(link) : ''
    const [best] = managers
    if (!best || managers.some((h) => h.socket === current)) return
    rmSync(`${link}.new`, { force: true })
    symlinkSync(best.socket, `${link}.new`)
    renameSync(`${link}.new`, link)
  }
}

const isSameHost = (a: LabHost, b: LabHost): boolean => JSON.stringify(a) === JSON.stringify(b)
