import { NodeAvailability, NodeRole, type NodeSpec, ObjectKind, RemoveRequest, UpdateOrder } from '#proto'
import { conflict, isKind } from '../../../../src/common/index.js'
import { isLostNode } from '../../../../src/manager/objects/index.js'
import type { Commit } from '../../../../src/manager/store/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { NODE_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { NodeDriver } from '../../../integration/operations/shared/driver.js'
import { updateNode } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { hostsOf, sharedActions } from '../driver.js'
import type { Simulation } from '../simulation.js'

const ROLES = { manager: NodeRole.MANAGER, worker: NodeRole.WORKER }
const ORDERS = { 'start-first': UpdateOrder.START_FIRST, 'stop-first': UpdateOrder.STOP_FIRST }

/** Drains and rebalances are not waited for. The check of convergence has their results. */
function nodeDriver(context: StepContext): NodeDriver {
  const { sim } = context
  const host = hostsOf(sim)
  const names = (): string[] => sim.hosts.map(({ name }) => name)
  const node = (name: string) => sim.view().get('node', host(name).nodeId)
  const update = (name: string, fields: Partial<NodeSpec>): Promise<null> =>
    sim.retry(() => updateNode(sim, host(name), fields)).then(() => null)
  return {
    drain: (name, order) => update(name, { availability: NodeAvailability.DRAIN, drainOrder: ORDERS[order] }),
    activate: (name) => update(name, { availability: NodeAvailability.ACTIVE }),
    async setRole(name, role) {
      // A demotion is refused until the leader has heard from a manager that was just promoted, which may take longer.
      if (role === 'worker') await sim.clock.sleep(1000)
      return update(name, { desiredRole: ROLES[role] })
    },
    withRole: (role) => names().filter((name) => node(name)?.spec?.desiredRole === ROLES[role]),
    isManager: async (name) => host(name).raftId !== 0,
    unreachable: async () => names().filter((name) => node(name)?.status?.unresponsive),
    changeMembers: (work) => sim.state(Members).change(work),
    replaceHost: () => replaceHost(context),
    restartDaemon: (name) => host(name).restartDaemon(),
    rebalance: () =>
      sim
        .call(({ features }) => features.rebalance.start({ services: [], isDryRun: false, maxMoves: 10 }))
        .then(() => null),
  }
}

class Members {
  #isChanging = false

  async change(work: () => Promise<void>): Promise<void> {
    if (this.#isChanging) throw conflict('busy', 'the members are being changed')
    this.#isChanging = true
    await work().finally(() => {
      this.#isChanging = false
    })
  }
}

/** A worker without volumes is switched off for good, and a new one joins. */
async function replaceHost({ sim, rng }: StepContext): Promise<void> {
  const isFree = ({ nodeId, raftId, disk }: (typeof sim.hosts)[number]): boolean =>
    raftId === 0 &&
    disk.active.size === 0 &&
    sim.view().get('node', nodeId)?.spec?.desiredRole === NodeRole.WORKER &&
    !sim
      .view()
      .list('volume')
      .some((volume) => [volume.home, volume.move?.target, volume.standby?.nodeId].includes(nodeId))
  const host = pick(rng, sim.hosts.filter(isFree))
  if (!host) throw conflict('busy', 'all workers have volumes')
  const fault = { name: 'power-off', beganMs: sim.clock.now(), endedMs: Infinity }
  sim.observations.faults.push(fault)
  sim.log(`replacing ${host.name}`)
  sim.hosts.splice(sim.hosts.indexOf(host), 1)
  void host.powerOff(2 ** 30)
  await sim.join(`new${sim.next('new host')}`)
  await sim.until(`${host.name} is down`, () => isLostNode(sim.view().get('node', host.nodeId)))
  const request = RemoveRequest.create({ kind: ObjectKind.KIND_NODE, id: host.nodeId, force: true })
  await sim
    .retry(() => sim.call(({ control }) => control.remove(request)))
    .catch((e: unknown) => {
      if (!isKind(e, 'notFound')) throw e
    })
  fault.endedMs = sim.clock.now()
}

/** `shoal node update --manager`, which the manual asks for on nodes that were away while all their managers were replaced. */
function tellAbsentNodes(sim: Simulation, { events }: Commit): void {
  if (!events.some((e) => e.kind === 'node' && e.old?.role === NodeRole.MANAGER && e.object.role === NodeRole.WORKER))
    return
  const addresses = sim.raft.members.map(({ address }) => address)
  for (const host of sim.hosts) {
    const node = sim.view().get('node', host.nodeId)
    const isAbsent = node === null || isLostNode(node) || node.status?.unresponsive
    if (isAbsent && !host.managers.some((address) => addresses.includes(address))) void host.updateManagers()
  }
}

export const nodes: Workload = {
  features: ['rebalance'],
  setUp: async (sim) => void sim.onCommit((commit) => tellAbsentNodes(sim, commit)),
  explains: (_, { kind }) => kind === 'two_managers',
  actions: [
    ...sharedActions(NODE_ACTIONS, (context) => ({ nodes: nodeDriver(context) })),
    { name: 'cancel rebalance', run: ({ sim }) => sim.call(({ features }) => features.rebalance.cancel()) },
  ],
}
