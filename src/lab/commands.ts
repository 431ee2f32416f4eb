// The subcommands of `shoal lab`. Flags are declared in cli/lab.
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, statSync } from 'node:fs'
import { constants } from 'node:os'
import { resolve } from 'node:path'
import { systemClock } from '../common/clock.js'
import { conflict, invalid, notFound } from '../common/errors.js'
import { parseHostPort } from '../common/host-port.js'
import { type CommandContext, createLab, removeIfAbandoned, updateLab } from './apply.js'
import { enginePath, SHOALD, shoalCommand } from './binaries.js'
import { DEFAULT_NAME, labNames } from './choice.js'
import { execCgroup } from './exec-cgroup.js'
import { addFault, checkEndpoints, type FaultSpec, healBetween } from './faults.js'
import type { LabFile } from './file.js'
import { createCgroup } from './host-cgroup.js'
import { loadImages, loadMissedImages, loadWebImage, looksLikeFile } from './images.js'
import { processesIn, removeCgroup } from './kernel.js'
import { Lab, requireRoot } from './lab.js'
import { checkKernelSupport } from './links.js'
import { checkSameNetwork } from './nat.js'
import { type HostSpec, type LabHost, labSocket, numberedHosts, parseSubnet, planSpec, SIMULATED } from './plan.js'
import { waitForPorts } from './port-check.js'
import { checkMachine, checkSubnet, DEFAULT_SUBNET, freeSubnet } from './preflight.js'
import { ENTER, hostSteps } from './processes.js'
import {
  applySimulated,
  killSimulated,
  simulatedLog,
  simulatorPids,
  startSimulated,
  waitForSimulated,
} from './simulated.js'
import { checkNotRestoring, deleteSnapshot, readSnapshot, restoreSnapshot, saveSnapshot } from './snapshots.js'
import { effectText, endpointsText, labLines, listLines, raftLines, withTime } from './status.js'
import {
  canRecover,
  formSwarm,
  leaveSwarm,
  lockedHosts,
  lockedText,
  waitForSwarm,
  waitUntilRegistered,
} from './swarm.js'
import {
  defaultRole,
  LINK_KEYS,
  type LinkTexts,
  parseCpus,
  parseDisk,
  parseImpairment,
  parseMemory,
  parsePublish,
  parseRole,
} from './values.js'
import { WEB_IMAGE } from './web-image.js'

type Print = (line: string) => void

/** What the command line provides. */
export type Terminal = Omit<CommandContext, 'clock'>

/** The docker context of a lab, which the command line keeps. */
export interface Contexts {
  /** @throws if the lab's name is that of another context */
  check(lab: string, socket: string): void
  /** Returns the context's name. */
  create(lab: string, socket: string): string
  remove(lab: string, socket: string): void
}

const WATCH_INTERVAL_MS = 250

const open = (name: string): Lab => Lab.open(name, systemClock)

/** Whether a command's argument means the lab's simulated workers instead of a host. */
const isSimulated = (lab: Lab, host: string): boolean => host === SIMULATED && Boolean(lab.plan.simulated)

function openRunning(name: string): Lab {
  const lab = open(name)
  lab.requireRunning()
  return lab
}

/** The machine would not see the namespaces and mounts that a command creates in the mount namespace of `lab exec`. */
function requireOutsideExec(verb: string): void {
  if (process.env.SHOAL_LAB_EXEC)
    throw conflict('insideLab', `"lab ${verb}" has to mount on the machine: run it outside "lab exec"`)
}

interface LimitFlags {
  readonly cpus?: string
  readonly memory?: string
}

const limitsOf = ({ cpus, memory }: LimitFlags): Pick<HostSpec, 'cpus' | 'memoryBytes'> => ({
  ...(cpus !== undefined && { cpus: parseCpus(cpus) }),
  ...(memory !== undefined && { memoryBytes: parseMemory(memory) }),
})

/** The flags of `lab up`. */
export interface UpFlags extends LimitFlags {
  readonly name?: string
  readonly file?: string
  readonly managers?: number
  readonly workers?: number
  readonly simulated?: number
  readonly subnet?: string
  readonly ipv6Only?: boolean
  readonly engine?: string
  readonly swarm?: boolean
  readonly disk?: string
  readonly internet?: boolean
  readonly publish?: readonly string[]
}

/** The lab that a file and the flags describe. Flags add to the file, and fill in what its hosts leave open. */
async function describe(f: UpFlags, warn: Print): Promise<LabFile> {
  if (f.file !== undefined && (f.managers !== undefined || f.workers !== undefined || f.swarm === false))
    throw invalid(
      'conflictingFlags',
      'a lab file lists its hosts and forms a swarm: leave out --managers, --workers and --swarm',
    )
  if (f.simulated && f.swarm === false)
    throw invalid('conflictingFlags', 'simulated workers need a swarm: leave out --swarm=false')
  const base: LabFile =
    f.file === undefined
      ? { hosts: numberedHosts({ managers: f.managers ?? 3, workers: f.workers ?? 2 }), links: [] }
      : (await import('./file.js')).readLabFile(f.file, process.env, warn)
  const engine = f.file !== undefined && f.engine ? { engine: enginePath(f.engine) } : {}
  return {
    ...base,
    name: f.name ?? base.name,
    subnet: f.subnet ?? base.subnet,
    ...(f.ipv6Only !== undefined && { ipv6Only: f.ipv6Only }),
    isolated: true,
    swarm: f.file !== undefined || (f.swarm ?? Boolean(f.simulated)),
    simulated: f.simulated ?? base.simulated,
    ...(f.disk !== undefined && { diskBytes: parseDisk(f.disk) }),
    internet: f.internet ?? base.internet ?? false,
    publish: [...(base.publish ?? []), ...(f.publish ?? []).map(parsePublish)],
    hosts: base.hosts.map((host) => ({ ...limitsOf(f), ...engine, ...host })),
  }
}

/** Creates a lab, or with a file changes the existing one to match it. */
export async function up(f: UpFlags, output: Terminal | Print, contexts?: Contexts): Promise<void> {
  const session = { ...(typeof output === 'function' ? unattended(output) : output), clock: systemClock }
  const { print } = session
  const { links, name = DEFAULT_NAME, subnet, ...spec } = await describe(f, session.warn)
  requireRoot()
  if (spec.diskBytes) requireOutsideExec('up')
  await removeIfAbandoned(Lab.find(name, systemClock))
  let context: string | undefined
  const createContext = (): void => {
    if (spec.swarm) context = contexts?.create(name, labSocket(name))
  }
  if (spec.swarm) contexts?.check(name, labSocket(name))
  let lab = f.file === undefined ? null : Lab.find(name, systemClock)
  if (lab) {
    const existing = lab
    await lab.exclusive(async () => {
      const { plan: before } = existing
      checkNotRestoring(before)
      const again = `take it down first with: ${shoalCommand()} lab down --name ${name}`
      if (!before.swarm) throw conflict('labExists', `lab "${name}" was created without --swarm or a file; ${again}`)
      if (subnet !== undefined && parseSubnet(subnet) !== before.subnet)
        throw conflict('subnetChanged', `lab "${name}" has the subnet ${before.subnet}, which cannot change; ${again}`)
      if (spec.diskBytes !== undefined && spec.diskBytes !== before.diskBytes)
        throw conflict('diskChanged', `the disks of lab "${name}" cannot be added or resized; ${again}`)
      const plan = planSpec(
        { ipv6Only: before.ipv6Only, ...spec, name, subnet: before.subnet, diskBytes: before.diskBytes },
        before.hosts,
      )
      checkSameNetwork(before, plan, again)
      await updateLab(existing, { plan, links }, session)
    })
    createContext()
  } else {
    const isConnected = spec.swarm || spec.internet || spec.publish?.length
    const plan = planSpec({ ...spec, name, subnet: subnet ?? (isConnected ? await freeSubnet() : DEFAULT_SUBNET) })
    const engine = f.file === undefined && f.engine ? enginePath(f.engine) : SHOALD
    lab = await createLab({ plan, links }, engine, session, createContext)
  }
  for (const line of await listLines(lab)) print(line)
  printNextSteps(lab, context, print)
}

const unattended = (print: Print): Terminal => ({
  print,
  warn: print,
  confirm: (warning) => Promise.reject(conflict('notConfirmed', warning)),
  sourceEngine: () => Promise.reject(notFound('noEngine', 'no engine to copy images from: give archives')),
})

/** A command for this lab, as the user would type it. Beside other labs it needs the name, whatever the context is. */
const labCommand = (words: string, name: string): string =>
  `${shoalCommand()} lab ${words}${name === DEFAULT_NAME && labNames().length === 1 ? '' : ` --name ${name}`}`

function printNextSteps({ plan }: Lab, context: string | undefined, print: Print): void {
  const shoal = shoalCommand()
  const first = plan.hosts.find((h) => h.role === 'manager')!
  print('')
  print(`Each host has the image ${WEB_IMAGE}, which serves a page on port 80.`)
  if (!plan.internet)
    print('These hosts reach nothing but each other: bring other images to them with "shoal lab load".')
  if (plan.simulated)
    print(
      'Simulated workers run no containers: keep a service off them with --constraint engine.labels.shoal.simulated!=true.',
    )
  const init = `${labCommand('exec', plan.name)} ${first.name} ${shoal} swarm init`
  const list = `${shoal} ${context ? `--context ${context}` : `-H unix://${labSocket(plan.name)}`} node ls`
  print(plan.swarm ? `To list the nodes: ${list}` : `To form a swarm, begin with: ${init}`)
}

/** Removes the lab if its `up` has ended before it was complete. Returns whether it did. */
export const cleanUp = (name: string): Promise<boolean> => removeIfAbandoned(Lab.find(name, systemClock))

/** Removes a lab with everything that belongs to it. */
export async function down(name: string, print: Print): Promise<void> {
  await open(name).down()
  print(`lab "${name}" is gone`)
}

/** Prints the hosts of a lab with their addresses and states, and its faults. */
export async function ls(name: string, print: Print): Promise<void> {
  for (const line of await listLines(open(name))) print(line)
}

/** Prints all labs. `current` is that of the current context. */
export function lsAll(current: string | null, print: Print): void {
  for (const line of labLines(labNames(), current, systemClock)) print(line)
}

/** Calls `show` with the managers' states, and with `follow` again whenever they change. */
export async function watch(
  name: string,
  { follow, showsTime }: { readonly follow: boolean; readonly showsTime: boolean },
  show: (lines: readonly string[]) => void,
): Promise<void> {
  const lab = open(name)
  for (let shown = ''; ; lab.reload()) {
    const lines = await raftLines(lab)
    if (lines.join() !== shown) show(showsTime ? withTime(lines, systemClock.now()) : lines)
    if (!follow) return
    shown = lines.join()
    await systemClock.sleep(WATCH_INTERVAL_MS)
  }
}

/** The lab file that describes a lab. */
export async function config(name: string): Promise<string> {
  const { record } = open(name)
  return (await import('./file.js')).labFileText(record, record.engine.path === SHOALD ? undefined : record.engine.path)
}

const exitStatus = (child: ChildProcess): Promise<number> =>
  new Promise((done, reject) => {
    child.on('error', reject)
    child.on('exit', (code, signal) => done(signal ? 128 + constants.signals[signal] : (code ?? 1)))
  })

/**
 * Runs a command on a host, or without one the user's shell. Resolves with its exit status. A lab without a host `client`
 * has one on its switch.
 */
export async function exec(name: string, hostName: string, words: readonly string[], warn: Print): Promise<number> {
  const command = words.length > 0 ? words : [process.env.SHELL || '/bin/sh']
  const lab = openRunning(name)
  const { plan } = lab
  const host = hostName === 'client' && !plan.hosts.some((h) => h.name === 'client') ? null : lab.host(hostName)
  const isOff = host !== null && !lab.isPoweredOn(host)
  const steps = hostSteps(plan, host, { detachesOthers: false })
  const address = `unix://${host?.socket ?? labSocket(name)}`
  // The outermost `lab exec` stays in the machine's namespaces.
  const env = {
    SHOAL_LAB_EXEC_PID: String(process.pid),
    ...process.env,
    DOCKER_HOST: address,
    SHOAL_HOST: address,
    SHOAL_LAB_EXEC: name,
  }
  // The terminal sends these signals to the command too, which decides what to do.
  for (const signal of ['SIGINT', 'SIGQUIT'] as const) process.on(signal, () => {})
  const cgroup = host && execCgroup(plan, host)
  const joining = cgroup ? createCgroup(cgroup).flatMap((file) => ['cgroup', file]) : []
  const status = await exitStatus(spawn(ENTER, [...joining, ...steps, '--', ...command], { stdio: 'inherit', env }))
  if (cgroup && processesIn(cgroup).length === 0) await removeCgroup(cgroup, lab.clock)
  if (isOff && status !== 0) warn(`host ${hostName} is off; start it with: ${labCommand(`start ${hostName}`, name)}`)
  return status
}

/** Prints the log of a host's daemon. Resolves with an exit status. */
export function logs(
  name: string,
  host: string,
  { follow, tail }: { follow?: boolean; tail: string },
): Promise<number> {
  if (!/^(all|\d+)$/.test(tail))
    throw invalid('badValue', `invalid --tail ${JSON.stringify(tail)}: use a number, or all`)
  const flags = ['-n', tail === 'all' ? '+1' : tail, ...(follow ? ['-F', `--pid=${process.pid}`] : [])]
  const lab = open(name)
  const log = isSimulated(lab, host) ? simulatedLog(lab.plan) : lab.host(host).log
  return exitStatus(spawn('tail', [...flags, log], { stdio: ['ignore', 'inherit', 'inherit'] }))
}

/** Copies images of the machine's engine, or archives, to all hosts or to the given one. */
export async function load(
  name: string,
  images: readonly string[],
  host: string | undefined,
  terminal: Terminal,
): Promise<void> {
  const lab = openRunning(name)
  const resolved = images.map((image) => {
    if (existsSync(image) && statSync(image).isFile()) return resolve(image)
    if (looksLikeFile(image)) throw notFound('noSuchFile', `cannot load ${image}: no such file`)
    return image
  })
  if (host !== undefined) return loadImages(lab, resolved, { ...terminal, only: lab.host(host) })
  await lab.exclusive(() => loadImages(lab, resolved, terminal))
  const down = lab.plan.hosts.filter((h) => !lab.isResponsive(h)).map((h) => h.name)
  if (down.length > 0)
    terminal.print(`hosts that are down or frozen get the images when they return: ${down.join(', ')}`)
}

// -------------------------------------------------------------------------------------------------- hosts

/** The flags of `lab add`. */
export interface AddFlags extends LimitFlags {
  readonly role?: string
  readonly site?: string
  readonly labels?: Readonly<Record<string, string>>
  readonly engine?: string
}

/** Adds a host. It joins the swarm if the lab has formed one. */
export async function add(name: string, hostName: string, f: AddFlags, terminal: Terminal): Promise<void> {
  requireOutsideExec('add')
  const lab = openRunning(name)
  const { site, labels } = f
  const role = f.role === undefined ? defaultRole(hostName) : parseRole(f.role)
  const joins = lab.plan.swarm && role !== 'none'
  if (labels && !joins)
    throw invalid('noSwarm', `${hostName} will not join a swarm, so it has no node labels: leave out --label`)
  const spec = { name: hostName, role, site, labels, ...limitsOf(f), ...(f.engine && { engine: enginePath(f.engine) }) }
  await lab.exclusive(async () => {
    const before = lab.plan
    const plan = planSpec({ ...before, hosts: [...before.hosts, spec] }, before.hosts)
    const host = plan.hosts.at(-1)!
    await checkMachine(plan, [host], { ...terminal, before })
    await lab.replan(plan)
    try {
      await lab.start(host)
      await loadWebImage([host])
    } catch (e) {
      await lab.replan(before)
      throw e
    }
    await loadMissedImages(lab, [host], terminal.warn)
    terminal.print(`${host.name} answers at ${host.address}`)
    if (joins) await formSwarm(lab, before, terminal.print, host)
  })
}

/** Removes hosts from the swarm and deletes them. With `force`, also if the swarm cannot be told. */
export async function rm(
  name: string,
  hostNames: readonly string[],
  force: boolean,
  terminal: Terminal,
): Promise<void> {
  const lab = openRunning(name)
  await lab.exclusive(async () => {
    const removed = [...new Set(hostNames)].map((host) => lab.host(host))
    if (!lab.plan.hosts.some((h) => h.role === 'manager' && !removed.includes(h)))
      throw conflict('lastManager', `a lab needs a manager: add another first, or remove the lab with "lab down"`)
    for (const host of removed) {
      const hosts = lab.plan.hosts.filter((h) => h.name !== host.name)
      await leaveSwarm(lab, host, hosts).catch((e: Error) => {
        if (!force)
          throw conflict('cannotLeave', `${e.message}\nWith --force, the host is deleted and stays listed as a node`)
        terminal.warn(`${host.name} stays listed as a node: ${e.message}`)
      })
      await lab.replan({ ...lab.plan, hosts, publish: lab.plan.publish?.filter((p) => p.host !== host.name) })
      terminal.print(`removed ${host.name}`)
    }
  })
}

/** Switches a host off, as a power failure would. */
export async function kill(name: string, host: string, print: Print): Promise<void> {
  const lab = open(name)
  if (isSimulated(lab, host)) {
    await lab.exclusive(() => killSimulated(lab.plan, lab.clock))
    return print('the simulated workers are off')
  }
  await lab.kill(lab.host(host))
  print(`${host} is off`)
}

/** Kills the daemon of a host. Its containers keep running. */
export async function killDaemon(name: string, host: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.killDaemon(lab.host(host))
  print(`the daemon of ${host} was killed`)
}

/** Switches a host on again, or starts its daemon. */
export async function start(name: string, host: string, print: Print): Promise<void> {
  const lab = open(name)
  checkNotRestoring(lab.plan)
  if (isSimulated(lab, host)) {
    lab.requireRunning()
    await lab.exclusive(() => applySimulated(lab, print))
    return print('the simulated workers are ready')
  }
  if (!lab.isRunning) requireOutsideExec('start')
  if (!lab.isRunning && lab.plan.internet) await checkSubnet(lab.plan)
  const wasOff = lab.record.poweredOff.includes(host)
  const startMs = lab.clock.now()
  await lab.start(lab.host(host))
  await loadMissedImages(lab, [lab.host(host)], print)
  const locked = await lockedHosts(lab, [lab.host(host)])
  if (wasOff && locked.length === 0)
    await waitUntilRegistered(lab, lab.host(host), startMs).catch((e: Error) => print(e.message))
  print(`${host} answers`)
  if (locked.length > 0) print(lockedText(locked))
}

/** A swarm that does not recover is no failure of the lab: it may be what an exercise is about. */
const awaitSwarm = (lab: Lab, hosts: readonly LabHost[], terminal: Terminal): Promise<void> =>
  waitForSwarm(lab, hosts).catch((e: Error) => terminal.warn(e.message))

/** The same for all hosts, for the simulated workers if they are on, and for the published ports that were `served`. */
async function awaitLab(lab: Lab, terminal: Terminal, served: readonly string[] = []): Promise<void> {
  await loadMissedImages(lab, lab.plan.hosts, terminal.warn)
  await awaitSwarm(lab, lab.plan.hosts, terminal)
  if (!canRecover(lab, await lockedHosts(lab, lab.plan.hosts))) return
  const warn = (e: Error): void => terminal.warn(e.message)
  if (simulatorPids(lab.plan).length > 0) await waitForSimulated(lab.plan, lab.clock).catch(warn)
  await waitForPorts(lab, served).catch(warn)
}

/** Starts all hosts that are not up, also after a reboot of the machine. */
export async function startAll(name: string, terminal: Terminal): Promise<void> {
  const lab = open(name)
  await lab.exclusive(async () => {
    const { plan } = lab
    checkNotRestoring(plan)
    if (!lab.isRunning) requireOutsideExec('start')
    if (plan.internet) await checkSubnet(plan)
    await checkMachine(
      plan,
      plan.hosts.filter((h) => !lab.isUp(h)),
      { ...terminal, before: plan },
    )
    await lab.resume(plan.hosts)
    await startSimulated(plan, lab.clock)
    await awaitLab(lab, terminal)
  })
  terminal.print(`lab "${name}" is up`)
}

/** Powers off all hosts. Their files stay. */
export async function stop(name: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.exclusive(() => lab.stop())
  print(`lab "${name}" is stopped`)
}

/** Restarts the daemon of a host as a package upgrade does, optionally with another engine. */
export async function restart(
  name: string,
  hostName: string,
  engine: string | undefined,
  terminal: Terminal,
): Promise<void> {
  const lab = openRunning(name)
  const path = engine === undefined ? undefined : enginePath(engine)
  await lab.exclusive(async () => {
    const before = lab.host(hostName)
    if (lab.isUp(before)) await lab.stopDaemon(before)
    await lab.respecify({ ...before, engine: path ?? before.engine })
    await lab.start(lab.host(hostName)).catch(async (e: unknown) => {
      await lab.respecify(before) // so that `lab start` brings the host back
      throw e
    })
    await loadMissedImages(lab, [before], terminal.warn)
    await awaitSwarm(lab, [before], terminal)
  })
  terminal.print(`${hostName} answers`)
}

/** Suspends all processes of a host. */
export async function freeze(name: string, host: string, print: Print): Promise<void> {
  const lab = openRunning(name)
  await lab.freeze(lab.host(host))
  print(`${host} is frozen`)
}

export async function thaw(name: string, host: string, print: Print): Promise<void> {
  const lab = openRunning(name)
  if (!lab.isPoweredOn(lab.host(host))) throw conflict('hostDown', `host ${host} is down`)
  await lab.thaw(lab.host(host))
  await loadMissedImages(lab, [lab.host(host)], print)
  print(`${host} is thawed`)
}

// -------------------------------------------------------------------------------------------------- faults

/** A group is a list of hosts and sites, with commas. */
const groupOf = (text: string): string[] => text.split(',')

/** Blocks the packets between two groups, or with `oneWay` only those from `a` to `b`. */
export const partition = (name: string, a: string, b: string, oneWay: boolean, print: Print): Promise<void> =>
  partitionGroups(name, [a, b], oneWay, print)

/** Separates each group from all others. */
export async function partitionGroups(
  name: string,
  groups: readonly string[],
  oneWay: boolean,
  print: Print,
): Promise<void> {
  if (oneWay && groups.length > 2) throw invalid('conflictingFlags', `--one-way takes two groups, not ${groups.length}`)
  const lab = open(name)
  const partitions = groups.flatMap((a, i) =>
    groups.slice(i + 1).map((b): FaultSpec => ({ from: groupOf(a), to: groupOf(b), oneWay, impairment: null })),
  )
  await lab.changeFaults((faults) => partitions.reduce((all, p) => addFault(all, p, lab.plan.hosts), faults))
  for (const { from, to } of partitions)
    print(
      oneWay
        ? `nothing passes from ${from.join()} to ${to.join()}`
        : `nothing passes between ${from.join()} and ${to.join()}`,
    )
}

/** Impairs the link between two groups. */
export async function link(
  name: string,
  [a, b]: readonly [string, string],
  f: LinkTexts & { oneWay?: boolean },
  print: Print,
): Promise<void> {
  const spec = { from: groupOf(a), to: groupOf(b), oneWay: f.oneWay ?? false, impairment: parseImpairment(f) }
  if (Object.keys(spec.impairment).length === 0)
    throw invalid('noImpairment', `give at least one of ${LINK_KEYS.map((key) => `--${key}`).join(', ')}`)
  const lab = open(name)
  checkEndpoints(spec, lab.plan.hosts)
  await checkKernelSupport([spec])
  await lab.changeFaults((faults) => addFault(faults, spec, lab.plan.hosts))
  print(`${endpointsText(spec)}: ${effectText(spec)}`)
}

/** Gives the NAT of a site another outside address, as a provider does. */
export async function changeAddress(name: string, site: string, print: Print): Promise<void> {
  const lab = open(name)
  print(`the outside address of ${site} is ${await lab.exclusive(() => lab.changeOutsideAddress(site))} now`)
}

/** Removes all network faults, and thaws all hosts. */
export async function heal(name: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.heal()
  const frozen = lab.plan.hosts.filter((h) => lab.isFrozen(h))
  for (const host of frozen) await lab.thaw(host)
  await loadMissedImages(lab, frozen, print)
  print('all hosts reach each other')
}

/** Removes the fault with an ID, the faults between two groups, or those between one group and all other hosts. */
export async function healSome(name: string, a: string, b: string | undefined, print: Print): Promise<void> {
  const lab = open(name)
  const isId = b === undefined && /^\d+$/.test(a)
  await lab.changeFaults((faults) => {
    const { hosts } = lab.plan
    const from = groupOf(a)
    if (!isId) checkEndpoints({ from, to: b === undefined ? [] : groupOf(b) }, hosts)
    const rest = isId
      ? faults.filter((fault) => fault.id !== Number(a))
      : healBetween(faults, { from, to: b === undefined ? hosts.map((h) => h.name) : groupOf(b) }, hosts)
    if (JSON.stringify(rest) !== JSON.stringify(faults)) return rest
    const what = isId ? a : b === undefined ? `on the links of ${a}` : `between ${a} and ${b}`
    throw notFound('noSuchFault', `no fault ${what}; "lab ls" lists the faults`)
  })
  print(isId ? `removed fault ${a}` : `removed the faults between ${a} and ${b ?? 'all other hosts'}`)
}

// -------------------------------------------------------------------------------------------------- snapshots

export async function save(name: string, snapshot: string, replace: boolean, terminal: Terminal): Promise<void> {
  requireOutsideExec('save')
  const lab = open(name)
  await lab.exclusive(async () => {
    await saveSnapshot(lab, snapshot, { replace })
    await awaitLab(lab, terminal, readSnapshot(lab.plan, snapshot).servedPorts)
  })
  terminal.print(`saved snapshot "${snapshot}"`)
}

export async function restore(name: string, snapshot: string, terminal: Terminal): Promise<void> {
  requireOutsideExec('restore')
  const lab = open(name)
  await lab.exclusive(async () => {
    const { plan, servedPorts } = readSnapshot(lab.plan, snapshot)
    if (plan.internet) await checkSubnet(plan)
    await checkMachine(
      plan,
      plan.hosts.filter((h) => !lab.isUp(h)),
      { ...terminal, before: lab.plan },
    )
    await restoreSnapshot(lab, snapshot)
    await awaitLab(lab, terminal, servedPorts)
  })
  terminal.print(`restored snapshot "${snapshot}"`)
}

export async function removeSnapshot(name: string, snapshot: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.exclusive(() => deleteSnapshot(lab.plan, snapshot))
  print(`deleted snapshot "${snapshot}"`)
}

/** Serves the images below a directory until the process is stopped. */
export async function registry(dir: string, address: string): Promise<never> {
  const { host, port = null } = parseHostPort(address) ?? {}
  if (!host || port === null)
    throw invalid('badAddress', `registry address "${address}": use ADDRESS:PORT, such as 127.0.0.1:5000`)
  await (await import('./registry.js')).serveRegistry(dir, host, port)
  return new Promise<never>(() => {})
}
