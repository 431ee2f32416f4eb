// A leader with orchestration, gateway and backup schedules, whose nodes report through the real liveness tracker.
import type { ExecutionContext } from 'ava'
import {
  AnySpec,
  BackupTarget,
  ContainerSpec,
  GatewaySpec,
  GatewayStatus,
  Mount,
  MountType,
  type Node,
  NodeDescription,
  NodeReport,
  NodeRole,
  Placement,
  ReportBatch,
  type TaskStatusUpdate,
  UpdateRequest,
  VolumeCopy,
} from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { type PlanContext, reconcileJobs } from '../../../src/manager/backups/schedules.js'
import { reconcileVerifications } from '../../../src/manager/backups/verifications.js'
import { NodeControl } from '../../../src/manager/control/nodes.js'
import { NodeLivenessTracker } from '../../../src/manager/dispatcher/index.js'
import { MANAGER_FEATURES } from '../../../src/manager/features.js'
import { selectedNodes } from '../../../src/manager/gateway/gateway-nodes.js'
import { GatewayControl } from '../../../src/manager/gateway/index.js'
import { DomainReconciler } from '../../../src/manager/gateway/reconciler.js'
import type { Problem } from '../../../src/manager/problems/contract.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { startCluster, type TestCluster } from '../support/cluster.js'

export const EVERY_MINUTE = { 'shoal.backup': '* * * * *' }

export class ReportingCluster {
  readonly #tracker: NodeLivenessTracker
  readonly #gateway: GatewayControl
  /** What each node that is up has last reported. */
  readonly #reported = new Map<string, NodeDescription>()

  private constructor(readonly base: TestCluster) {
    const { store, clock } = base
    this.#tracker = new NodeLivenessTracker(store, 'm1', clock, nullLogger)
    this.#gateway = new GatewayControl({
      store,
      clock,
      link: { leading: true, call: (local) => local(), read: (local) => local() },
      authorise: (peer) => peer!,
      readBarrier: async () => {},
    })
  }

  /** With the manager m1, the workers w1 to w3, and a backup target. */
  static async create(t: ExecutionContext): Promise<ReportingCluster> {
    const c = new ReportingCluster(await startCluster(0))
    const { store, clock } = c.base
    const domains = new DomainReconciler({ store, clock, logger: nullLogger })
    t.teardown(() => Promise.all([c.#tracker.stop(), domains.stop(), c.base.stop()]).then(() => {}))
    for (const id of ['m1', 'w1', 'w2', 'w3']) await c.join(id)
    await c.setRole('m1', NodeRole.MANAGER)
    await store.update((tx) => tx.create('backupTarget', BackupTarget.create({ id: 'main', url: '/mnt/b' })))
    return c
  }

  get store(): TestCluster['store'] {
    return this.base.store
  }

  node(id: string): Node {
    return this.store.view().get('node', id)!
  }

  async join(id: string, fields: Partial<NodeDescription> = {}): Promise<void> {
    const dataPathAddress = `192.0.2.${this.store.view().list('node').length + 1}`
    await this.base.addNode(id, { features: [...FEATURES], dataPathAddress, dataPathKeys: [`key-${id}`], ...fields })
    this.#reported.set(id, this.node(id).description!)
    await this.report(id, {})
  }

  setRole(id: string, role: NodeRole): Promise<void> {
    return this.store.update((tx) => tx.update('node', { ...tx.get('node', id)!, role }))
  }

  /** The node sends its description, with these changes. */
  report(nodeId: string, changes: Partial<NodeDescription>, address = '198.51.100.1'): Promise<void> {
    const description = NodeDescription.create({ ...this.#reported.get(nodeId), ...changes })
    this.#reported.set(nodeId, description)
    return this.#send([NodeReport.create({ nodeId, sessionId: nodeId, description, address })])
  }

  async reportCopies(nodeId: string, ...copies: Partial<VolumeCopy>[]): Promise<void> {
    await this.report(nodeId, { volumes: copies.map((copy) => VolumeCopy.create(copy)) })
    await this.wait(1000)
  }

  /** The copy that the volume's home has. */
  currentCopy(name: string): Partial<VolumeCopy> {
    const { id, copyId, generation } = findVolume(this.store.view(), name)!
    return { name, id: copyId, volumeId: id, generation }
  }

  reportStatuses(nodeId: string, statuses: TaskStatusUpdate[]): Promise<void> {
    return this.#send([NodeReport.create({ nodeId, sessionId: nodeId, statuses })])
  }

  async lose(id: string): Promise<void> {
    this.#reported.delete(id)
    await this.base.lose(id)
    await this.wait(15_000)
  }

  /** Lets time pass, with heartbeats, and begins the backups that are due. */
  async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 2000) {
      await this.#send([...this.#reported.keys()].map((nodeId) => NodeReport.create({ nodeId, sessionId: nodeId })))
      await this.base.clock.advance(Math.min(left, 2000))
      await this.store.update((tx) => {
        reconcileJobs(tx, this.context())
        reconcileVerifications(tx, this.context())
      })
    }
  }

  context(): PlanContext {
    return { nowMs: this.base.clock.now(), newId: () => this.base.id('run'), selfId: 'm1' }
  }

  async createService(name: string, constraints: string[], volume?: Partial<Mount>, replicas = 1): Promise<string> {
    const mounts = volume ? [Mount.create({ type: MountType.VOLUME, target: '/data', ...volume })] : []
    const container = ContainerSpec.create({ image: 'nginx', mounts })
    const id = await this.base.createService(name, {
      replicas,
      task: { container, placement: Placement.create({ constraints }) },
    })
    await this.wait(2000)
    return id
  }

  async label(id: string, labels: Record<string, string>): Promise<void> {
    const { spec, meta } = this.node(id)
    const node = { ...spec!, annotations: { name: '', labels } }
    const control = new NodeControl(this.store, this.base.clock, null as never, [])
    await control.update(UpdateRequest.create({ id, version: meta!.version, spec: AnySpec.create({ node }) }))
  }

  /** `gateway enable`, with `--constraint` if there are any. The nodes answer that they serve. */
  async enableGateway(...constraints: string[]): Promise<void> {
    const revision = (this.store.view().cluster()!.gateway?.revision ?? 0) + 1
    await this.wait(2000)
    for (const id of this.#reported.keys()) await this.report(id, { gateway: GatewayStatus.create({ revision }) })
    const isGiven = constraints.length > 0
    await this.#gateway.enable((spec) => (isGiven ? GatewaySpec.create({ constraints }) : spec), '', '', isGiven)
  }

  gateways(): string[] {
    return selectedNodes(this.store.view()).map(({ id }) => id)
  }

  /** The nodes that were given a run, and with it the volume's password. */
  backupNodes(volume: string): string[] {
    const job = this.store.view().get('backupJob', `volume/${volume}`)
    return [...(job?.runs ?? []), ...(job?.verification?.runs ?? [])].flatMap(({ nodeId }) => nodeId || [])
  }

  problems(kind?: string): Problem[] {
    return MANAGER_FEATURES.flatMap(([, { problems = [] }]) =>
      problems.flatMap((rule) => rule(this.store.view(), this.base.clock.now())),
    ).filter((problem) => kind === undefined || problem.kind === kind)
  }

  #send(reports: NodeReport[]): Promise<void> {
    return this.#tracker.accept('m1', ReportBatch.create({ reports }))
  }
}
