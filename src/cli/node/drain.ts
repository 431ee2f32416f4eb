import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { moveVolumesOff, volumesAt } from '../volume/move.js'
import { getNode } from './reference.js'

const POLL_MS = 200

interface TaskJson {
  ID: string
  ServiceID: string
  Slot?: number
  NodeID?: string
  DesiredState: string
  Status: { State: string; Err?: string }
}

const ENDED = new Set(['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned'])
const runs = (t: TaskJson): boolean =>
  !ENDED.has(t.Status.State) && t.Status.State !== 'new' && t.Status.State !== 'pending'

/** Moves the node's volumes before it is drained, so that their tasks run while the data is copied. */
export async function moveVolumesFirst(
  api: Api,
  cli: Cli,
  reference: string,
  availability: string | undefined,
): Promise<void> {
  if (availability !== 'drain') throw new Exit(1, '--move-volumes requires --availability drain')
  await moveVolumesOff(api, cli, (await getNode(api, reference)).ID)
}

/** Names the volumes that keep tasks from leaving a drained node, and waits for the other tasks if asked to. */
export async function finishDrain(
  api: Api,
  cli: Cli,
  nodeId: string,
  flags: { readonly wait?: boolean; readonly moveVolumes?: boolean },
): Promise<void> {
  // A volume may have got its home here during the other moves.
  if (flags.moveVolumes) await moveVolumesOff(api, cli, nodeId)
  const volumes = (await volumesAt(api, nodeId)).filter((v) => v.Services.length > 0)
  const { Spec } =
    volumes.length > 0 ? await api.get<{ Spec: { DrainOrder?: string } }>(`/nodes/${nodeId}`) : { Spec: {} }
  const keepsRunning = Spec.DrainOrder === 'start-first'
  for (const { Name, Home, Services } of volumes) {
    const effect = keepsRunning ? 'keeps running there' : 'is stopped until the node is active again'
    cli.err(
      `${printable(`volume ${Name} is on ${Home?.Hostname}: service ${Services.join(', ')} ${effect}; move it with \`shoal volume move ${Name} NODE\`, or drain with --move-volumes`)}\n`,
    )
  }
  if (!flags.wait) return
  if (keepsRunning) throw new Exit(1, 'the node cannot be drained before its volumes have moved')
  await waitForDrain(api, cli, nodeId)
}

/**
 * Waits until no task is left on the node, and reports what the remaining ones wait for. Stops waiting if the node goes
 * down.
 */
export async function waitForDrain(api: Api, cli: Cli, nodeId: string): Promise<void> {
  let shown = ''
  for (;;) {
    const left = (await api.get<TaskJson[]>('/tasks', { filters: { node: [nodeId] } })).filter(runs)
    if (left.length === 0) return cli.out('node drained: no tasks remain\n')
    const node = await api.get<{ Status: { State: string }; Spec: { Availability: string } }>(`/nodes/${nodeId}`)
    if (node.Spec.Availability !== 'drain')
      throw new Exit(1, 'the node is no longer draining: its availability was changed')
    if (node.Status.State === 'down')
      throw new Exit(1, `the node is down, and ${left.length} tasks may still be running on it`)
    const line = [
      `${left.length} task${left.length === 1 ? '' : 's'} remaining on the node`,
      ...(await replacementErrors(api, left)),
    ].join('\n  ')
    if (line !== shown) cli.out(`${line}\n`)
    shown = line
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}

/** The errors that keep the replacement tasks from running. */
async function replacementErrors(api: Api, left: readonly TaskJson[]): Promise<string[]> {
  const services = [...new Set(left.map((t) => t.ServiceID).filter(Boolean))]
  if (services.length === 0) return []
  const filters = { service: services, 'desired-state': ['running', 'ready'] }
  const replacements = await api.get<TaskJson[]>('/tasks', { filters })
  const isReplacement = (t: TaskJson): boolean =>
    left.some((l) => l.ServiceID === t.ServiceID && l.Slot === t.Slot && l.ID !== t.ID)
  return [...new Set(replacements.filter((t) => isReplacement(t) && t.Status.Err).map((t) => t.Status.Err!))].sort()
}
