// Keeps projects bound to the nodes with their absolute paths (docs/internals/projects.md, "Absolute paths").
import { resolve } from 'node:path'
import type { Node, ProjectManifest, ProjectPath, ServiceSpec, Task, TaskSpec } from '#proto'
import type { HostPathJson } from '../../../common/api/project-plan.js'
import { invalid } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { isSystemPath } from '../../../common/rules/mount-paths.js'
import { equal, hostnameOf, isLostNode, isWanted, matchesConstraints, WorkLoop } from '../../objects/index.js'
import type { ReadView, StoreEvent, Transaction } from '../../store/index.js'
import {
  bindingConstraint,
  hasBindingConstraint,
  isBound,
  isReplacedBy,
  mountedPaths,
  ownConstraints,
  type PathBinding,
  pathBindings,
  REPLACES_LABEL,
  replacedNames,
  successorOf,
} from '../../volume-model/index.js'
import { askNode, hostPathRoute } from '../projects/nodes.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { updateRecord } from '../projects/record.js'
import { storedRevision, storeSpecs } from '../stacks/revision-specs.js'
import { revisionsOf } from '../stacks/revisions.js'
import { runningDeployment } from '../stacks/steps.js'
import { BackgroundJobs } from './background-jobs.js'

/** The interval at which a successor is asked for the paths that it lacks, and the timeout of each request, in ms. */
const RECHECK_MS = 10_000

type Modules = Omit<ProjectModules, 'deploy'>

/** Records the new host names of nodes with absolute paths, and binds the paths of lost nodes to their successors. Only on the leader. */
export class PathReconciler {
  readonly #loop: WorkLoop
  readonly #jobs: BackgroundJobs

  constructor(private readonly modules: Modules) {
    const kick = (): void => this.#loop.kick()
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#jobs = new BackgroundJobs(modules, kick)
    this.#loop.follow(modules.store, kick, ({ events }) => {
      const hasStaleTask = events.some((e) => e.kind === 'task' && !e.old && isStale(modules.store.view(), e.object))
      if (hasStaleTask || events.some(affectsBindings)) kick()
    })
    kick()
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    await this.#jobs.stop()
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const view = store.view()
    const bindings = pathBindings(view)
    for (const binding of bindings.filter(({ stack }) => !runningDeployment(view, stack))) {
      const own = view.get('node', binding.nodeId)
      const chosen = isLostNode(own) ? view.list('node').find((node) => isReplacedBy(view, binding, node)) : undefined
      const successor = successorOf(view, binding)
      if (chosen) await this.#rebind(binding, chosen)
      else if (own && hostnameOf(own) !== binding.hostname) await this.#rebind(binding, own)
      else if (successor && matchesConstraints(ownConstraints(binding), successor))
        this.#jobs.start(`${binding.stack}/${successor.id}`, (signal) =>
          this.#checkSuccessor(binding, successor, signal),
        )
    }
    for (const { id } of bindings.flatMap(({ services }) => services))
      for (const stale of view.tasksOfService(id).filter((task) => isStale(view, task)))
        await store.update((tx) => {
          const task = tx.get('task', stale.id)
          const placement = tx.get('service', id)?.spec?.task?.placement
          if (task && placement && isStale(tx, task)) tx.update('task', { ...task, spec: { ...task.spec!, placement } })
        })
    // A label that stayed would also move the paths of a later node with that name.
    for (const node of view.list('node'))
      if (replacedNames(node).length > 0 && !bindings.some((binding) => isReplacedBy(view, binding, node)))
        await store.update((tx) => removeLabel(tx, node))
  }

  /** Binds the paths that the successor has to it, if those are all that the services mount. */
  async #checkSuccessor(binding: PathBinding, successor: Node, signal: AbortSignal): Promise<void> {
    const paths: string[] = []
    for (const path of binding.paths) {
      const request = { nodeId: successor.id, path: `${hostPathRoute(path)}&size=false`, timeoutMs: RECHECK_MS, signal }
      if (isSystemPath(path) || (await askNode<HostPathJson>(this.modules, request)).Kind !== 'missing')
        paths.push(path)
    }
    if (paths.length > 0 && mountedPaths(binding).every((path) => paths.includes(path)))
      await this.#rebind({ ...binding, paths }, successor)
    if (paths.length < binding.paths.length) await this.modules.clock.sleep(RECHECK_MS, signal)
  }

  async #rebind(binding: PathBinding, node: Node): Promise<void> {
    const { store, logger } = this.modules
    await store.update((tx) => {
      const hasReturned = node.id !== binding.nodeId && !isLostNode(tx.get('node', binding.nodeId))
      if (hasReturned || runningDeployment(tx, binding.stack)) return
      rebind(tx, binding, node)
      logger.info('binding the absolute paths of a project', {
        stack: binding.stack,
        from: binding.hostname,
        nodeId: node.id,
      })
    })
  }
}

function affectsBindings(e: StoreEvent): boolean {
  if (e.kind !== 'node') return e.kind === 'deployment' || e.kind === 'projectRecord'
  const factsOf = (node: Node | null): unknown[] => [node?.description?.hostname, node?.status?.state, node?.spec]
  return e.action === 'remove' || !equal(factsOf(e.old), factsOf(e.object))
}

/** Whether a task waits for the node that its service was bound to. The orchestrator may create one during a rebind. */
function isStale(view: ReadView, task: Task): boolean {
  if (task.nodeId !== '' || task.oneOff || !isWanted(task) || !isOfProject(task.spec)) return false
  const service = view.get('service', task.serviceId)
  const constraints = service?.spec?.task?.placement?.constraints
  return equal(task.specVersion, service?.specVersion) && !equal(task.spec?.placement?.constraints, constraints)
}

/**
 * Replaces the binding's node in the record, the services, their tasks and the revisions. The versions of the specifications
 * stay, so no job runs again and no revision is added.
 */
function rebind(tx: Transaction, binding: PathBinding, node: Node): void {
  const record = tx.get('projectRecord', binding.stack)
  if (!record) return
  const movedTask = (task: TaskSpec): TaskSpec => {
    const constraints = [...task.placement!.constraints.slice(0, -1), bindingConstraint(node.id)]
    return { ...task, placement: { ...task.placement!, constraints } }
  }
  const movedSpec = <T extends ServiceSpec | null>(spec: T): T =>
    isBound(spec, binding) ? { ...spec, task: movedTask(spec!.task!) } : spec
  const movedPath = (entry: ProjectPath): ProjectPath =>
    entry.kind === 'host' &&
    entry.nodeId === binding.nodeId &&
    binding.paths.some((path) => resolve(path) === resolve(entry.path))
      ? { ...entry, nodeId: node.id, hostname: hostnameOf(node) }
      : entry
  const movedManifest = (manifest: ProjectManifest | null): ProjectManifest | null =>
    manifest && { ...manifest, paths: manifest.paths.map(movedPath) }

  updateRecord(tx, record.id, { hostPaths: record.hostPaths.map(movedPath), manifest: movedManifest(record.manifest) })
  for (const service of binding.services.flatMap(({ id }) => tx.get('service', id) ?? [])) {
    const { spec, previousSpec, stableSpec } = service
    const next = {
      ...service,
      spec: movedSpec(spec),
      previousSpec: movedSpec(previousSpec),
      stableSpec: movedSpec(stableSpec),
    }
    if (equal(next, service)) continue
    tx.update('service', next)
    for (const task of tx.tasksOfService(service.id))
      if (isWanted(task) && hasBindingConstraint(task.spec, binding))
        tx.update('task', { ...task, spec: movedTask(task.spec!) })
  }
  for (const revision of revisionsOf(tx, record.id)) {
    const next = { ...revision, services: revision.services.map(movedSpec), manifest: movedManifest(revision.manifest) }
    const specIds = equal(next, revision) ? null : storeSpecs(tx, next.services)
    if (specIds) tx.update('stackRevision', storedRevision({ ...next, specIds }))
  }
}

function removeLabel(tx: Transaction, seen: Node): void {
  const node = tx.get('node', seen.id)
  if (!node || !equal(replacedNames(node), replacedNames(seen))) return
  const { [REPLACES_LABEL]: _, ...labels } = node.spec!.annotations!.labels
  tx.update('node', { ...node, spec: { ...node.spec!, annotations: { ...node.spec!.annotations!, labels } } })
}

/** Checks the label shoal.replaces, if an update changes it. @throws invalid if it would have no effect */
export function admitReplacement(old: Node, next: Node, view: ReadView): void {
  if (equal(replacedNames(old), replacedNames(next))) return
  for (const name of replacedNames(next)) {
    const named = pathBindings(view).filter(({ hostname }) => hostname.toLowerCase() === name)
    if (named.some((binding) => isReplacedBy(view, binding, next))) continue
    const lost = named.find(({ nodeId }) => isLostNode(view.get('node', nodeId)))
    const why = !lost
      ? 'no project has an absolute path on a node of that name that is down or has left: see `shoal status`'
      : isLostNode(next)
        ? `${hostnameOf(next)} is down: choose another node`
        : `${hostnameOf(next)} does not meet the constraints ${ownConstraints(lost).join(', ')} of ${lost.stack}: choose another node`
    throw invalid('badLabel', `label ${REPLACES_LABEL}=${printable(name, 80)}: ${why}`, { label: REPLACES_LABEL })
  }
}
