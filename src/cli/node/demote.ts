import type { NodeDescriptionJson, NodeJson } from '../../common/api/node.js'
import { type Clock, systemClock } from '../../common/clock.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { getNode } from '../node-reference.js'
import { NOTICE_DELAY_MS } from '../polling.js'

const POLL_MS = 200
/** The managers delay a demotion for up to a minute. */
const DEADLINE_MS = 90_000

/**
 * Demotes a manager that is down, and waits until it is no longer a Raft member. The node cannot be removed before
 * that. One that is no member, as after `swarm recover`, counts as down before its heartbeat has timed out.
 */
export async function demoteIfDown(api: Api, cli: Cli, path: string, demote: () => Promise<unknown>): Promise<void> {
  const node = await api.get<NodeJson>(path)
  if (node.Spec.Role !== 'manager' || (node.Status.State !== 'down' && node.ManagerStatus)) return
  await demote()
  if (node.ManagerStatus) await waitUntilDemoted(api, cli, node)
}

/** Splits the nodes into the others and the manager in use, which takes no more requests once it is demoted. */
export async function selfLast(api: Api, names: readonly string[]): Promise<(readonly string[])[]> {
  if (names.length < 2) return [names]
  const { Swarm } = await api.get<{ Swarm: { NodeID: string } }>('/info')
  // An unknown name is reported when it is its turn.
  const nodes = await Promise.all(names.map((name) => getNode(api, name).catch(() => null)))
  const isSelf = (i: number): boolean => nodes[i]?.ID === Swarm.NodeID
  return [names.filter((_, i) => !isSelf(i)), names.filter((_, i) => isSelf(i)).slice(0, 1)]
}

/** Returns when the node is no longer a Raft member. Until then the quorum may need it. @throws Exit */
export async function waitUntilDemoted(
  api: Pick<Api, 'get'>,
  cli: Pick<Cli, 'err'>,
  { ID, Description }: Pick<NodeJson, 'ID'> & { readonly Description: Pick<NodeDescriptionJson, 'Hostname'> },
  clock: Pick<Clock, 'monotonic' | 'sleep'> = systemClock,
): Promise<void> {
  const deadline = clock.monotonic() + DEADLINE_MS
  for (let attempt = 1; ; attempt++) {
    const state = await membershipOf(api, ID)
    if (state === 'removed') return
    if (state === 'unknown')
      return cli.err(
        `WARNING: the manager in use no longer answers: keep ${Description.Hostname} running until shoal node ls on another one shows it as a worker\n`,
      )
    if (attempt === NOTICE_DELAY_MS / POLL_MS)
      cli.err(`waiting for ${Description.Hostname} to be removed from the Raft cluster\n`)
    if (clock.monotonic() > deadline)
      throw new Exit(
        1,
        `${Description.Hostname} is still a member of the Raft cluster: keep it running, and run the command again`,
      )
    await clock.sleep(POLL_MS)
  }
}

/** The command may run on a manager that it demotes. During an election, the node counts as a member. */
async function membershipOf(api: Pick<Api, 'get'>, id: string): Promise<'member' | 'removed' | 'unknown'> {
  try {
    return (await api.get<NodeJson>(`/nodes/${id}`)).ManagerStatus ? 'member' : 'removed'
  } catch (caught) {
    if (caught instanceof ApiError && caught.status === 404) return 'removed'
    const info = await api.get<{ Swarm?: { NodeID: string; ControlAvailable: boolean } }>('/info').catch(() => null)
    if (info?.Swarm?.ControlAvailable) return 'member'
    return info?.Swarm?.NodeID === id ? 'removed' : 'unknown'
  }
}
