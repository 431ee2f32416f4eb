import type { Api } from '../api.js'
import { Exit } from '../command.js'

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
 * that.
 */
export async function demoteIfDown(api: Api, path: string, demote: () => Promise<unknown>): Promise<void> {
  let node = await api.get<NodeJson>(path)
  if (node.Spec.Role !== 'manager' || node.Status.State !== 'down') return
  await demote()
  const deadline = performance.now() + DEADLINE_MS
  while (node.ManagerStatus) {
    if (performance.now() > deadline)
      throw new Exit(1, `${node.Description.Hostname} is still a member of the Raft cluster: run the command again`)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
    node = await api.get<NodeJson>(path)
  }
}
