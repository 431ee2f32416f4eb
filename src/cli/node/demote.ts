import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { NOTICE_DELAY_MS } from '../polling.js'

const POLL_MS = 200
const DEADLINE_MS = 30_000

interface NodeJson {
  readonly Spec: { readonly Role: string }
  readonly Description: { readonly Hostname: string }
  readonly Status: { readonly State: string }
  /** Only set while the node is a Raft member. */
  readonly ManagerStatus?: object
}

/**
 * Demotes a manager that is down, and waits until it is no longer a Raft member. The node cannot be removed before
 * that. One that is no member, as after `swarm recover`, counts as down before its heartbeat has timed out.
 */
export async function demoteIfDown(api: Api, cli: Cli, path: string, demote: () => Promise<unknown>): Promise<void> {
  let node = await api.get<NodeJson>(path)
  if (node.Spec.Role !== 'manager' || (node.Status.State !== 'down' && node.ManagerStatus)) return
  await demote()
  const deadline = performance.now() + DEADLINE_MS
  for (let attempt = 1; node.ManagerStatus; attempt++) {
    if (attempt === NOTICE_DELAY_MS / POLL_MS)
      cli.err(`waiting for ${node.Description.Hostname} to be removed from the Raft cluster\n`)
    if (performance.now() > deadline)
      throw new Exit(1, `${node.Description.Hostname} is still a member of the Raft cluster: run the command again`)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
    node = await api.get<NodeJson>(path)
  }
}
