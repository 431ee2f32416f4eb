import { type Caller, RevisionOutcome, type Service, ServiceSpec, StackRevision } from '#proto'
import { newObjectId, runAtOnce, type Steps } from '../../common/index.js'
import { equal, hasSucceeded, isDeploying, managersSupport, rollbackRevision, stackOf } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { outcomeOf } from './convergence.js'
import { servicesOf } from './steps.js'
import { haveSameDefinitions, isRevised, storedSpec } from './stored-spec.js'

const { OUTCOME_UNKNOWN, OUTCOME_PENDING, OUTCOME_SUCCEEDED } = RevisionOutcome

/** A revision has to fit into a Raft entry, beside the end of its deployment. */
const REVISION_BYTES_MAX = 1280 * 1024
/** How many revisions of a stack are kept. */
const REVISIONS_MAX = 10

/** The oldest first. */
export const revisionsOf = (view: ReadView, stack: string): StackRevision[] =>
  view.list('stackRevision').filter((r) => r.stack === stack)

/** The specifications of a stack's services as a revision has them. */
export function specsOf(view: ReadView, stack: string): ServiceSpec[] {
  return servicesOf(view, stack)
    .map((s) => storedSpec(s.spec!))
    .sort((a, b) => (a.annotations!.name < b.annotations!.name ? -1 : 1))
}

/** The updated service, with the caller as its author if the update makes a revision. */
export function withAuthor(next: Service, old: Service, caller: Caller | null): Service {
  const author = caller?.user ?? ''
  return author !== next.author && isRevised(old.spec!, next.spec!) ? { ...next, author } : next
}

/** The authors of the services that differ from the stack's last revision. */
export function unrecordedAuthors(view: ReadView, stack: string): string[] {
  const recorded = revisionsOf(view, stack).at(-1)?.services ?? []
  return view.list('service').flatMap((service) => {
    if (service.author === '' || stackOf(service.spec) !== stack) return []
    const last = recorded.find((spec) => spec.annotations?.name === service.spec?.annotations?.name)
    const isChanged = service.pendingDelete ? last !== undefined : !last || isRevised(last, service.spec!)
    return isChanged ? [service.author] : []
  })
}

/** What `record` stores. */
export interface NewRevision {
  readonly stack: string
  readonly services: readonly ServiceSpec[]
  readonly description: string
  readonly authors?: readonly string[]
  /** Whether other replica counts alone make a revision. */
  readonly countsReplicas: boolean
  /** Revisions after this number are replaced. */
  readonly after?: number | undefined
  readonly outcome: RevisionOutcome
  readonly isPartial?: boolean
  readonly isRollback?: boolean
}

/** A stack's services, and whether they work. */
export function snapshotOf(view: ReadView, stack: string): Pick<NewRevision, 'stack' | 'services' | 'outcome'> {
  const services = specsOf(view, stack)
  const revisions = revisionsOf(view, stack)
  const last = revisions.at(-1)
  const isSame = last !== undefined && haveSameDefinitions(last.services, services)
  // Scaling does not change the outcome.
  if (isSame && (last.isPartial || last.outcome === OUTCOME_SUCCEEDED))
    return { stack, services, outcome: last.outcome }
  return { stack, services, outcome: runAtOnce(outcomeOf(view, stack, isSame ? revisions.slice(0, -1) : revisions)) }
}

/** The last revisions of stacks whose services have converged or failed since they were recorded, with that outcome. */
export function* decidedRevisions(view: ReadView): Steps<StackRevision[]> {
  const latest = new Map(view.list('stackRevision').map((r) => [r.stack, r]))
  for (const { stack } of view.list('deployment').filter(isDeploying)) latest.delete(stack)
  const decided: StackRevision[] = []
  for (const [stack, last] of latest) {
    if (last.isPartial || last.outcome === OUTCOME_SUCCEEDED || last.outcome === OUTCOME_UNKNOWN) continue
    if (!haveSameDefinitions(last.services, specsOf(view, stack))) continue
    const outcome = yield* outcomeOf(view, stack, revisionsOf(view, stack).slice(0, -1))
    if (outcome !== OUTCOME_PENDING && outcome !== last.outcome) decided.push({ ...last, outcome })
  }
  return decided
}

/**
 * Adds a revision, unless the last one has the same services. A stack without services loses its history, and so does one
 * that works and is too large to record. Returns the number of the last revision; 0 if there is none.
 */
export function record(tx: Transaction, revision: NewRevision): number {
  const { stack, services, description, countsReplicas, authors = [], after = Number.POSITIVE_INFINITY } = revision
  const { outcome, isPartial = false, isRollback = false } = revision
  const isTooLarge = services.reduce((sum, spec) => sum + ServiceSpec.encode(spec).length, 0) > REVISION_BYTES_MAX
  const isCleared = services.length === 0 || (isTooLarge && outcome === OUTCOME_SUCCEEDED)
  const all = revisionsOf(tx, stack)
  const kept = all.filter(({ number }) => !isCleared && number <= after)
  const last = kept.at(-1)
  const verdict = managersSupport(tx, 'deployments') && { outcome, isPartial, isRollback }
  if (last && (countsReplicas ? equal : haveSameDefinitions)(last.services, services)) {
    // Only a deployment can say that a partial revision is what the user wants.
    const isDecided = outcome !== OUTCOME_PENDING && (!last.isPartial || revision.after !== undefined)
    const mayChange = outcome === OUTCOME_SUCCEEDED || (!isPartial && last.outcome !== OUTCOME_SUCCEEDED)
    if (verdict && isDecided && mayChange && outcome !== last.outcome) tx.update('stackRevision', { ...last, outcome })
  } else if (!isCleared && !isTooLarge) {
    const { id = newObjectId(), meta = null } = all[kept.length] ?? {}
    const number = (last?.number ?? 0) + 1
    const next = StackRevision.create({
      id,
      meta,
      stack,
      number,
      description,
      services: [...services],
      authors: [...authors],
      ...verdict,
    })
    if (!meta) tx.create('stackRevision', next)
    else if (!equal(next, all[kept.length])) tx.update('stackRevision', next)
    kept.push(next)
  }
  const target = rollbackRevision(kept)
  const stable = kept.findLast(hasSucceeded)
  const trimmed = kept.filter((r) => r !== target && r !== stable).slice(0, Math.max(0, kept.length - REVISIONS_MAX))
  for (const { id } of [...trimmed, ...all.slice(kept.length)]) tx.remove('stackRevision', id)
  return kept.at(-1)?.number ?? 0
}
