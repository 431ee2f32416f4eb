import type { NodeJson, NodeSpecJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import { printable } from '../../common/printable.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { getNode } from '../node-reference.js'
import { DOWN_NODE_TIMEOUT_MS, downText, nameList, type Poller, pollerFor, Stopwatch } from '../polling.js'
import { moveVolumesOff, volumesAt, waitForStandbyMove } from '../volume/move.js'
import { waitForWithdrawal } from './address-withdrawal.js'

const POLL_MS = 200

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
  const used = (await volumesAt(api, nodeId)).filter((v) => v.Services.length > 0)
  // The leader moves these by itself.
  const moving = used.filter(({ Standby }) => Standby?.Error === '' && Standby.State !== 'copying')
  for (const { Name, Standby } of moving)
    if (flags.wait) await waitForStandbyMove(api, cli, Name, nodeId)
    else cli.err(`${printable(`volume ${Name} moves to its standby on ${Standby!.Hostname}`)}\n`)
  const volumes = used.filter((v) => !moving.includes(v))
  const { Spec }: { Spec: Pick<NodeSpecJson, 'DrainOrder'> } =
    volumes.length > 0 ? await api.get<NodeJson>(`/nodes/${nodeId}`) : { Spec: {} }
  const keepsRunning = Spec.DrainOrder === 'start-first'
  for (const { Name, Home, Services } of volumes) {
    const effect = keepsRunning ? 'keeps running there' : 'is stopped until the node is active again'
    cli.err(
      `${printable(`volume ${Name} is on ${Home?.Hostname}: its task of service ${Services.join(', ')} ${effect}; move it with \`shoal volume move ${Name} NODE\`, or drain with --move-volumes`)}\n`,
    )
  }
  if (!flags.wait) return
  if (keepsRunning) throw new Exit(1, 'the node cannot be drained before its volumes have moved')
  const poller = pollerFor(api, cli)
  await waitForDrain(poller, cli, nodeId)
  await waitForWithdrawal(poller, cli, nodeId)
}

/**
 * Waits until no task is left on the node, and reports what the remaining ones wait for. Stops waiting if the node goes
 * down, or if their replacements cannot run while another node stays down.
 */
export async function waitForDrain(poller: Poller, cli: Pick<Cli, 'out'>, nodeId: string): Promise<void> {
  const { clock } = poller
  const blocked = new Stopwatch()
  const services = await poller.get<ServiceJson[]>('/services')
  const names = new Map(services.map((s) => [s.ID, s.Spec.Name]))
  const seen = new Map<string, TaskJson>()
  for (let shown = ''; ; await clock.sleep(POLL_MS)) {
    const left = (await poller.get<TaskJson[]>('/tasks', { filters: { node: [nodeId] } })).filter(runs)
    for (const task of left) seen.set(task.ID, task)
    if (left.length === 0) break
    const node = await poller.get<NodeJson>(`/nodes/${nodeId}`)
    if (node.Spec.Availability !== 'drain')
      throw new Exit(1, 'the node is no longer draining: its availability was changed')
    if (node.Status.State === 'down')
      throw new Exit(1, `the node is down, and ${left.length} tasks may still be running on it`)
    const waits = new Set(left.flatMap((t) => (t.Status.StopBlocked && t.Status.Err) || []))
    const errors = [...waits, ...(await replacementErrors(poller, left))]
    const tasks = left.map((t) => `${names.get(t.ServiceID) ?? t.ID}${t.Slot ? `.${t.Slot}` : ''}`).sort()
    const remaining = `${left.length} task${left.length === 1 ? '' : 's'} remaining on the node: ${nameList(tasks)}`
    const line = [remaining, ...errors].join('\n  ')
    if (line !== shown) cli.out(`${line}\n`)
    shown = line
    if (blocked.elapsedMs(errors.length > 0 ? line : '', clock.monotonic()) < DOWN_NODE_TIMEOUT_MS) continue
    const down = await poller.downNodes()
    if (down.length > 0)
      throw new Exit(
        1,
        `${remaining}; ${waits.size > 0 ? 'too few other replicas are available' : 'no replacement can run'}, and ${downText(down)}. The drain goes on`,
      )
  }
  for (const error of await replacementErrors(poller, [...seen.values()]))
    poller.notify(`WARNING: a task that was stopped here has no running replacement: ${error}`)
  cli.out('node drained: no tasks remain\n')
}

/** The errors that keep the replacement tasks from running. */
async function replacementErrors(poller: Poller, left: readonly TaskJson[]): Promise<string[]> {
  const services = [...new Set(left.map((t) => t.ServiceID).filter(Boolean))]
  if (services.length === 0) return []
  const filters = { service: services, 'desired-state': ['running', 'ready'] }
  const replacements = await poller.get<TaskJson[]>('/tasks', { filters }).catch((e: unknown) => {
    // One of the services has been removed.
    if (e instanceof ApiError && e.status === 404) return []
    throw e
  })
  const isReplacement = (t: TaskJson): boolean =>
    left.some((l) => l.ServiceID === t.ServiceID && l.Slot === t.Slot && l.ID !== t.ID)
  return [...new Set(replacements.filter((t) => isReplacement(t) && t.Status.Err).map((t) => t.Status.Err!))].sort()
}
