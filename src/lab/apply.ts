// Creates a lab from its specification, or changes a lab to match one.
import { spawn } from 'node:child_process'
import type { Clock } from '../common/clock.js'
import { conflict } from '../common/errors.js'
import { SHOAL } from './binaries.js'
import { declareLinks, type FaultSpec } from './faults.js'
import { imagesToCopy, loadImages, loadMissedImages, loadWebImage, type SourceEngine } from './images.js'
import { Lab } from './lab.js'
import { checkKernelSupport } from './links.js'
import { diffHosts, type LabPlan } from './plan.js'
import { checkMachine, checkSubnet } from './preflight.js'
import { isAlive } from './record.js'
import { applySimulated, startSimulated } from './simulated.js'
import { formSwarm, leaveSwarm, waitForSwarm } from './swarm.js'
import { settleAll } from './wait.js'
import { checkStacks, configureGateway, createSecrets, deployStacks, removeStacks } from './workloads.js'

/** What a command needs from its caller. */
export interface CommandContext {
  readonly clock: Clock
  print(line: string): void
  warn(text: string): void
  /** Resolves if the user agrees. */
  confirm(warning: string): Promise<void>
  readonly sourceEngine: SourceEngine
}

/** A lab as the user wants it. */
export interface Desired {
  readonly plan: LabPlan
  readonly links: readonly FaultSpec[]
}

/** Removes a lab whose `up` was killed. Returns whether there was one. */
export async function removeIfAbandoned(lab: Lab | null): Promise<boolean> {
  if (!lab?.record.isIncomplete || isAlive(lab.record.creator)) return false
  await lab.down()
  return true
}

/**
 * Starts a process that removes the lab if this one ends, by whatever signal, before it calls the result. The process
 * waits for its standard input to close.
 */
function cleanUpOnExit(name: string): () => void {
  // The pipe closes before the kernel shows this process as dead.
  const script = 'read -r _; sleep 0.1; exec "$0" lab clean-up --name "$1"'
  const child = spawn('sh', ['-c', script, SHOAL, name], { detached: true, stdio: ['pipe', 'ignore', 'ignore'] })
  return () => child.kill('SIGKILL')
}

/** Creates a lab. `onFormed` runs when its swarm can be used. A lab whose stacks fail stays up; other failures remove it. */
export async function createLab(
  { plan, links }: Desired,
  engine: string,
  session: CommandContext,
  onFormed: () => void,
): Promise<Lab> {
  const { clock, print } = session
  Lab.checkNameFree(plan.name)
  // Hosts that have nothing to do with the machine's network may have any subnet.
  if (plan.swarm || plan.internet || plan.publish?.length) await checkSubnet(plan)
  await checkMachine(plan, plan.hosts, session)
  await checkKernelSupport(links)
  await checkStacks(plan)
  await imagesToCopy(plan.images ?? [], session.sourceEngine)
  const cancelCleanUp = cleanUpOnExit(plan.name)
  try {
    const lab = await Lab.create({ plan, engine: { path: engine, flags: [] }, isIncomplete: true }, clock, print)
    await lab.exclusive(async () => {
      try {
        await settleAll([loadWebImage(plan.hosts), ...(plan.swarm ? [formSwarm(lab, plan, print)] : [])])
        await applySimulated(lab, print)
        if (plan.images?.length) await loadImages(lab, plan.images, session)
        await lab.changeFaults((faults) => declareLinks(faults, links, plan.hosts))
        onFormed()
      } catch (e) {
        await lab.down().catch(() => {}) // the first error is the one to report
        throw e
      }
      try {
        await configureGateway(plan, null, print)
        await createSecrets(plan, print)
        await deployStacks(lab)
      } finally {
        await lab.update(() => ({ isIncomplete: false }))
      }
    })
    return lab
  } finally {
    cancelCleanUp()
  }
}

/** Changes a lab to match its file. Hosts that are off are started. The caller holds `lab.exclusive`. */
export async function updateLab(lab: Lab, { plan, links }: Desired, session: CommandContext): Promise<void> {
  const { print } = session
  const before = lab.plan
  const { added, removed, resized, reconfigured } = diffHosts(before, plan)
  const frozen = before.hosts.find((h) => lab.isFrozen(h))
  if (frozen) throw conflict('hostFrozen', `host ${frozen.name} is frozen: thaw it first`)
  if (plan.internet) await checkSubnet(plan)
  await checkMachine(
    plan,
    plan.hosts.filter((h) => !lab.isUp(h) || resized.includes(h)),
    { ...session, before },
  )
  await checkKernelSupport(links)
  await checkStacks(plan)
  if (removed.length > 0)
    await session.confirm(
      `WARNING! This will remove ${removed.map((h) => h.name).join(', ')}, with all their files and volumes.`,
    )
  await lab.resume([])

  // A running host keeps its old specification until its restart, so that the next run finishes an interrupted one.
  // New hosts join before old ones leave, so that the swarm keeps its managers and has room for their tasks.
  for (const host of resized) if (!lab.isUp(host)) await lab.kill(host, { flushes: true })
  const restarting = [...resized, ...reconfigured].filter((h) => lab.isUp(h))
  const hosts = [...plan.hosts.map((h) => (restarting.includes(h) ? lab.host(h.name) : h)), ...removed]
  await lab.replan({ ...plan, hosts, stacks: { ...before.stacks, ...plan.stacks } })
  await lab.resume(plan.hosts)
  await startSimulated(before, lab.clock)
  await loadMissedImages(lab, plan.hosts, session.warn)
  for (const host of added) print(`added ${host.name}`)
  // The swarm may need them for its quorum.
  await lab.resume(removed.filter((h) => h.role === 'manager')).catch((e: Error) => session.warn(e.message))
  await waitForSwarm(lab, before.hosts)
  for (const host of restarting) {
    await (resized.includes(host) ? lab.kill(host, { flushes: true }) : lab.stopDaemon(host))
    await lab.respecify(host)
    await lab.start(host)
    await waitForSwarm(lab, [host])
    print(resized.includes(host) ? `rebooted ${host.name} with its new limits` : `restarted the daemon of ${host.name}`)
  }
  await removeStacks(before, plan)
  await formSwarm(lab, before, print)
  const members = plan.hosts.filter((h) => h.role !== 'none')
  const left = plan.hosts.filter(
    (h) => h.role === 'none' && before.hosts.some((b) => b.name === h.name && b.role !== 'none'),
  )
  for (const host of [...left, ...removed]) await leaveSwarm(lab, host, members)
  await lab.replan(plan)
  for (const host of removed) print(`removed ${host.name}`)
  await applySimulated(lab, print)

  await lab.changeFaults((faults) => declareLinks(faults, links, plan.hosts))
  await loadWebImage(plan.hosts)
  if (plan.images?.length) await loadImages(lab, plan.images, session)
  await configureGateway(plan, before, print)
  await createSecrets(plan, print)
  await deployStacks(lab)
}
