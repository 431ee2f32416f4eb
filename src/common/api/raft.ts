// `GET /shoal/node/raft`, and the table that `shoal swarm raft` and `shoal lab watch` make of it.

export const RAFT_PATH = '/shoal/node/raft'
/** The most entries of one request. */
export const RAFT_TAIL_MAX = 1000

/** A manager's own view of Raft. */
export interface RaftStatusJson {
  /** leader, follower, pre-candidate or candidate. */
  readonly Role: string
  /** Set while it has no vote yet. */
  readonly Learner?: true
  readonly Term: number
  readonly CommitIndex: number
  readonly AppliedIndex: number
  readonly LastIndex?: number
  /** Empty if it knows no leader. */
  readonly LeaderAddr: string
}

/** The response. It has `Managers` if the request has `tail`, and `Log` if the manager with that log has responded too. */
export interface RaftJson extends RaftStatusJson {
  readonly Managers?: readonly RaftManagerJson[]
  readonly Log?: RaftLogJson
}

/** What the table shows of a manager. */
export interface RaftRow extends Partial<RaftStatusJson> {
  readonly Hostname: string
  readonly State: string
  /** The host name of the leader that it knows. */
  readonly Leader?: string | undefined
}

export interface RaftManagerJson extends RaftRow {
  readonly NodeID: string
  readonly Addr: string
  readonly State: 'up' | 'unreachable'
  /** Why it has sent no view of its own. One that is up then has the role and term that other managers know. */
  readonly Error?: string
  /** The index up to which the leader knows it to have the log. */
  readonly MatchIndex?: number
}

export interface RaftLogJson {
  readonly NodeID: string
  readonly Hostname: string
  /** Earlier entries were compacted. */
  readonly FirstIndex: number
  readonly LastIndex: number
  readonly SnapshotIndex: number
  /** Oldest first. */
  readonly Entries: readonly RaftEntryJson[]
}

export interface RaftEntryJson {
  readonly Index: number
  readonly Term: number
  readonly Committed: boolean
  /** Empty in a new leader's first entry. */
  readonly Changes: readonly RaftChangeJson[]
  /** The number of further changes. */
  readonly OmittedChanges?: number
}

export interface RaftChangeJson {
  readonly Action: string
  readonly Kind: string
  readonly Name: string
  /** The new state of a task. */
  readonly State?: string
}

const CELLS = {
  HOST: (m) => m.Hostname,
  STATE: (m) => m.State,
  ROLE: (m) => (m.Learner ? 'learner' : m.Role),
  TERM: (m) => m.Term,
  LAST: (m) => m.LastIndex,
  COMMIT: (m) => m.CommitIndex,
  APPLIED: (m) => m.AppliedIndex,
  LEADER: (m) => m.Leader,
} satisfies Record<string, (manager: RaftRow) => string | number | undefined>

type RaftColumn = keyof typeof CELLS

/** The heading, and the cells of each manager. What is unknown is "-". */
export function raftTable(managers: readonly RaftRow[], without: readonly RaftColumn[] = []): string[][] {
  const columns = (Object.keys(CELLS) as RaftColumn[]).filter((column) => !without.includes(column))
  return [columns, ...managers.map((manager) => columns.map((column) => String(CELLS[column](manager) ?? '-')))]
}
