import { RevisionOutcome, type Service, StackCheckpoint, type StackCheckpointRequest, UpdateState } from '#proto'
import { type Clock, isKind, ShoalError, type Timer } from '../../../common/index.js'
import type { Logger } from '../../../common/log.js'
import { describesFailure, isOneOffService, stackOf } from '../../objects/index.js'
import type { Commit, ReadView, Store, StoreEvent } from '../../store/index.js'
import { historyWarnings, updateWithSpecs } from '../stacks/revision-specs.js'
import { type NewRevision, record, revisionsOf, snapshotOf, specsOf, unrecordedAuthors } from '../stacks/revisions.js'
import { runningDeployment } from '../stacks/steps.js'
import { haveSameDefinitions, isRevised } from '../stacks/stored-spec.js'
import { recordDeployment } from './end.js'

/** Changes of different services are one revision until the stack has been unchanged for this long, in ms. */
const QUIET_MS = 10_000
/** How long a deploy suspends the recording, in ms. Its client may have been killed. */
const DEPLOY_MAX_MS = 30 * 60_000

const UNFINISHED = 'deploy (unfinished)'
const FAILED = { outcome: RevisionOutcome.OUTCOME_FAILED }

/** Changes of a stack that are not recorded yet. */
interface Unrecorded {
  readonly serviceIds: ReadonlySet<string>
  /** The number of the revision before the running deploy, or undefined outside a deploy. */
  readonly deployAfter: number | undefined
  readonly timer: Timer
}

type RevisionOptions = Pick<NewRevision, 'stack' | 'countsReplicas'> & Partial<NewRevision>

export interface RecorderModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Records the revisions that no deployment makes, on the leader. A command that runs a deploy itself marks its beginning
 * and end. Other clients do not, so their revision ends when the stack has been quiet, or when one of its services
 * changes a second time.
 */
export class RevisionRecorder {
  readonly #unrecorded = new Map<string, Unrecorded>()
  /** The users whose changes are not recorded yet, by stack. */
  readonly #authors = new Map<string, Set<string>>()
  readonly #stopWatch: () => void
  /** The state before the commit that is being handled. */
  #before: ReadView
  #isStopped = false

  constructor(private readonly modules: RecorderModules) {
    const { store } = modules
    const view = store.view()
    this.#before = view
    this.#stopWatch = store.onCommit((commit) => {
      this.#onCommit(commit)
      this.#before = store.view()
    })
    // The previous leader may have left changes unrecorded, and older versions have recorded nothing.
    const stacks = [
      ...view.list('service').map((s) => stackOf(s.spec)),
      ...view.list('stackRevision').map((r) => r.stack),
    ]
    for (const stack of new Set(stacks)) {
      if (stack === '') continue
      this.#addAuthors(stack, unrecordedAuthors(view, stack))
      this.#postpone(stack, [])
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#stopWatch()
    for (const stack of this.#unrecorded.keys()) this.#forget(stack)
  }

  /**
   * Records a checkpoint in a stack's history. A deploy that has not ended is recorded as it stands, so that one that
   * was interrupted can be rolled back. Its end replaces that revision.
   */
  async checkpoint(request: Omit<StackCheckpointRequest, 'author'>, author = ''): Promise<void> {
    const { stack, checkpoint, description } = request
    const after = this.#unrecorded.get(stack)?.deployAfter
    const isFlush = checkpoint === StackCheckpoint.CHECKPOINT_FLUSH
    const isEnd = checkpoint === StackCheckpoint.CHECKPOINT_END
    const isDeployOngoing = isFlush && after !== undefined
    if (!isDeployOngoing) this.#forget(stack)
    if (isEnd) this.#addAuthors(stack, [author])
    const view = this.modules.store.view()
    const last = await this.#record(view, {
      replacedIn: checkpoint === StackCheckpoint.CHECKPOINT_BEGIN ? view : undefined,
      stack,
      after,
      authors: isDeployOngoing ? [...(this.#authors.get(stack) ?? [])] : this.#takeAuthors(stack),
      description: isEnd ? description : after === undefined ? '' : UNFINISHED,
      countsReplicas: !isFlush || after !== undefined,
    })
    if (checkpoint === StackCheckpoint.CHECKPOINT_BEGIN) this.#postpone(stack, [], last)
  }

  #onCommit(commit: Commit): void {
    const view = this.modules.store.view()
    // A new deployment has recorded all that came before it.
    for (const { kind, action, object } of commit.events)
      if (kind === 'deployment' && action === 'create') {
        this.#forget(object.stack)
        this.#authors.delete(object.stack)
      }
    const changed = new Map<string, Service[]>()
    for (const event of commit.events)
      for (const stack of revisedStacks(event)) changed.getOrInsert(stack, []).push(event.object as Service)
    for (const [stack, services] of changed) {
      if (runningDeployment(view, stack) || this.#isAmended(stack, view)) continue
      const ids = services.map((s) => s.id)
      const authors = services.map((s) => s.author)
      const { serviceIds = new Set<string>(), deployAfter } = this.#unrecorded.get(stack) ?? {}
      if (deployAfter !== undefined) {
        this.#addAuthors(stack, authors)
        continue
      }
      const isRemoved = view.iterateServicesOfStack(stack).next().done === true
      const isNewRevision = serviceIds.size === 0 || ids.some((id) => serviceIds.has(id))
      const isRejected = services.some((s) => s.updateStatus?.state === UpdateState.ROLLBACK_STARTED && !s.previousSpec)
      if (isRemoved) this.#recordLater(view, { stack, countsReplicas: false })
      // With the replica counts, since a rollback has to return to the size that the stack had.
      else if (isNewRevision && !runningDeployment(this.#before, stack))
        this.#recordLater(this.#before, {
          stack,
          countsReplicas: true,
          replacedIn: this.#before,
          ...(isRejected && FAILED),
        })
      if (!isRemoved) this.#addAuthors(stack, authors)
      this.#postpone(stack, isNewRevision ? ids : [...serviceIds, ...ids])
    }
  }

  /** Whether the commit has changed the last revision together with its services, as when absolute paths get another node. */
  #isAmended(stack: string, view: ReadView): boolean {
    const [old, last] = [this.#before, view].map((at) => revisionsOf(at, stack).at(-1))
    if (!old || old.id !== last?.id || runningDeployment(this.#before, stack)) return false
    return !haveSameDefinitions(old.services, last.services) && haveSameDefinitions(last.services, specsOf(view, stack))
  }

  #postpone(stack: string, serviceIds: readonly string[], deployAfter?: number): void {
    if (this.#isStopped) return
    const { store, clock } = this.modules
    const isDeploy = deployAfter !== undefined
    this.#forget(stack)
    const timer = clock.after(isDeploy ? DEPLOY_MAX_MS : QUIET_MS, () => {
      this.#forget(stack)
      const description = isDeploy ? UNFINISHED : ''
      for (const warning of historyWarnings(stack, specsOf(store.view(), stack)))
        this.modules.logger.warn('stack history is limited', { stack, warning })
      this.#recordLater(store.view(), { stack, description, after: deployAfter, countsReplicas: isDeploy })
    })
    this.#unrecorded.set(stack, { serviceIds: new Set(serviceIds), deployAfter, timer })
  }

  #addAuthors(stack: string, authors: readonly string[]): void {
    for (const author of authors)
      if (author !== '') this.#authors.getOrInsertComputed(stack, () => new Set<string>()).add(author)
  }

  #takeAuthors(stack: string): string[] {
    const authors = [...(this.#authors.get(stack) ?? [])]
    this.#authors.delete(stack)
    return authors
  }

  #forget(stack: string): void {
    this.#unrecorded.get(stack)?.timer.cancel()
    this.#unrecorded.delete(stack)
  }

  /** Writes in a microtask, since a commit's listener must not start a transaction. */
  #recordLater(view: ReadView, revision: RevisionOptions): void {
    const authors = this.#takeAuthors(revision.stack)
    Promise.resolve()
      .then(() => this.#record(view, { ...revision, authors }))
      .catch((e: unknown) => {
        this.#addAuthors(revision.stack, authors)
        // The stack's state at that time is recorded then, as a new leader would do it.
        if (isKind(e, 'unavailable') && !this.#unrecorded.has(revision.stack)) this.#postpone(revision.stack, [])
        const level = isKind(e, 'unavailable') || isKind(e, 'conflict') ? 'debug' : 'warn'
        const error = ShoalError.from(e).message
        this.modules.logger[level]('failed to record stack revision', { stack: revision.stack, error })
      })
  }

  #record(view: ReadView, revision: RevisionOptions): Promise<number> {
    return updateWithSpecs(this.modules.store, specsOf(view, revision.stack), (tx) => {
      const { stack, description = '' } = revision
      const deployment = runningDeployment(tx, stack)
      if (deployment) return recordDeployment(tx, deployment)
      // The deployment has ended in a write that is still in flight, and that has recorded a later state.
      if (runningDeployment(view, stack)) return revisionsOf(tx, stack).at(-1)?.number ?? 0
      const failure = describesFailure(description) && { ...FAILED, isPartial: true }
      return record(tx, { ...snapshotOf(view, stack), ...revision, description, ...failure })
    })
  }
}

/** Returns the stacks that a change of the store gives a new revision. */
function revisedStacks(event: StoreEvent): string[] {
  if (event.kind !== 'service' || event.old?.pendingDelete) return []
  const { old, object } = event
  if ([old, object].every((service) => !service || isOneOffService(service.spec))) return []
  const stacks = [...new Set([stackOf(old?.spec), stackOf(object?.spec)])].filter((stack) => stack !== '')
  if (stacks.length === 0 || event.action !== 'update' || object.pendingDelete) return stacks
  return isRevised(old!.spec!, object.spec!) ? stacks : []
}
