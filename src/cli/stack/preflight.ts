// What `stack deploy` checks, and waits for, before it changes anything.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Project } from '../../compose/index.js'
import { type Existing, findConflicts, type NodeVolume, type Task, volumesOf } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { Progress } from '../compose/progress.js'
import { stackFilter } from './watch.js'

const POLL_INTERVAL_MS = 250
/** The longest wait for the tasks of removed services. Those on a node that has just died never report their end. */
const SHUTDOWN_TIMEOUT_MS = 60_000

/** @throws Exit if a network or volume exists with another definition than the file's */
export async function checkDefinitions(
  api: Api,
  p: Project,
  existing: Existing,
  warn: (text: string) => void,
): Promise<void> {
  const hasVolumes = Object.values(p.volumes).some((v) => !v.external)
  const volumes = hasVolumes ? await stackVolumes(api, p.name, existing) : []
  const { errors, warnings } = findConflicts(p, existing.networks, volumes)
  for (const warning of warnings) warn(warning)
  if (errors.length > 0) throw new Exit(1, [...errors, 'Nothing was deployed.'].join('\n'))
}

async function stackVolumes(api: Api, stack: string, { services }: Existing): Promise<NodeVolume[]> {
  try {
    const { Volumes, Unreachable } = await api.get<{ Volumes: NodeVolume[]; Unreachable: string[] }>(
      `/shoal/stacks/${encodeURIComponent(stack)}/volumes`,
    )
    return Unreachable.length > 0 ? [...Volumes, ...volumesOf(services)] : Volumes
  } catch (e) {
    // dockerd and older versions of Shoal do not have this route.
    if ((e as { status?: number }).status === 404) return volumesOf(services)
    throw e
  }
}

/**
 * Waits until the tasks of the stack's removed services have stopped. Directly after `stack rm` they still run, and a new
 * task would open the same volume as the old one.
 */
export async function waitForRemovedTasks(
  api: Api,
  stack: string,
  progress: Progress,
  warn: (text: string) => void,
): Promise<void> {
  const countStopping = async (): Promise<number> => {
    const filters = stackFilter(stack)
    const tasks = await api.get<Task[]>('/tasks', { filters })
    const services = new Set((await api.get<{ ID: string }[]>('/services', { filters })).map((s) => s.ID))
    return tasks.filter((t) => !services.has(t.ServiceID) && ['starting', 'running'].includes(t.Status.State)).length
  }
  let count = await countStopping()
  if (count === 0) return
  const row = 'Tasks of removed services'
  progress.report(row, 'Stopping')
  const deadline = performance.now() + SHUTDOWN_TIMEOUT_MS
  while (count > 0 && performance.now() < deadline) {
    await sleep(POLL_INTERVAL_MS)
    count = await countStopping()
  }
  if (count === 0) progress.report(row, 'Stopped')
  else warn(`${count} tasks of removed services still run after ${SHUTDOWN_TIMEOUT_MS / 1000} s: deploying anyway`)
}
