import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'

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
