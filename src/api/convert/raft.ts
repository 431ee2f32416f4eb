import type { RaftInspection } from '#proto'
import type { RaftLogJson, RaftManagerJson, RaftStatusJson } from '../../common/api/raft.js'
import { ShoalError } from '../../common/index.js'
import type { InspectedManager } from '../../manager/index.js'
import { stateName } from './task.js'

type HostnameOf = (nodeId: string) => string

export const raftStatusJson = (view: RaftInspection): RaftStatusJson => ({
  Role: view.role === 'preCandidate' ? 'pre-candidate' : view.role,
  ...(view.isLearner && { Learner: true }),
  Term: view.term,
  CommitIndex: view.commitIndex,
  AppliedIndex: view.appliedIndex,
  LastIndex: view.lastIndex,
  LeaderAddr: view.leader?.address ?? '',
})

/** gRPC's own texts for a timeout or a refused connection describe its internals. */
const GRPC_REASONS: Readonly<Record<string, string>> = {
  grpc4: 'it did not answer in time',
  grpc14: 'no connection: it may be stopped, locked or cut off',
}

const reasonOf = ({ code, message }: ShoalError): string => GRPC_REASONS[code] ?? message

/** The managers, by host name. */
export function raftManagersJson(managers: readonly InspectedManager[], hostnameOf: HostnameOf): RaftManagerJson[] {
  // A manager that is cut off may still name the leader of an earlier term.
  const views = managers.flatMap(({ result }) => (result instanceof ShoalError ? [] : result))
  const term = Math.max(0, ...views.map((view) => view.term))
  const current = views.filter((view) => view.term === term)
  const followers = current.flatMap((view) => view.followers)
  return managers
    .map(({ member: { nodeId, address, learner }, result }): RaftManagerJson => {
      const follower = followers.find((f) => f.nodeId === nodeId)
      const known = {
        NodeID: nodeId,
        Hostname: hostnameOf(nodeId),
        Addr: address,
        ...(learner && ({ Learner: true } as const)),
        ...(follower?.matchIndex && { MatchIndex: follower.matchIndex }),
      }
      if (!(result instanceof ShoalError)) {
        const leader = result.leader && { Leader: hostnameOf(result.leader.nodeId) }
        return { ...known, State: 'up', ...raftStatusJson(result), ...leader }
      }
      return { ...known, State: 'unreachable', Error: reasonOf(result) }
    })
    .sort((a, b) => a.Hostname.localeCompare(b.Hostname, 'en', { numeric: true }))
}

export const raftLogJson = (nodeId: string, view: RaftInspection, hostnameOf: HostnameOf): RaftLogJson => ({
  NodeID: nodeId,
  Hostname: hostnameOf(nodeId),
  FirstIndex: view.firstIndex,
  LastIndex: view.lastIndex,
  SnapshotIndex: view.snapshotIndex,
  Entries: view.entries.map(({ index, term, changes, omittedChanges }) => ({
    Index: index,
    Term: term,
    Committed: index <= view.commitIndex,
    Changes: changes.map(({ action, kind, name, state }) => ({
      Action: action,
      Kind: kind,
      Name: name,
      ...(state !== null && { State: stateName(state) }),
    })),
    ...(omittedChanges > 0 && { OmittedChanges: omittedChanges }),
  })),
})
