import type { ClusterVolumeJson } from '../../../src/common/api/cluster-volume.js'
import { call, clock, type Lab, type NodeJson, type TaskJson } from '../support.js'
import { MANAGER, type RunningTask, type StackStatus, type VolumeStatus } from './driver.js'
import { writeInContainer } from './lab-application.js'

/** The pause before each poll, in ms. */
const POLL_INTERVAL_MS = 2000
const WANTED_TASKS = `/tasks?filters=${encodeURIComponent('{"desired-state":["running","ready"]}')}`

interface ServiceJson {
  readonly ID: string
  readonly Spec: { readonly Name: string }
  readonly UpdateStatus?: { readonly State: string }
}

interface ProblemJson {
  readonly Subject: { readonly Name: string }
  readonly Cause: string
  readonly Remedy: string
}

interface ClusterJson {
  readonly Problems: readonly ProblemJson[]
  readonly Nodes: readonly NodeJson[]
  readonly Services: readonly ServiceJson[]
  readonly Volumes: readonly ClusterVolumeJson[]
  readonly Tasks: readonly (TaskJson & { readonly ServiceID: string })[]
}

/** Reads the status of stacks from a lab's manager. All stacks that ask at about the same time share one poll. */
export class StatusPoller {
  #next: Promise<ClusterJson> | null = null
  #last: Promise<unknown> = Promise.resolve()

  constructor(private readonly lab: Lab) {}

  async status(stack: string): Promise<StackStatus> {
    this.#next ??= this.#poll()
    const { Problems, Nodes, Services, Volumes, Tasks } = await this.#next
    const isOwn = (name: string): boolean => name.startsWith(`${stack}_`)
    const ready = Nodes.filter(({ Status }) => Status.State === 'ready')
    const readyNodes = new Map(ready.map(({ ID, Description }) => [ID, Description.Hostname]))
    const services = Services.filter(({ Spec }) => isOwn(Spec.Name))
    const tasks = services.map(({ ID }) => Tasks.find(({ ServiceID }) => ServiceID === ID))
    const runningTask = ({ UpdateStatus }: ServiceJson, i: number): RunningTask | null => {
      const { NodeID = '', Status } = tasks[i] ?? {}
      const host = readyNodes.get(NodeID)
      if (!host || Status?.State !== 'running' || UpdateStatus?.State === 'updating') return null
      return { write: (id) => writeInContainer(this.lab.host(host), Status.ContainerStatus!.ContainerID, id) }
    }
    return {
      tasks: services.map(runningTask),
      volumes: Volumes.filter(({ Name }) => isOwn(Name)).map(volumeStatus),
      messages: [
        ...Problems.filter(({ Subject }) => isOwn(Subject.Name)).map(
          ({ Subject, Cause, Remedy }) => `${Subject.Name} ${Cause}; ${Remedy}`,
        ),
        ...tasks.flatMap((task) => task?.Status.Err ?? []),
      ],
      readyNodes,
    }
  }

  async #poll(): Promise<ClusterJson> {
    await this.#last
    await clock.sleep(POLL_INTERVAL_MS)
    const result = this.#read()
    this.#next = null
    this.#last = result
    return result
  }

  /** The tasks are read last, so that none is older than the state of its volume. */
  async #read(): Promise<ClusterJson> {
    const get = <T>(path: string): Promise<T> => call<T>(this.lab.host(MANAGER).socket, 'GET', path)
    const { Volumes } = await get<Pick<ClusterJson, 'Volumes'>>('/shoal/volumes')
    const status = await get<Pick<ClusterJson, 'Problems' | 'Nodes' | 'Services'>>('/shoal/status')
    return { ...status, Volumes, Tasks: await get(WANTED_TASKS) }
  }
}

function volumeStatus(volume: ClusterVolumeJson): VolumeStatus {
  const { Home, Copies, LastFailover } = volume
  const isActive = Copies.some(
    ({ NodeID, State, Generation }) =>
      NodeID === Home?.NodeID && State === 'active' && Generation === volume.Generation,
  )
  return {
    name: volume.Name,
    status: volume.Status,
    group: volume.Group ?? null,
    home: Home?.Hostname ?? null,
    isMoving: volume.Move !== null,
    isReady: isActive && volume.Status.startsWith('ready'),
    failoverKeptUntilMs: LastFailover
      ? Date.parse(LastFailover.Time) - (LastFailover.MaxLossSeconds ?? Infinity) * 1000
      : null,
  }
}
