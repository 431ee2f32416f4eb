// What `shoal swarm raft` shows of the log's entries. Entries contain secrets, variables, tokens and keys, so a summary
// is built from the fields that this file names, and never by removing fields from an object.
import { RaftChangeSummary, RaftEntrySummary, type StoreAction } from '#proto'
import type { Steps } from '../common/index.js'
import type { LogEntry } from '../raft/index.js'
import { specName, taskName } from './objects/index.js'
import { fromAction, type Kind, type Store, type Tables } from './store/index.js'

/** The most changes that are listed of one entry. */
export const CHANGES_MAX = 100
/** How many names of removed objects are remembered. */
const REMOVED_NAMES_MAX = 10_000

const inSpec = ({ spec }: { readonly spec: Parameters<typeof specName>[0] }): string => specName(spec)
const none = (): string => ''

/** The name in an object; empty if it has none, or its id is its name. */
const NAMES: { readonly [K in Kind]: (object: Tables[K]) => string } = {
  cluster: inSpec,
  service: inSpec,
  network: inSpec,
  secret: inSpec,
  config: inSpec,
  volume: inSpec,
  revisionSpec: inSpec,
  node: (node) => node.description?.hostname ?? '',
  task: (task) => (task.serviceAnnotations?.name ? taskName(task) : ''),
  incident: (incident) => incident.subjectName,
  stackRevision: (revision) => revision.stack,
  deployment: (deployment) => deployment.stack,
  deploymentStep: (step) => step.name,
  auditEvent: (event) => event.action,
  alertState: none,
  projectRecord: none,
  stackQuota: none,
  stackEnv: none,
  stackAllowlist: none,
  domain: none,
  backupTarget: none,
  backupJob: none,
  imageTag: none,
  serviceRelease: none,
  volumeOwner: none,
}

const nameIn = <K extends Kind>(kind: K, object: Tables[K]): string => NAMES[kind](object)

const MEMBER_ACTIONS = {
  addLearnerNode: 'add-learner',
  addNode: 'add-voter',
  updateNode: 'update',
  removeNode: 'remove',
}

/** Summarizes entries by the kinds and names of their objects. */
export class EntrySummarizer {
  /** By "KIND/ID", oldest first. The entry of a removal has only the id, and the store no longer has the object. */
  readonly #removedNames = new Map<string, string>()

  constructor(private readonly store: Pick<Store, 'view' | 'onCommit'>) {
    store.onCommit(({ events }) => {
      for (const { action, kind, object } of events)
        if (action === 'remove') this.#removedNames.set(`${kind}/${object.id}`, nameIn(kind, object))
      for (const key of this.#removedNames.keys()) {
        if (this.#removedNames.size <= REMOVED_NAMES_MAX) break
        this.#removedNames.delete(key)
      }
    })
  }

  *summarize(entries: Iterable<LogEntry>): Steps<RaftEntrySummary[]> {
    const summaries: RaftEntrySummary[] = []
    const earlier = new Map<string, string>()
    for (const { index, term, actions, memberChanges } of entries) {
      const changes = memberChanges.map(({ type, raftId, nodeId }) =>
        RaftChangeSummary.create({
          action: MEMBER_ACTIONS[type],
          kind: 'manager',
          name: nodeId ? this.#nameOf('node', nodeId, earlier) : raftId.toString(16),
        }),
      )
      for (const action of actions) {
        if (!action.chain) changes.push(this.#summaryOf(action, earlier))
        yield
      }
      const omittedChanges = changes.splice(CHANGES_MAX).length
      summaries.push(RaftEntrySummary.create({ index, term, changes, omittedChanges }))
    }
    return summaries
  }

  /** `earlier`: the names in the entries before this one, to which it adds. */
  #summaryOf(action: StoreAction, earlier: Map<string, string>): RaftChangeSummary {
    if (action.taskChange) {
      const { id, status } = action.taskChange
      return { action: 'update', kind: 'task', name: this.#nameOf('task', id, earlier), state: status?.state ?? null }
    }
    const change = fromAction(action)
    if (!change) return RaftChangeSummary.create({ action: 'unknown', kind: 'unknown' })
    const { kind, object } = change
    const name = nameIn(kind, object)
    if (name !== '') earlier.set(`${kind}/${object.id}`, name)
    return {
      action: change.action,
      kind: kind.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`),
      // A release has the id of its service.
      name: this.#nameOf(kind === 'serviceRelease' ? 'service' : kind, object.id, earlier),
      state: action.task?.status?.state ?? null,
    }
  }

  #nameOf(kind: Kind, id: string, earlier: ReadonlyMap<string, string>): string {
    const stored = this.store.view().get(kind, id)
    const key = `${kind}/${id}`
    return earlier.get(key) || (stored && nameIn(kind, stored)) || this.#removedNames.get(key) || id
  }
}
