// The cluster before a failure, which all forecasts of one request share.
import type { Node, Service, Task, Timestamp, Volume } from '#proto'
import type { Reason, ReasonKind } from '../../common/api/forecast.js'
import type { Steps } from '../../common/index.js'
import {
  isFromEarlierBoot,
  isLostNode,
  isReady,
  isTerminal,
  isWanted,
  minAvailable,
  replicaCount,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { MeasuredMemory } from '../usage/index.js'
import { findVolume, homeUses, isPerNode, mustRun, sampleTask, VolumeIndex } from '../volume-model/index.js'

export interface Baseline {
  readonly view: ReadView
  readonly now: Timestamp
  readonly index: VolumeIndex
  readonly measuredMemory: MeasuredMemory
  /** Those that were asked for, without stopped services and finished jobs. */
  readonly services: readonly ServiceState[]
}

export interface ServiceState {
  readonly service: Service
  /** Those that run or are to. */
  readonly tasks: readonly Task[]
  /** Those that get requests. */
  readonly ready: readonly Task[]
  /** How many replicas it needs to serve. */
  readonly needed: number
  /** Its groups, and its other volumes with a home. */
  readonly volumes: readonly Volume[]
}

export function* readBaseline(
  view: ReadView,
  now: Timestamp,
  includes?: (service: Service) => boolean,
  measuredMemory: MeasuredMemory = new Map(),
): Steps<Baseline> {
  const index = new VolumeIndex(view)
  yield* index.load()
  const services: ServiceState[] = []
  for (const service of view.list('service')) {
    yield
    if (includes?.(service) === false || !mustRun(view, service)) continue
    const [tasks, ready]: [Task[], Task[]] = [[], []]
    const volumes = new Set(service.spec?.schedule ? volumesOf(view, sampleTask(service)) : [])
    for (const task of view.iterateTasksOfService(service.id)) {
      yield
      if (!isWanted(task) || isTerminal(task)) continue
      tasks.push(task)
      const node = view.get('node', task.nodeId)
      if (isReady(task) && !isSilent(node) && !isFromEarlierBoot(task, node)) ready.push(task)
      for (const volume of volumesOf(view, task)) volumes.add(volume)
    }
    const replicas = replicaCount(view, service)
    services.push({ service, tasks, ready, needed: minAvailable(service, replicas) || 1, volumes: [...volumes] })
  }
  return { view, now, index, measuredMemory, services }
}

/** Whether the node is down, or may be down in a moment. No forecast relies on it. */
export const isSilent = (node: Node | null): boolean => isLostNode(node) || !!node?.status?.unresponsive

/** The volumes with a home that keep the task on its node. */
export const volumesOf = (view: ReadView, task: Task): Volume[] =>
  homeUses(view, task).flatMap((use) => {
    const volume = findVolume(view, use.name)
    return volume && (volume.home === task.nodeId || !isPerNode(view.get('service', task.serviceId), use))
      ? [volume]
      : []
  })

export const reason = (Kind: ReasonKind, Cause: string, Remedy: string): Reason => ({ Kind, Cause, Remedy })
