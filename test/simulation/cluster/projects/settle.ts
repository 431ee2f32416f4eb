// Waits for the end of what goes on in a cluster without a command.
import { isDeploying, isUpdating } from '../../../../src/manager/objects/index.js'
import type { Simulation } from '../simulation.js'

const OPERATION_MS = 8 * 60_000

function* operations(sim: Simulation): Iterable<string> {
  const view = sim.view()
  if (!sim.leader()?.daemon?.manager) yield 'the election'
  for (const host of sim.hosts) if (!host.isConnected) yield `the connection of ${host.name}`
  for (const service of view.list('service'))
    if (isUpdating(service)) yield `the update of ${service.spec?.annotations?.name}`
  for (const deployment of view.list('deployment'))
    if (isDeploying(deployment)) yield `the deploy of ${deployment.stack}`
  for (const { move, queuedMove, spec } of view.list('volume'))
    if (move || queuedMove) yield `the move of ${spec?.annotations?.name}`
  for (const { id, runs } of view.list('backupJob'))
    if (runs.some(({ ended }) => !ended)) yield `the backup or restore of ${id}`
}

/** Waits until no operation has been in progress for `quietMs`. @throws if one does not end */
export async function settle(sim: Simulation, quietMs: number): Promise<void> {
  const endMs = sim.time.now + OPERATION_MS
  for (let sinceMs = sim.time.now; ; await sim.clock.sleep(500)) {
    const [operation] = operations(sim)
    if (operation) sinceMs = sim.time.now
    else if (sim.time.now - sinceMs >= quietMs) return
    if (operation && sim.time.now > endMs) throw new Error(`${operation} does not end`)
  }
}

/** Repeats a check at growing intervals until it returns no error message. @throws the last one after `limitMs` */
export async function eventually(sim: Simulation, limitMs: number, find: () => string | undefined): Promise<void> {
  const endMs = sim.time.now + limitMs
  for (let intervalMs = 500; ; intervalMs = Math.min(2 * intervalMs, 15_000)) {
    const message = find()
    if (!message) return
    if (sim.time.now >= endMs) throw new Error(message)
    await sim.clock.sleep(intervalMs)
  }
}
