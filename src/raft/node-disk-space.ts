import type { Logger } from '../common/log.js'
import type { DiskPressure, PeerMessage } from './contract.js'
import type { Message, RaftId } from './core/index.js'
import type { DurableLog } from './log/index.js'
import { FREE_BYTES_FLOOR, RESERVE_CRITICAL_PERCENT } from './options.js'

const isHeartbeat = ({ type }: Message): boolean => type === 'MsgHeartbeat' || type === 'MsgHeartbeatResp'

/** What the monitor needs of the member. */
export interface DiskSpaceHooks {
  readonly dir: string
  readonly log: Pick<DurableLog, 'raftId' | 'freeBytes' | 'reserveUsedPercent' | 'restoreReserve'>
  readonly logger: Logger
  voters(): readonly RaftId[]
  reachable(id: RaftId): boolean
}

interface PeerDisk {
  readonly isFull: boolean
  readonly reserveUsedPercent: number
  readonly term: number
}

/** Tracks free space for the log, here and on the other members, which report theirs in heartbeats and the responses. */
export class DiskSpaceMonitor {
  #isBelowFloor = false
  readonly #peers = new Map<RaftId, PeerDisk>()

  constructor(private readonly hooks: DiskSpaceHooks) {}

  get isFull(): boolean {
    return this.#isBelowFloor || this.hooks.log.reserveUsedPercent > 0
  }

  /** Never rejects. */
  async check(): Promise<void> {
    const { dir, log, logger } = this.hooks
    try {
      const free = await log.freeBytes()
      const isBelowFloor = free < FREE_BYTES_FLOOR
      if (isBelowFloor !== this.#isBelowFloor) {
        const fields = { freeBytes: free, floorBytes: FREE_BYTES_FLOOR, dir }
        if (isBelowFloor)
          logger.error('too little disk space left for the raft log; most proposals are refused', fields)
        else logger.info('enough disk space for the raft log again', fields)
      }
      this.#isBelowFloor = isBelowFloor
    } catch (e) {
      logger.warn('failed to check free disk space', { error: String(e) })
    }
    // The log reports its own failure.
    if (!this.#isBelowFloor) await log.restoreReserve().catch(() => {})
  }

  /** On the leader of `term`. */
  pressure(term: number): DiskPressure {
    const percent = this.quorumReserveUsedPercent(this.hooks.log.raftId, term)
    if (percent >= RESERVE_CRITICAL_PERCENT) return 'critical'
    return percent > 0 || this.isFull ? 'high' : 'none'
  }

  /** The highest usage of a reserve among the leader and the followers with the most space that give it a quorum. */
  quorumReserveUsedPercent(leader: RaftId, term: number): number {
    const { log, voters, reachable } = this.hooks
    const reportedBy = (id: RaftId): number => {
      const peer = this.#peers.get(id)
      return peer?.term === term ? peer.reserveUsedPercent : 0
    }
    if (leader !== log.raftId) return reportedBy(leader)
    const followers = voters().filter((id) => id !== leader && reachable(id))
    const percentages = followers.map(reportedBy).sort((a, b) => a - b)
    return Math.max(log.reserveUsedPercent, ...percentages.slice(0, Math.floor(voters().length / 2)))
  }

  /** Adds this member's state to an outgoing message. */
  annotate(m: Message): PeerMessage {
    if (!isHeartbeat(m)) return m
    const reserveUsedPercent =
      m.type === 'MsgHeartbeat' ? this.quorumReserveUsedPercent(m.from, m.term) : this.hooks.log.reserveUsedPercent
    return { ...m, ...(this.isFull && { isDiskFull: true }), ...(reserveUsedPercent > 0 && { reserveUsedPercent }) }
  }

  /** Notes the state of an incoming message's sender. */
  observe(m: PeerMessage): void {
    const { isDiskFull: isFull = false, reserveUsedPercent = 0, term } = m
    if (isHeartbeat(m)) this.#peers.set(m.from, { isFull, reserveUsedPercent, term })
  }

  /** Whether another member's disk is full; null if it has not reported that in this term. */
  isFullOn(id: RaftId, term: number): boolean | null {
    const peer = this.#peers.get(id)
    return peer?.term === term ? peer.isFull : null
  }
}
