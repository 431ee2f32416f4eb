// Decides which nodes keep spare copies of images (docs/internals/image-distribution.md, "Spare copies"). Pure.
import { type Node, NodeAvailability, type Service, type Task, TaskState } from '#proto'
import { digestOf, type Steps } from '../../common/index.js'
import { isProjectFiles } from '../../common/rules/project-files.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import {
  isAddressJob,
  isGlobal,
  isLostNode,
  isRunning,
  isTerminal,
  isWanted,
  matchesConstraints,
  matchesPlatforms,
  stackOf,
  stateOf,
  taskConstraints,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The plan of where the images of services are, and where they are to be. All maps are by reference. */
export interface SparePlan {
  /** The id of the node that keeps the spare copy. */
  readonly spares: ReadonlyMap<string, string>
  /** The ids of up to two nodes that are up, and run the image. */
  readonly holders: ReadonlyMap<string, readonly string[]>
  /** The images of the tasks that are meant to run. */
  readonly inUse: ReadonlySet<string>
}

/** A node that takes spare copies, with its position on the ring of consistent hashing. */
interface Candidate {
  readonly node: Node
  readonly hash: string
}

const hashOf = (text: string): string => digestOf(Buffer.from(text))

/**
 * Chooses a second node for each image that runs on only one, and that no standby keeps. The choice is by consistent hashing,
 * so it rarely changes, and the images of a stack share their layers on one node.
 *
 * @param hasDeclined whether a node has said that it has no space for an image
 */
export function* planSpareImages(
  view: ReadView,
  hasDeclined: (nodeId: string, reference: string) => boolean = () => false,
): Steps<SparePlan> {
  const holders = new Map<string, string[]>()
  const inUse = new Set<string>()
  const users = new Map<string, { readonly task: Task; readonly key: string }>()
  for (const service of view.list('service'))
    for (const task of service.pendingDelete ? [] : view.iterateTasksOfService(service.id)) {
      yield
      const hasImage = hasRun(service, task) && !isLostNode(view.get('node', task.nodeId))
      if (!hasImage && (!isWanted(task) || isTerminal(task))) continue
      for (const reference of imagesOfTask(task.spec)) {
        inUse.add(reference)
        if (!hasImage) continue
        const ids = holders.get(reference) ?? []
        if (ids.length < 2 && !ids.includes(task.nodeId)) holders.set(reference, [...ids, task.nodeId])
        // A global task is not replaced on another node, and every manager keeps the project files.
        if (!isGlobal(service) && !isProjectFiles(reference) && !users.has(reference))
          users.set(reference, { task, key: stackOf(service.spec) || service.id })
      }
    }
  for (const { standby } of view.list('volume'))
    if (standby && !isLostNode(view.get('node', standby.nodeId)))
      for (const reference of standby.images)
        if (holders.get(reference)?.[0] !== standby.nodeId) users.delete(reference)

  const ring = view
    .list('node')
    .filter(takesSpareImages)
    .map((node): Candidate => ({ node, hash: hashOf(node.id) }))
    .sort((a, b) => (a.hash < b.hash ? -1 : 1))
  const spares = new Map<string, string>()
  for (const [reference, { task, key }] of users) {
    if (holders.get(reference)!.length > 1) continue
    const node = yield* chooseNode(view, ring, task, hashOf(key), ({ id }) => !hasDeclined(id, reference))
    if (node) spares.set(reference, node.id)
  }
  return { spares, holders, inUse }
}

/** Whether the task shows that its node has its images: it runs, or is a finished run of a job that will run again. */
const hasRun = (service: Service, task: Task): boolean =>
  isRunning(task) ||
  (stateOf(task) === TaskState.TASK_COMPLETE &&
    task.specVersion?.index === service.specVersion?.index &&
    (!!service.spec?.schedule || isAddressJob(service)))

const takesSpareImages = (node: Node): boolean =>
  !isLostNode(node) &&
  node.spec?.availability === NodeAvailability.ACTIVE &&
  node.description !== null &&
  !node.description?.disk?.isNearlyFull

/** Returns the next node on the ring that could run the task. It prefers the architecture whose layers the task's node has. */
function* chooseNode(
  view: ReadView,
  ring: readonly Candidate[],
  task: Task,
  hash: string,
  hasSpace: (node: Node) => boolean,
): Steps<Node | null> {
  const architectureOf = (node: Node | null): string | undefined => node?.description?.platform?.architecture
  const architecture = architectureOf(view.get('node', task.nodeId))
  const constraints = taskConstraints(task)
  const start = Math.max(
    0,
    ring.findIndex((candidate) => candidate.hash >= hash),
  )
  let fallback: Node | null = null
  for (let i = 0; i < ring.length; i++) {
    yield
    const { node } = ring[(start + i) % ring.length]!
    if (node.id === task.nodeId || !hasSpace(node) || !matchesConstraints(constraints, node)) continue
    if (!matchesPlatforms(task.spec?.placement?.platforms ?? [], node)) continue
    if (architectureOf(node) === architecture) return node
    fallback ??= node
  }
  return fallback
}
