import type { Clock, KeyedMutex, Limiter, Participant } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Engine } from '../../engine/index.js'
import type { Digest, ImageStore } from '../../runtime/index.js'
import type { BuildClient } from '../client.js'
import type { BuildCache } from './cache.js'
import type { BuildScope } from './contract.js'
import type { StepQueues } from './step-queue.js'
import type { Tree } from './tree.js'

/** What builds share. The builds of a deployer's stack have their own `cache` and `locks`. */
export interface SolverDeps {
  readonly engine: Engine
  readonly store: ImageStore
  readonly cache: BuildCache
  readonly clock: Clock
  readonly logger: Logger
  /** Limits how many layers are packed for outputs at the same time. */
  readonly packing: Limiter
  /** Locks by cache mount or context, so that only one build changes it. */
  readonly locks: KeyedMutex
  /** A directory in memory for secrets and for the sockets of agents, while commands use them. */
  readonly secretsDir: string
  /** Results that have not been released, by the digests of their layers. Other builds can use them as a base. */
  readonly results: Set<{ readonly diffIds: readonly Digest[]; readonly tree: Tree }>
  readonly scope?: BuildScope
}

/** What the steps of one build share. */
export interface JobDeps extends SolverDeps {
  readonly queues: StepQueues
}

/** What a running step needs. */
export interface StepRun extends Participant {
  readonly parts: SolverDeps
  readonly client: BuildClient
}
