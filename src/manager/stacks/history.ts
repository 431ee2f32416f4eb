import type * as grpc from '@grpc/grpc-js'
import { type Caller, Empty, StackCheckpoint, StackCheckpointRequest, type StackRevision, Stacks } from '#proto'
import { invalid, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { Loop } from '../feature/index.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { requireStack } from '../stack-policy/index.js'
import { type RecorderModules, RevisionRecorder } from './recorder.js'
import { revisionsOf } from './revisions.js'

const DESCRIPTION_LENGTH_MAX = 100

export interface HistoryModules extends LeaderCallModules, RecorderModules {
  /** Resolves when this replica has everything that was committed before. */
  readonly readBarrier: () => Promise<void>
}

/** The revisions of stacks, on any manager. */
export class StackHistory {
  readonly #calls: LeaderCalls<typeof Stacks>
  #recorder: RevisionRecorder | null = null

  constructor(private readonly modules: HistoryModules) {
    this.#calls = new LeaderCalls(modules, Stacks, {
      Checkpoint: async (request) => {
        if (request.stack === '') throw invalid('noStack', 'a stack name is required')
        if (!this.#recorder) throw unavailable('notLeader', 'this manager is not the leader')
        const description = printable(request.description, DESCRIPTION_LENGTH_MAX)
        await this.#recorder.checkpoint({ ...request, description }, request.author)
        return Empty.create()
      },
    })
  }

  /** Only the leader records. */
  startRecorder(): Loop {
    const recorder = new RevisionRecorder(this.modules)
    this.#recorder = recorder
    return {
      stop: () => {
        recorder.stop()
        this.#recorder = null
      },
    }
  }

  /** The oldest first. The last one has the stack's services as they are, apart from scaling. */
  async revisions(stack: string): Promise<readonly StackRevision[]> {
    await this.checkpoint(StackCheckpointRequest.create({ stack, checkpoint: StackCheckpoint.CHECKPOINT_FLUSH }))
    const { link, readBarrier, store } = this.modules
    await link.call(readBarrier, () => readBarrier())
    return revisionsOf(store.view(), stack)
  }

  /** Marks the beginning or end of a deploy. */
  async checkpoint(request: Omit<StackCheckpointRequest, 'author'>, caller: Caller | null = null): Promise<void> {
    requireStack(caller, request.stack)
    await this.#calls.call('Checkpoint', { ...request, author: caller?.user ?? '' })
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }
}
