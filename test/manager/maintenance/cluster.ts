// A cluster on the virtual clock whose nodes imitate downloads, installations and reboots.
import { strict as assert } from 'node:assert'
import {
  MaintenanceAction,
  MaintenanceKind,
  type MaintenanceOperation,
  type MaintenanceRequest,
  ManagerStatus,
  type Node,
  NodeMaintenance,
  NodeRole,
  NodeState,
  OperationState,
  Reachability,
  StartMaintenanceRequest,
  StepPhase,
} from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import { nullLogger } from '../../../src/common/index.js'
import type { ApiModules } from '../../../src/manager/feature/index.js'
import { type MaintenanceApi, maintenance } from '../../../src/manager/maintenance/index.js'
import { TestCluster } from '../support/cluster.js'

export const MINUTE_MS = 60_000
export const DAY_MS = 24 * 60 * MINUTE_MS
const ACTION_MS = 20_000
const ACTIONS = ['none', 'download', 'install', 'reboot'] as const

export const upgradeTo = (version: string, noRollback = false): StartMaintenanceRequest =>
  StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_UPGRADE, version, noRollback })
export const ROLLBACK = StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_ROLLBACK })
export const reboot = (fields: Partial<StartMaintenanceRequest> = {}): StartMaintenanceRequest =>
  StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_REBOOT, ...fields })

export class MaintenanceCluster extends TestCluster {
  readonly api: MaintenanceApi
  /** What the nodes have begun: "install m2". */
  readonly actions: string[] = []
  /** By action, as in `actions`: the error that it ends with, or null if the node never returns. */
  readonly failures = new Map<string, string | null>()
  readonly #seen = new Set<string>()

  constructor() {
    super()
    this.features.push(maintenance)
    const local = <T>(run: () => Promise<T>): Promise<T> => run()
    const link = { leading: true, call: local, read: local }
    const modules = { store: this.store, clock: this.clock, logger: nullLogger, link, readBarrier: async () => {} }
    this.api = maintenance.api!.create(modules as unknown as ApiModules)
    this.checks.push(({ events }) => {
      for (const { kind, object } of events)
        if (kind === 'node' && object.maintenanceRequest) this.#carryOut(object.id, object.maintenanceRequest)
      const interrupted = (this.operation?.steps ?? []).filter(
        ({ phase }) => phase >= StepPhase.STEP_INSTALLING && phase <= StepPhase.STEP_VERIFYING,
      )
      assert(interrupted.length <= 1, 'two nodes are in progress')
    })
  }

  /** Names that begin with m are managers, and the first one leads. All run 0.2.0. */
  static async of(...names: string[]): Promise<MaintenanceCluster> {
    const c = new MaintenanceCluster()
    await c.init(0)
    for (const name of names) {
      const reported = NodeMaintenance.create({ version: '0.2.0', bootId: 'boot' })
      await c.addNode(name, { features: [...FEATURES], maintenance: reported })
      const managerStatus = ManagerStatus.create({ leader: name === names[0], reachability: Reachability.REACHABLE })
      if (name.startsWith('m')) await c.changeNode(name, () => ({ role: NodeRole.MANAGER, managerStatus }))
    }
    c.start()
    await c.clock.settle()
    return c
  }

  get operation(): MaintenanceOperation {
    return this.store.view().cluster()?.maintenance?.operation as MaintenanceOperation
  }

  node(id: string): Node {
    return this.store.view().get('node', id)!
  }

  versions(): string[] {
    return this.store
      .view()
      .list('node')
      .map((node) => node.description!.maintenance!.version)
  }

  /** The nodes that have begun the action, in order. */
  did(action: (typeof ACTIONS)[number]): string[] {
    return this.actions.filter((text) => text.startsWith(action)).map((text) => text.split(' ')[1]!)
  }

  problems(): string[] {
    return maintenance
      .problems!.flatMap((rule) => rule(this.store.view(), this.clock.now()))
      .map(({ kind, cause, remedy }) => `${kind}: ${cause} | ${remedy}`)
  }

  changeNode(id: string, change: (node: Node) => Partial<Node>): Promise<void> {
    return this.store.update((tx) => tx.update('node', { ...tx.get('node', id)!, ...change(tx.get('node', id)!) }))
  }

  reportMaintenance(id: string, fields: Partial<NodeMaintenance>): Promise<void> {
    return this.changeNode(id, ({ description }) => ({
      description: { ...description!, maintenance: { ...description!.maintenance!, ...fields } },
    }))
  }

  /** Makes the node one of 0.1.0. */
  makeOld(id: string): Promise<void> {
    return this.changeNode(id, ({ description }) => ({
      description: { ...description!, engineVersion: '29.0.0+shoal0.1.0', features: [], maintenance: null },
    }))
  }

  /** Starts the operation, and lets time pass until it is not running. */
  async run(request: StartMaintenanceRequest, eachSecond?: () => Promise<void>): Promise<OperationState> {
    await this.api.start(request)
    return this.finish(eachSecond)
  }

  async finish(eachSecond?: () => Promise<void>): Promise<OperationState> {
    await this.until(() => this.operation.state !== OperationState.OPERATION_RUNNING, eachSecond)
    return this.operation.state
  }

  async until(isDone: () => boolean, eachSecond?: () => Promise<void>): Promise<void> {
    for (let seconds = 0; !isDone(); seconds++) {
      assert(seconds < 3600, `still waiting after an hour: ${this.operation?.message}`)
      await this.clock.advance(1000)
      await eachSecond?.()
    }
  }

  /** For `run`: another leader takes over whenever the operation has changed. */
  changingLeaders(): () => Promise<void> {
    let last: MaintenanceOperation | null = null
    return async () => {
      if (last === this.operation) return
      last = this.operation
      await this.changeLeader()
    }
  }

  #carryOut(id: string, request: MaintenanceRequest): void {
    if (this.#seen.has(`${id} ${request.id}`)) return
    this.#seen.add(`${id} ${request.id}`)
    const action = `${ACTIONS[request.action]} ${id}`
    this.actions.push(action)
    const error = this.failures.get(action)
    const result = { requestId: request.id, error: error ?? '' }
    const isAway = request.action !== MaintenanceAction.MAINTENANCE_DOWNLOAD
    if (error === null) {
      this.clock.after(ACTION_MS, () => void this.lose(id))
      return
    }
    const setUnresponsive = (unresponsive: boolean): Promise<void> =>
      this.changeNode(id, ({ status }) => ({ status: { ...status!, state: NodeState.NODE_READY, unresponsive } }))
    if (isAway) this.clock.after(ACTION_MS / 2, () => void setUnresponsive(true))
    this.clock.after(ACTION_MS, () => {
      const isReboot = request.action === MaintenanceAction.MAINTENANCE_REBOOT
      const effect = isReboot ? { bootId: request.id, rebootRequiredMs: 0 } : { version: request.version }
      void this.reportMaintenance(id, isAway && !error ? { result, ...effect } : { result })
      if (isAway) void setUnresponsive(false)
    })
  }
}
