import { type Caller, type Service, ServiceSpec, StackRevision } from '#proto'
import { newObjectId } from '../../common/index.js'
import { equal, stackOf } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'

/** How many revisions of a stack are kept. */
const REVISIONS_MAX = 10

/** The oldest first. */
export const revisionsOf = (view: ReadView, stack: string): StackRevision[] =>
  view.list('stackRevision').filter((r) => r.stack === stack)

/** The specifications of a stack's services as a revision has them. */
export function specsOf(view: ReadView, stack: string): ServiceSpec[] {
  return view
    .list('service')
    .filter((s) => stackOf(s.spec) === stack && !s.pendingDelete)
    .map((s) => storedSpec(s.spec!))
    .sort((a, b) => (a.annotations!.name < b.annotations!.name ? -1 : 1))
}

/** Without credentials, and without the counter that a restart raises. */
function storedSpec(spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  const container = task?.container ? { ...task.container, pullOptions: null } : null
  // Through the wire format, so that it compares equal to a revision that was read from the log.
  return ServiceSpec.decode(ServiceSpec.encode({ ...spec, task: task && { ...task, container, forceUpdate: 0 } }))
}

const withoutReplicas = (spec: ServiceSpec): ServiceSpec =>
  spec.mode?.replicated ? { ...spec, mode: { ...spec.mode, replicated: { replicas: 0 } } } : spec

/** Whether a change of a service is more than scaling or a restart. */
export const isRevised = (before: ServiceSpec, after: ServiceSpec): boolean =>
  before !== after && !equal(withoutReplicas(storedSpec(before)), withoutReplicas(storedSpec(after)))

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
}

/**
 * Adds a revision, unless the last one has the same services. A stack without services loses its history. Returns the
 * number of the last revision; 0 if there is none.
 */
export function record(tx: Transaction, revision: NewRevision): number {
  const { stack, services, description, countsReplicas, authors = [], after = Number.POSITIVE_INFINITY } = revision
  for (const { id, number } of revisionsOf(tx, stack))
    if (services.length === 0 || number > after) tx.remove('stackRevision', id)
  if (services.length === 0) return 0
  const revisions = revisionsOf(tx, stack)
  const last = revisions.at(-1)
  const compared = (specs: readonly ServiceSpec[]): readonly ServiceSpec[] =>
    countsReplicas ? specs : specs.map(withoutReplicas)
  if (last && equal(compared(last.services), compared(services))) return last.number
  const number = (last?.number ?? 0) + 1
  tx.create(
    'stackRevision',
    StackRevision.create({
      id: newObjectId(),
      stack,
      number,
      description,
      services: [...services],
      authors: [...authors],
    }),
  )
  for (const { id } of revisions.slice(0, 1 - REVISIONS_MAX)) tx.remove('stackRevision', id)
  return number
}
