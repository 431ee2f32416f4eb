import { type Node, NodeRole, NodeState, Reachability } from '#proto'
import { humanDuration } from '../../common/duration.js'
import { UNFINISHED_SWITCH_LABEL } from '../../common/index.js'
import { onHost, type Remedy, type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import { HEARTBEAT_FAILURE, isLostNode, isManager, LEADERSHIP_CHANGE, millis } from '../objects/index.js'
import type { Problem } from './contract.js'
import { diskProblems } from './disk-rules.js'

const NOT_READY: Readonly<Partial<Record<NodeState, string>>> = {
  [NodeState.NODE_UNKNOWN]: 'unknown',
  [NodeState.NODE_DOWN]: 'down',
  [NodeState.NODE_DISCONNECTED]: 'disconnected',
}

/** The causes that problems show in place of the status messages of Docker's API. */
const CAUSES: ReadonlyMap<string, string> = new Map([
  [HEARTBEAT_FAILURE, 'is not responding'],
  [LEADERSHIP_CHANGE, 'has not connected to the new leader'],
])

/** The name by which users know a node. */
export const nodeName = (node: Node): string => node.spec?.annotations?.name || node.description?.hostname || node.id

/**
 * The remedy for managers that do not answer. With autolock it begins with the unlock key: a locked manager cannot read
 * its TLS key, so to the others it looks like one that is down.
 */
export function unlockOr(mayBeLocked: readonly Node[], otherwise: string, ...others: readonly RemedyStep[]): Remedy {
  const names = mayBeLocked.map(nodeName).sort()
  const [first, second] = names
  if (first === undefined) return remedy(otherwise, ...others)
  const unlock = second
    ? step`those of ${names.join(', ')} whose daemon has restarted are locked by autolock: run \`shoal swarm unlock\` on each`
    : step`if its daemon has restarted, ${first} is locked by autolock: run \`shoal swarm unlock\` there`
  return remedy(onHost(first, unlock), `otherwise ${otherwise}`, ...others)
}

export interface NodeContext {
  readonly unresponsiveMs?: number | undefined
  /** Whether the host is known to run, although the node is down. */
  readonly isHostRunning?: boolean
  readonly hasAutolock?: boolean
}

/** The problems of one node. */
export function nodeProblems(node: Node, context: NodeContext = {}): Problem[] {
  const { unresponsiveMs = 0, isHostRunning, hasAutolock } = context
  const subject = { type: 'node', name: nodeName(node), id: node.id } as const
  const mayBeLocked = hasAutolock && (node.managerStatus || isManager(node)) ? [node] : []
  // A change of the status is the last write to a node that is gone, unless an operator has updated it since.
  const sinceMs = millis(node.meta?.updatedAt ?? null) || undefined
  const problems: Problem[] = []
  const state = NOT_READY[node.status?.state ?? NodeState.NODE_UNKNOWN]
  if (state) {
    const message = node.status?.message ?? ''
    const silentMs = millis(node.status?.unresponsiveSince ?? null)
    // `--force` demotes a manager that is down. For a worker it is left out, since it would also remove one that has returned.
    const force = node.managerStatus || node.role === NodeRole.MANAGER ? ['--force'] : []
    problems.push({
      kind: 'node_down',
      subject,
      cause: CAUSES.get(message) ?? `is ${state}${message && `: ${message}`}`,
      ...(isHostRunning
        ? unlockOr(mayBeLocked, 'the host still runs: start shoald there, and check that it reaches the managers')
        : unlockOr(
            mayBeLocked,
            'check the host, its network and shoald',
            step`if it is gone for good: shoal node rm ${force} ${node.id}`,
          )),
      isUndecided: !isLostNode(node),
      ...(silentMs > 0 && { lastSeenMs: silentMs - unresponsiveMs }),
      sinceMs,
    })
  }
  if (node.managerStatus?.reachability === Reachability.UNREACHABLE)
    problems.push({
      kind: 'manager_unreachable',
      subject,
      cause: `the leader cannot reach it at ${node.managerStatus.address}`,
      ...unlockOr(mayBeLocked, 'check that shoald runs there, and that no firewall blocks this port'),
      isUndecided: !state && node.status?.unresponsive === true,
      sinceMs,
    })
  if (node.spec?.annotations?.labels[UNFINISHED_SWITCH_LABEL] !== undefined)
    problems.push({
      kind: 'migration_unfinished',
      subject,
      cause: 'the switch from Docker has begun there and has not finished, so services may be down',
      ...remedy(
        onHost(subject.name, step`unless it still runs, repeat \`shoal migrate swarm switch\` on that host`),
        onHost(subject.name, step`or run shoal migrate swarm revert`),
      ),
    })
  if (!state && node.spec?.desiredRole === NodeRole.MANAGER && node.managerStatus === null)
    problems.push({
      kind: 'manager_not_joined',
      subject,
      cause: 'is to be a manager, but has not joined the other managers, and does not count towards the quorum',
      ...remedy(
        'open its port 2377/tcp to the managers, and see the log of shoald there',
        step`or: shoal node demote ${node.id}`,
      ),
    })
  const duplicates = node.status?.duplicateAddresses ?? []
  if (duplicates.length > 0)
    problems.push({
      kind: 'node_duplicated',
      subject,
      cause: `several hosts have its identity (${duplicates.join(', ')}), as after cloning a disk: each runs its tasks, and their traffic can go to the wrong one`,
      ...remedy(
        onHost('the copy', step`on the copy, run \`shoal swarm leave --force\` and join again`),
        'then restart shoald on the original',
      ),
    })
  const skewMinutes = node.status?.clockSkewMinutes ?? 0
  if (!state && skewMinutes !== 0)
    problems.push({
      kind: 'clock_skew',
      subject,
      cause: `its clock is ${humanDuration(Math.abs(skewMinutes) * 60_000).toLowerCase()} ${skewMinutes > 0 ? 'ahead of' : 'behind'} the leader's`,
      remedy: 'turn on time synchronization on both hosts, as with timedatectl set-ntp true',
    })
  // The last report of a node that is down is out of date.
  if (node.status?.state !== NodeState.NODE_DOWN)
    problems.push(...diskProblems(subject, node.description?.disk ?? null))
  return problems
}
