// Predicts what the drain of a node would do, with the rules of the orchestrator, the scheduler and the standbys. Pure.
import { type Node, NodeAvailability, type Task, UpdateOrder, type Volume } from '#proto'
import { DRAIN_OUTCOMES, type DrainImpact, type DrainOutcome } from '../../common/api/forecast.js'
import type { Steps } from '../../common/index.js'
import { localDataOf } from '../maintenance/reboot-impact.js'
import { holdsNode, hostnameOf, isGlobal, stopRefusal } from '../objects/index.js'
import { ServiceDraft } from '../orchestrator/service-draft.js'
import { fork } from '../store/index.js'
import { isStandbyReady, listHomed, memberNames, volumeName } from '../volume-model/index.js'
import { type Baseline, type ServiceState, volumesOf } from './baseline.js'
import { DryRun } from './dry-run.js'
import { failureOf } from './failure.js'

interface Drain extends Baseline {
  /** The volumes that move to their standbys. */
  readonly moving: readonly Volume[]
  /** The cluster after the tasks have left the node. */
  readonly run: DryRun
}

/** The tasks of one service on the node. `order` is null if the orchestrator does not replace them. */
interface Eviction {
  readonly state: ServiceState
  readonly tasks: readonly Task[]
  readonly order: UpdateOrder | null
}

/** Returns the impact on each service that has tasks on the node, the worst first. */
export function* forecastDrain(baseline: Baseline, node: Node): Steps<DrainImpact[]> {
  const { view, index, now } = baseline
  const moving = listHomed(view).filter((volume) => volume.home === node.id && isStandbyReady(view, index, volume))
  // Other nodes take the same tasks and volumes as after a failure.
  const run = new DryRun(failureOf(baseline, [node]), 0)
  yield* run.run(moving)
  const drained = fork(view, now)
  drained.update('node', { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } })
  const impacts: DrainImpact[] = []
  for (const state of baseline.services) {
    const tasks = state.tasks.filter((task) => task.nodeId === node.id)
    if (tasks.length === 0) continue
    const draft = new ServiceDraft(state.service, drained.cluster(), now, drained, () => '')
    yield* draft.load()
    const eviction = { state, tasks, order: draft.evictionOrder(tasks[0]!) }
    const [Outcome, Message] = impactOf({ ...baseline, moving, run }, eviction)
    impacts.push({ Name: state.service.spec!.annotations!.name, Tasks: tasks.length, Outcome, Message })
  }
  return impacts.sort((a, b) => DRAIN_OUTCOMES.indexOf(b.Outcome) - DRAIN_OUTCOMES.indexOf(a.Outcome))
}

function impactOf({ view, moving, run }: Drain, { state, tasks, order }: Eviction): [DrainOutcome, string] {
  const runsElsewhere = state.ready.some((task) => !tasks.includes(task))
  if (isGlobal(state.service))
    return [runsElsewhere ? 'keeps serving' : 'unavailable', 'the task of a global service is not replaced']

  const volumes = tasks.flatMap((task) => volumesOf(view, task))
  const staying = volumes.find(({ id }) => !moving.some((volume) => volume.id === id))
  const replacements = run.replacementsOf(state.service.id)
  const unplaced = replacements.find((task) => !holdsNode(task))
  const obstacle = staying
    ? `volume ${volumeName(staying)} is on this node, and has no standby that is ready: move it first with \`shoal volume move ${volumeName(staying)} NODE\``
    : unplaced
      ? unplaced.status?.err || 'no other node can run it'
      : replacements.length === 0 && 'its restart policy allows no replacement'
  // Replacements are started one by one, but the tasks without one stay stopped together.
  const refusal = order === UpdateOrder.STOP_FIRST ? stopRefusal(view, obstacle ? tasks : tasks.slice(0, 1)) : null
  if (refusal && !refusal.isTransient) return ['blocks the drain', refusal.message]
  if (obstacle && order !== UpdateOrder.STOP_FIRST && (staying || unplaced))
    return ['blocks the drain', `it keeps running here: ${obstacle}`]
  if (obstacle)
    return [runsElsewhere ? 'degraded' : 'unavailable', `it is stopped until the node is active again: ${obstacle}`]

  const hosts = [...new Set(replacements.map((task) => hostnameOf(view.get('node', task.nodeId)!)))].sort().join(', ')
  const movedNames = moving.flatMap((volume) => [volumeName(volume), ...memberNames(view, volume)])
  const leftData = localDataOf(tasks[0]!, movedNames)
  if (leftData) return ['degraded', `it starts on another node without its data: ${leftData}`]
  if (volumes[0])
    return [
      runsElsewhere ? 'keeps serving' : 'restarts',
      `it moves to the standby on ${hosts} with volume ${volumeName(volumes[0])}, and no write is lost`,
    ]
  if (order === UpdateOrder.START_FIRST) return ['keeps serving', 'it starts on another node before it stops here']
  return [runsElsewhere ? 'keeps serving' : 'restarts', 'it stops here, and then starts on another node']
}
