// Faults that are placed at a commit of an action, or in a state of its cutover.
import { activeCutover } from '../../../../../src/manager/project-policy/index.js'
import { dataVolume } from './database.js'
import { cutoverStateOf } from './deployment-checks.js'
import { Findings } from './findings.js'
import type { Operator } from './operator.js'

export const CUTOVER_STATES = [
  'closing',
  'stopping',
  'taking point',
  'updating',
  'syncing',
  'released',
  'restoring',
  'rolling back',
] as const

export interface Fault {
  /** The last three are what the operator does to the command. */
  readonly kind: 'power failure' | 'daemon crash' | 'partition' | 'cancel' | 'SIGINT' | 'SIGKILL'
  readonly victim: 'leader' | 'home'
  readonly durationMs: number
  /** The number of a commit since the start of the action, from 1, or the commit that enters a state of the cutover. */
  readonly at: number | (typeof CUTOVER_STATES)[number]
  /** The time from that commit until the fault. */
  readonly delayMs: number
}

/** Begins a fault when its commit comes. The returned function ends the wait for that commit. */
export function placeFault(operator: Operator, fault: Fault): () => void {
  const { sim, project } = operator.app
  let commits = 0
  const stop = sim.onCommit(({ events }) => {
    const entersState = events.some(
      (event) =>
        event.kind === 'deployment' &&
        event.object.stack === project.name &&
        cutoverStateOf(event.object) === fault.at &&
        cutoverStateOf(event.old ?? null) !== fault.at,
    )
    if (++commits !== fault.at && !entersState) return
    stop()
    sim.clock.after(fault.delayMs, () => void operator.app.disturb(begin(operator, fault)))
  })
  return stop
}

async function begin(operator: Operator, { kind, victim, durationMs, at }: Fault): Promise<unknown> {
  const { sim, project, deployments } = operator.app
  const host = (victim === 'home' ? sim.host(dataVolume(sim, project.name)?.home) : sim.leader()) ?? sim.hosts[0]!
  const deployment = deployments.running?.deployment ?? null
  const state = activeCutover(deployment) ? cutoverStateOf(deployment) : at === 'released' && at
  sim.log(`fault: ${kind}, at ${host.name}`)
  sim.state(Findings).reached.add(kind)
  if (state) sim.state(Findings).reached.add(`${kind} in state ${state}`)
  switch (kind) {
    case 'power failure':
      return host.powerOff(durationMs)
    case 'daemon crash':
      return host.killDaemon(durationMs)
    case 'partition':
      return host.isolate(durationMs)
    case 'cancel':
      return operator.run(`stack cancel ${project.name}`)
    case 'SIGINT':
      return operator.command?.interrupt()
    case 'SIGKILL':
      return operator.command?.kill()
  }
}
