// The checks that need a cluster without faults: at the end of each round, and at the end of the run.

import { readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { processesIn } from '../../../src/lab/kernel.js'
import { call, clock, type LabHost } from '../support.js'
import { traces } from '../traces.js'
import { checkOutages, checkResolved } from './alert-checks.js'
import type { ClusterState, ContainerJson, HostState, ProblemJson, VolumeJson } from './cluster-state.js'
import { type Check, type Damage, type RepositoryState, type Violation, VOLUMES } from './observations.js'
import type { Site } from './site.js'
import { DEPLOY, DOMAINS, inStack, REPAIR, STACK } from './stack.js'
import { comparableTraces, differences, leakedContainers, leakedTraces } from './state-checks.js'
import type { RunModules } from './step-context.js'
import { checkExpiry, damagedIds } from './target-checks.js'

const CONVERGENCE_MS = 120_000
/** An alert is resolved 10 s after its problem, and a message may wait a minute for its next attempt. */
const RESOLUTION_MS = 90_000
const POLL_INTERVAL_MS = 4000
/** These stay until a backup has succeeded, which may be a day later. */
const BACKUP_PROBLEMS = ['backup_failed', 'backup_retention_failed', 'image_backup_failed', 'restore_failed']

const needsCommand = ({ Kind }: ProblemJson): boolean => BACKUP_PROBLEMS.includes(Kind) || Kind === 'certificate_failed'

/** The damage, or the warning of the backup that has repaired it. */
const isOfDamage = ({ Kind, Subject, Cause }: ProblemJson, damages: readonly Damage[]): boolean =>
  (Kind === 'backup_damaged' || (Kind === 'backup_unreliable' && Cause.includes('damaged'))) &&
  damages.some(({ volume }) => Subject.Name === `${STACK}_${volume}`)

/** What the hosts have without an application: lines of "HOST: THING", and the addresses in use. */
export type Baseline = readonly string[]

const get = <T>(host: LabHost, path: string): Promise<T> => call<T>(host.socket, 'GET', path, { timeoutMs: 15_000 })

const violations = (check: Check, messages: readonly string[]): Violation[] =>
  messages.map((message) => ({ check, atMs: Date.now(), message }))

/** Waits until the cluster is as declared, and checks the alerts. Call it when the last fault and action have ended. */
export async function checkRecovery(modules: RunModules): Promise<Violation[]> {
  const { site, declared, observations } = modules
  const found = await poll(modules, CONVERGENCE_MS, async () => {
    const state = await observe(modules)
    const counts = (p: ProblemJson): boolean => !needsCommand(p) && !isOfDamage(p, observations.damages)
    const hosts = state.hosts.map((host) => ({ ...host, problems: host.problems.filter(counts) }))
    const unmet = violations('convergence', differences(declared, { ...state, hosts }))
    return unmet.length > 0 ? unmet : violations('leaks', [...leakedContainers(state), ...hostLeaks(site, state)])
  })
  if (found.length > 0) return found
  return [...(await checkAlertsEnd(modules)), ...checkOutages(observations, site.received(), Date.now())]
}

const checkAlertsEnd = (modules: RunModules): Promise<Violation[]> =>
  poll(modules, RESOLUTION_MS, async () => {
    const { problems } = await observeHost(anyManager(modules))
    const lasting = problems.map(({ Kind, Subject }) => ({ kind: Kind, subject: { name: Subject.Name } }))
    return checkResolved(modules.site.received().notifications, Date.now(), lasting)
  })

/** After the last round has been judged, a good release and the remedies that `status` names have to end all problems. */
export async function checkRepair(modules: RunModules): Promise<Violation[]> {
  const { site, operator, declared } = modules
  if (!declared.release) {
    const { status, stderr } = await operator.run(DEPLOY, { input: site.stackFile(declared.requested) })
    if (status !== 0) return violations('convergence', [`a good release cannot be deployed: ${stderr}`])
    declared.release = declared.requested
  }
  const damaged = await repairBackups(modules)
  if (damaged.length > 0) return damaged
  const left = await poll(modules, CONVERGENCE_MS, async () => {
    const state = await observe(modules)
    await followRemedies(modules, state)
    return violations('convergence', differences(declared, state))
  })
  return left.length > 0 ? left : checkAlertsEnd(modules)
}

/** After a repair and a new backup, all backups on the target restore, and the old ones have expired. */
async function repairBackups(modules: RunModules): Promise<Violation[]> {
  const { operator, monitor, observations } = modules
  const { damages, repositories } = observations
  for (const volume of VOLUMES) {
    // A scheduled backup may be running, and a host that has lost power may have left a lock.
    const run = (command: readonly string[], check: () => Violation[]): Promise<Violation[]> =>
      poll(modules, CONVERGENCE_MS, async () => {
        const { status, stdout, stderr } = await operator.run([...command, inStack(volume)])
        if ((stdout + stderr).includes('--remove-locks'))
          await operator.run(['backup', 'run', '--remove-locks', inStack(volume)])
        if (status !== 0) return violations('convergence', [`${command.join(' ')} fails: ${stderr}`])
        await monitor.record(volume, { force: true })
        return check()
      })
    const states = (): RepositoryState[] => repositories.filter((state) => state.volume === volume)
    const checkRepaired = (): Violation[] => {
      const left = [...damagedIds(states().slice(-1))].map((id) => `damaged backup ${id} is left after a repair`)
      return violations('backup-restores', left)
    }
    const found = damages.some((damage) => damage.volume === volume) ? await run(REPAIR, checkRepaired) : []
    if (found.length === 0) found.push(...(await run(['backup', 'run'], () => checkExpiry(states()))))
    if (found.length > 0) return found
  }
  return []
}

/** Restores every backup again, since later ones and their retention may have damaged it. */
export async function verifyBackups({ auditor, operator }: RunModules): Promise<Violation[]> {
  const errors: string[] = []
  for (const volume of VOLUMES)
    if ((await auditor.audit(volume, { all: true })).length === 0) errors.push(`no backup of ${volume} is listed`)
  const { status, stdout, stderr } = await operator.run(['backup', 'verify'])
  return violations('backup-restores', status === 0 ? errors : [...errors, `backup verify fails: ${stdout}${stderr}`])
}

export async function takeBaseline(site: Site, manager: LabHost): Promise<Baseline> {
  const lines = [`ingress has ${await usedAddresses(manager, 'ingress')} addresses in use`]
  for (const host of site.lab.plan.hosts) {
    const networks = await get<{ Name: string; IPAM: { Config: { Subnet: string }[] } }[]>(host, '/networks')
    const subnet = networks.find(({ Name }) => Name === 'docker_gwbridge')?.IPAM.Config[0]?.Subnet
    const all = [...traces(host), ...processesIn(`${host.cgroup}/daemon`).flatMap(programOf)]
    lines.push(...comparableTraces(all, subnet).map((line) => `${host.name}: ${line}`))
  }
  return lines
}

/** Removes the application and the gateway. Then the hosts may have nothing that they did not have before. */
export async function checkRemoval(modules: RunModules, baseline: Baseline): Promise<Violation[]> {
  const { site, operator } = modules
  const manager = anyManager(modules)
  await operator.repeat(['service', 'rm', ...(['app', 'db', 'files', 'agent'] as const).map(inStack)])
  await operator.repeat(['gateway', 'disable'])
  const addresses = await poll(modules, CONVERGENCE_MS, async () => {
    const networks = [inStack('back'), 'shoal-gateway']
    const used = await Promise.all(networks.map((network) => usedAddresses(manager, network)))
    // Each network keeps the address of its default gateway.
    const leaks = networks.flatMap((network, i) => (used[i]! > 1 ? `${network} has ${used[i]} addresses in use` : []))
    return violations('leaks', leaks)
  })
  if (addresses.length > 0) return addresses
  await operator.repeat(['stack', 'rm', STACK])
  await operator.repeat(['network', 'rm', 'shoal-gateway'])
  return poll(modules, CONVERGENCE_MS, async () => {
    const left = (await takeBaseline(site, manager)).filter((line) => !baseline.includes(line))
    return violations('leaks', left)
  })
}

/** @throws if a host or the managers do not answer */
export async function observe(modules: RunModules): Promise<ClusterState> {
  const { site, observations } = modules
  const manager = anyManager(modules)
  return {
    hosts: await Promise.all(site.lab.plan.hosts.map(observeHost)),
    nodes: await get(manager, '/nodes'),
    services: await get(manager, '/services'),
    tasks: await get(manager, '/tasks'),
    volumes: (await get<{ Volumes: VolumeJson[] }>(manager, '/shoal/volumes')).Volumes,
    backupJobs: await get(manager, '/shoal/backups/runs'),
    users: (await get<{ Name: string }[]>(manager, '/shoal/users')).map((user) => user.Name),
    lastWrites: site.endpoints.map(({ name }) => {
      const write = observations.writes.findLast((w) => w.endpoint === name)
      if (!write) throw new Error(`no request to ${name} has ended`)
      return write
    }),
    atMs: Date.now(),
  }
}

async function observeHost(host: LabHost): Promise<HostState> {
  const { Swarm } = await get<{ Swarm: { NodeID: string; ControlAvailable: boolean } }>(host, '/info')
  return {
    name: host.name,
    nodeId: Swarm.NodeID,
    isManager: Swarm.ControlAvailable,
    problems: Swarm.ControlAvailable ? (await get<{ Problems: ProblemJson[] }>(host, '/shoal/status')).Problems : [],
    containers: await get<ContainerJson[]>(host, '/containers/json?all=1'),
  }
}

/** Runs the commands that `status` names for a failed backup or order. Everything else has been judged by then. */
async function followRemedies({ operator }: RunModules, { hosts, backupJobs }: ClusterState): Promise<void> {
  const problems = hosts.flatMap((host) => host.problems)
  const failed = problems.filter((problem) => BACKUP_PROBLEMS.includes(problem.Kind))
  const isBusy = backupJobs.some((job) => job.Runs.some((run) => run.Result === 'running'))
  const flags = failed.some((problem) => problem.Cause.includes('--remove-locks')) ? ['--remove-locks'] : []
  if (failed.length > 0 && !isBusy) await operator.run(['backup', 'run', ...flags])
  if (problems.some((problem) => problem.Kind === 'certificate_failed'))
    await operator.run(['domain', 'renew', DOMAINS.db])
}

function hostLeaks(site: Site, state: ClusterState): string[] {
  return state.hosts.flatMap(({ name, containers }) => {
    const ids = containers.map((container) => container.Id)
    return leakedTraces(traces(site.lab.host(name)), ids).map((line) => `${name}: ${line}`)
  })
}

/** Repeats a check until it finds nothing, and returns its last result. */
async function poll(
  { signal, timeline }: RunModules,
  timeoutMs: number,
  check: () => Promise<Violation[]>,
): Promise<Violation[]> {
  const deadlineMs = Date.now() + timeoutMs
  for (let shown = ''; ; await clock.sleep(POLL_INTERVAL_MS, signal)) {
    const isLast = Date.now() > deadlineMs
    const found = await check().catch((e: Error) => violations('convergence', [e.message]))
    if (found.length === 0 || isLast) return found
    const text = found.map(({ message }) => message).join('\n')
    if (text !== shown) timeline.add(`waiting: ${found[0]!.message}`, found.length > 1 ? text : '')
    shown = text
  }
}

const anyManager = ({ site, declared }: RunModules): LabHost =>
  site.lab.plan.hosts.find((host) => declared.roles[host.name] === 'manager')!

const usedAddresses = async (manager: LabHost, network: string): Promise<number> =>
  (await get<{ Used: number }[]>(manager, `/shoal/networks/${network}/usage`)).reduce((sum, s) => sum + s.Used, 0)

function programOf(pid: number): string[] {
  try {
    return [`process ${basename(readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')[0]!)}`]
  } catch {
    // It has exited.
    return []
  }
}
