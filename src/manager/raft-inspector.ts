import type * as grpc from '@grpc/grpc-js'
import { Raft, RaftInspection, RaftMember } from '#proto'
import { RAFT_TAIL_MAX } from '../common/api/raft.js'
import { callUnary } from '../common/grpc/index.js'
import { type Clock, runInSlices, ShoalError } from '../common/index.js'
import type { RaftNode } from '../raft/index.js'
import { EntrySummarizer } from './raft-entries.js'
import type { Store } from './store/index.js'

/** How long another manager has for its response, in ms. */
const DEADLINE_MS = 3000

/** A member of Raft with its own view, or the reason why it has sent none. */
export interface InspectedManager {
  readonly member: RaftMember & { readonly learner: boolean }
  readonly result: RaftInspection | ShoalError
}

export interface RaftInspectorModules {
  readonly raft: RaftNode
  readonly store: Store
  readonly clock: Clock
  /** A new connection to another manager. */
  readonly dial: (address: string) => grpc.Client
}

/** Collects what `shoal swarm raft` shows. Managers ask each other directly, so it needs neither leader nor quorum. */
export class RaftInspector {
  readonly #summarizer: EntrySummarizer

  /** Create it before the member starts, so that it sees the removals which the start applies. */
  constructor(private readonly modules: RaftInspectorModules) {
    this.#summarizer = new EntrySummarizer(modules.store)
  }

  /** This manager's view, with the last `tail` entries of its log. */
  async own(tail: number): Promise<RaftInspection> {
    const { raft, clock } = this.modules
    const { raftId, role, term, commit, applied, leader, members } = raft.status()
    const { firstIndex, lastIndex, snapshotIndex, entries } = raft.tail(Math.min(tail, RAFT_TAIL_MAX))
    const followers = role === 'leader' ? members.filter((m) => m.raftId !== raftId) : []
    const leading = members.find((m) => m.raftId === leader)
    return RaftInspection.create({
      role,
      term,
      firstIndex,
      lastIndex,
      snapshotIndex,
      isLearner: members.some((m) => m.raftId === raftId && m.learner),
      commitIndex: commit,
      appliedIndex: applied,
      leader: leading ? RaftMember.create(leading) : null,
      followers: followers.map((m) => ({
        nodeId: m.nodeId,
        matchIndex: raft.matchIndex(m.raftId),
        isReachable: m.reachable,
      })),
      entries: await runInSlices(this.#summarizer.summarize(entries), { clock }),
    })
  }

  /** The view of each member that this manager knows. Only that of the node `logOf` has entries. */
  all(logOf: string, tail: number): Promise<InspectedManager[]> {
    const { raftId, members } = this.modules.raft.status()
    return Promise.all(
      members.map(async (member) => {
        const count = member.nodeId === logOf ? tail : 0
        const view = member.raftId === raftId ? this.own(count) : this.#request(member.address, count)
        return { member, result: await view.catch((caught: unknown) => ShoalError.from(caught)) }
      }),
    )
  }

  async #request(address: string, tail: number): Promise<RaftInspection> {
    const client = this.modules.dial(address)
    try {
      return await callUnary(client, Raft.Inspect, { tail }, { deadlineMs: DEADLINE_MS })
    } finally {
      client.close()
    }
  }
}
