import type * as grpc from '@grpc/grpc-js'
import { CA, Empty, Raft, RaftJoinRequest, type RaftJoinResponse } from '#proto'
import { callUnary, type DialGrpc } from '../common/grpc/index.js'
import { type Clock, isKind, newObjectId, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { RaftNode } from '../raft/index.js'
import type { NodeIdentity } from './contract.js'

/** How long a new member may take to find the leader and be accepted, in ms. */
const JOIN_DEADLINE_MS = 60_000
/** How long the leader may keep failing to connect to this node, in ms. It is then behind NAT or a firewall. */
const UNREACHABLE_MAX_MS = 10_000
const JOIN_CALL_MS = 15_000
const JOIN_RETRY_MS = 300
const ADDRESS_RETRY_MS = 500

/** The leader's address, as the manager that refused a call added it to its refusal; null if it did not. */
function leaderIn(e: unknown): string | null {
  const leader = (ShoalError.from(e).cause as Partial<grpc.ServiceError> | undefined)?.metadata?.get('leader')[0]
  return typeof leader === 'string' ? leader : null
}

export interface RaftJoinOptions {
  readonly advertiseAddress: string
  readonly identity: () => NodeIdentity
  readonly dial: DialGrpc
  readonly clock: Clock
  readonly logger: Logger
  /** Ends waits and calls when the manager stops. */
  readonly signal: AbortSignal
}

/** Asks the other managers to add this node to the Raft cluster, or to record its new address. */
export class RaftJoinClient {
  constructor(private readonly options: RaftJoinOptions) {}

  /**
   * Requests membership. A follower returns the leader's address with its rejection; without a leader the request is
   * retried. The unlock key is fetched before anything is written, so that a locked cluster's data key is never on the
   * new disk in plaintext.
   */
  async join(
    remotes: readonly string[],
  ): Promise<{ readonly answer: RaftJoinResponse; readonly unlockKey: Uint8Array | null }> {
    const deadlineMs = this.options.clock.monotonic() + JOIN_DEADLINE_MS
    const incarnation = newObjectId()
    let address = remotes[0]!
    let unreachableSinceMs: number | undefined
    for (let asked = 1; ;) {
      this.options.signal.throwIfAborted()
      try {
        return await this.#withClient(address, async (client) => {
          const answer = await this.#requestJoin(client, incarnation)
          return { answer, unlockKey: await this.#unlockKeyOf(client) }
        })
      } catch (e) {
        const error = ShoalError.from(e)
        const leader = leaderIn(e)
        const moved = leader !== null && leader !== address
        const nowMs = this.options.clock.monotonic()
        if (!isKind(e, 'unavailable') || nowMs > deadlineMs) throw e
        if (error.code === 'joinerUnreachable') {
          unreachableSinceMs ??= nowMs
          if (nowMs - unreachableSinceMs >= UNREACHABLE_MAX_MS) throw e
        }
        address = moved ? leader : remotes[asked++ % remotes.length]!
        this.options.logger.debug('failed to join raft cluster, retrying', { address, error: error.message })
        if (!moved) await this.options.clock.sleep(JOIN_RETRY_MS, this.options.signal)
      }
    }
  }

  /**
   * This host's address may have changed since it last ran. The others then cannot reach it, and it learns of no
   * leader. So it calls each known member, which redirects it to the leader. Its streams announce the new address too,
   * so that a cluster of two, which has no quorum without this member, elects one.
   */
  async updateAddress(raft: RaftNode): Promise<void> {
    const { advertiseAddress: address } = this.options
    while (!this.options.signal.aborted) {
      const { members } = raft.membership()
      const own = members.find((m) => m.raftId === raft.raftId)
      if (own?.address === address) return
      const others = members.filter((m) => m !== own).map((m) => m.address)
      try {
        // This member's own log does not have it yet. Asking might add it a second time, so it waits for the others to
        // reach it.
        if (!own) this.options.logger.debug('this member is not in its own raft log yet')
        else if (raft.status().leading) await raft.updateAddress(address)
        else await this.#joinThroughAny(others)
      } catch (e) {
        this.options.logger.debug('failed to update raft member address, retrying', {
          error: ShoalError.from(e).message,
        })
      }
      // An aborted wait ends the loop.
      await this.options.clock.sleep(ADDRESS_RETRY_MS, this.options.signal).catch(() => {})
    }
  }

  async #joinThroughAny(addresses: readonly string[]): Promise<void> {
    for (const address of addresses) {
      try {
        await this.#withClient(address, (client) => this.#requestJoin(client))
        return
      } catch (e) {
        const leader = leaderIn(e)
        if (leader !== null && leader !== address) {
          await this.#withClient(leader, (client) => this.#requestJoin(client))
          return
        }
      }
    }
  }

  /**
   * Asks the leader to make this node a member. Without `incarnation`, the node is a member already and only changes
   * its address.
   */
  #requestJoin(client: grpc.Client, incarnation = ''): Promise<RaftJoinResponse> {
    const { nodeId } = this.options.identity()
    const request = RaftJoinRequest.create({ nodeId, address: this.options.advertiseAddress, incarnation })
    return callUnary(client, Raft.Join, request, { deadlineMs: JOIN_CALL_MS, signal: this.options.signal })
  }

  async #unlockKeyOf(client: grpc.Client): Promise<Uint8Array | null> {
    const { signal } = this.options
    const answer = await callUnary(client, CA.GetUnlockKey, Empty.create(), { deadlineMs: JOIN_CALL_MS, signal })
    return answer.unlockKey.length > 0 ? answer.unlockKey : null
  }

  async #withClient<T>(address: string, use: (client: grpc.Client) => Promise<T>): Promise<T> {
    const client = this.options.dial({ address, identity: this.options.identity() })
    try {
      return await use(client)
    } finally {
      client.close()
    }
  }
}
