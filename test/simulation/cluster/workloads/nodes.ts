import { NodeAvailability, NodeRole, ObjectKind, RemoveRequest, UpdateOrder } from '#proto'
import { conflict, isKind } from '../../../../src/common/index.js'
import { isLostNode } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { updateNode, victimOf } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'

async function drain(context: StepContext): Promise<void> {
  const { sim, rng, step } = context
  const host = victimOf(context)
  const drainOrder = pick(rng, [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
  await sim.retry(() => updateNode(sim, host, { availability: NodeAvailability.DRAIN, drainOrder }))
  await sim.clock.sleep(step.durationS * 1000)
  await sim.retry(() => updateNode(sim, host, { availability: NodeAvailability.ACTIVE }))
}

/** One change of the members at a time, as an operator would make them. */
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

async function swapRoles({ sim, rng }: StepContext): Promise<void> {
  const [managers, workers] = [NodeRole.MANAGER, NodeRole.WORKER].map((role) =>
    sim.hosts.filter((host) => sim.view().get('node', host.nodeId)?.spec?.desiredRole === role),
  )
  // An operator would rather replace a manager that is unreachable.
  const lost = managers!.find((host) => sim.view().get('node', host.nodeId)?.status?.unresponsive)
  const [manager, worker] = [lost ?? pick(rng, managers!), pick(rng, workers!)]
  if (worker && managers!.length <= 3) {
    await sim.retry(() => updateNode(sim, worker, { desiredRole: NodeRole.MANAGER }))
    await sim.until(`${worker.name} is a manager`, () => worker.raftId !== 0)
  }
  sim.log(`demoting ${manager.name}`)
  await sim.retry(() => updateNode(sim, manager, { desiredRole: NodeRole.WORKER }))
  if (worker) return
  await sim.until(`${manager.name} is a worker`, () => manager.raftId === 0)
  await sim.retry(() => updateNode(sim, manager, { desiredRole: NodeRole.MANAGER }))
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

export const nodes: Workload = {
  features: ['rebalance'],
  explains: (_, { kind }) => kind === 'two_managers',
  actions: [
    { name: 'drain', run: drain },
    { name: 'swap roles', run: (context) => context.sim.state(Members).change(() => swapRoles(context)) },
    { name: 'replace host', run: (context) => context.sim.state(Members).change(() => replaceHost(context)) },
    { name: 'restart daemon', run: (context) => victimOf(context).restartDaemon() },
    {
      name: 'rebalance',
      run: ({ sim }) =>
        sim.call(({ features }) => features.rebalance.start({ services: [], isDryRun: false, maxMoves: 10 })),
    },
    { name: 'cancel rebalance', run: ({ sim }) => sim.call(({ features }) => features.rebalance.cancel()) },
  ],
}
