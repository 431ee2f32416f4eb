// Simulated workers: nodes that run no containers. Their processes (src/simulator) are in the switch's network namespace.
import { existsSync, readdirSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeJson } from '../common/api/node.js'
import type { Clock } from '../common/clock.js'
import { replaceFile } from '../common/durable-file.js'
import { conflict, ShoalError, unavailable } from '../common/errors.js'
import { joinHostPort } from '../common/host-port.js'
import { call } from './api-client.js'
import { SIMULATOR } from './binaries.js'
import { createCgroup } from './host-cgroup.js'
import { killAll, netnsPath, processesIn, startTicks } from './kernel.js'
import type { Lab } from './lab.js'
import { type LabHost, type LabPlan, labCgroup, SIMULATED, switchAddress } from './plan.js'
import { lastLines, spawnBackground } from './processes.js'
import {
  identitiesDir,
  readJson,
  type SimulatorSettings,
  type SimulatorStatus,
  settingsFile,
  statusFile,
  sumOfStatuses,
  WORKERS_PER_PROCESS,
  workerNumber,
} from './simulator-files.js'
import { findManager, SWARM_PORT } from './swarm.js'
import { until } from './wait.js'

const POLL_INTERVAL_MS = 200
/** Long enough for a busy machine. */
const PROGRESS_TIMEOUT_S = 90

const dirOf = (plan: LabPlan): string => join(plan.dir, SIMULATED)
/** No host name begins with "_". */
const cgroupOf = (plan: LabPlan): string => `${labCgroup(plan.name)}/_simulated`
const runs = (plan: LabPlan, process: number): boolean => processesIn(`${cgroupOf(plan)}/${process}`).length > 0
const processNumbers = (count: number): number[] =>
  Array.from({ length: Math.ceil(count / WORKERS_PER_PROCESS) }, (_, i) => i)

/** The log of all simulated workers. */
export const simulatedLog = (plan: LabPlan): string => join(dirOf(plan), 'simulator.log')

/** The processes of the simulated workers; none if they are off. */
export const simulatorPids = (plan: LabPlan): number[] => processesIn(cgroupOf(plan))

/** What the simulated workers that are on report of themselves. */
export const simulatedStatus = (plan: LabPlan): SimulatorStatus =>
  sumOfStatuses(
    processNumbers(plan.simulated ?? 0)
      .filter((n) => runs(plan, n))
      .flatMap((n) => readJson<SimulatorStatus>(statusFile(dirOf(plan), n)) ?? []),
  )

/** Ends all simulated workers and their tasks at once, as a power failure would. */
export const killSimulated = (plan: LabPlan, clock: Clock): Promise<void> => killAll(cgroupOf(plan), clock)

/** Starts the processes that do not run. Their workers return as the nodes that they were. */
export async function startSimulated(plan: LabPlan, clock: Clock): Promise<void> {
  if (!existsSync(settingsFile(dirOf(plan)))) return
  for (const n of processNumbers(plan.simulated ?? 0)) {
    if (runs(plan, n)) continue
    await rm(statusFile(dirOf(plan), n), { force: true })
    const pid = spawnBackground({
      cgroups: createCgroup(`${cgroupOf(plan)}/${n}`),
      steps: ['netns', netnsPath(plan.switchNetns)],
      command: [...SIMULATOR, dirOf(plan), String(n)],
      log: simulatedLog(plan),
    })
    await until('the simulator is in its cgroup', clock, async () => runs(plan, n) || startTicks(pid) === null)
  }
}

/** Waits until all simulated workers are ready, for as long as their number rises. @throws unavailable */
export async function waitForSimulated(plan: LabPlan, clock: Clock): Promise<void> {
  const count = plan.simulated ?? 0
  let best = { ready: 0, atMs: clock.monotonic() }
  for (;;) {
    const { workers, ready } = simulatedStatus(plan)
    if (workers === count && ready === count) return
    if (processNumbers(count).some((n) => !runs(plan, n)))
      throw unavailable('simulatorEnded', `simulated workers have exited: ${lastLines(simulatedLog(plan))}`)
    if (ready > best.ready) best = { ready, atMs: clock.monotonic() }
    if (clock.monotonic() - best.atMs > PROGRESS_TIMEOUT_S * 1000)
      throw unavailable(
        'timeout',
        `${ready} of ${count} simulated workers are ready, and no more came in ${PROGRESS_TIMEOUT_S} s; if the machine is overloaded, use fewer. Their log ends with: ${lastLines(simulatedLog(plan))}`,
      )
    await clock.sleep(POLL_INTERVAL_MS)
  }
}

/** Makes the swarm have as many simulated workers as the plan, and waits until they are ready. */
export async function applySimulated(lab: Lab, print: (line: string) => void): Promise<void> {
  const { plan, clock } = lab
  const count = plan.simulated ?? 0
  const dir = dirOf(plan)
  const before = readJson<SimulatorSettings>(settingsFile(dir))
  if (count === 0 && !before) return
  const manager = await findManager(lab, plan.hosts)
  if (!manager) throw conflict('noSwarm', 'simulated workers need a swarm with a manager that is up')
  await mkdir(identitiesDir(dir), { recursive: true, mode: 0o700 })
  await replaceFile(settingsFile(dir), JSON.stringify(await settingsFor(plan, manager)))
  for (const n of processNumbers(before?.count ?? 0).slice(processNumbers(count).length))
    await killAll(`${cgroupOf(plan)}/${n}`, clock)
  await startSimulated(plan, clock)
  await waitForSimulated(plan, clock)
  await removeNodes(manager, dir, count)
  if (count === 0) await rm(dir, { recursive: true })
  if (count !== before?.count) print(`${count} simulated workers are ready`)
}

async function settingsFor(plan: LabPlan, { socket }: LabHost): Promise<SimulatorSettings> {
  const { JoinTokens } = await call<{ JoinTokens: { Worker: string } }>(socket, 'GET', '/swarm')
  const { Swarm } = await call<{ Swarm: { NodeID: string } }>(socket, 'GET', '/info')
  const node = await call<NodeJson>(socket, 'GET', `/nodes/${Swarm.NodeID}`)
  return {
    count: plan.simulated ?? 0,
    token: JoinTokens.Worker,
    managers: plan.hosts
      .filter((h) => h.role === 'manager')
      .map((h) => joinHostPort({ host: h.address, port: SWARM_PORT })),
    address: switchAddress(plan),
    engineVersion: node.Description.Engine.EngineVersion,
  }
}

/** Removes the nodes of all workers after the first `count`, which have stopped. */
async function removeNodes(manager: LabHost, dir: string, count: number): Promise<void> {
  for (const name of readdirSync(identitiesDir(dir))) {
    if ((workerNumber(name) ?? 0) <= count) continue
    const file = join(identitiesDir(dir), name)
    const { nodeId } = readJson<{ nodeId: string }>(file)!
    await call(manager.socket, 'DELETE', `/nodes/${nodeId}?force=1`).catch((e: unknown) => {
      if (!(e instanceof ShoalError) || e.fields.status !== 404) throw e
    })
    await rm(file)
  }
}
