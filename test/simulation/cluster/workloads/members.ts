// A replicated database: three members with a volume each, of which Shoal has to leave two running.
import {
  MaintenanceAction,
  MoveVolumeRequest,
  NodeAvailability,
  NodeState,
  Placement,
  StartBackupRequest,
  type Task,
  TaskReadiness,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
} from '#proto'
import { equal, isRunning, isWanted } from '../../../../src/manager/objects/index.js'
import type { ReadView, StoreEvent } from '../../../../src/manager/store/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { createService, untilAvailable, updateNode, updateService, withImage } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { release } from './releases.js'

export const MEMBERS = 'members'
const VOLUMES = ['member-1', 'member-2', 'member-3']

/** Deliberately not the manager's own function. */
const serves = (view: ReadView, task: Task): boolean =>
  isRunning(task) &&
  task.replace !== UpdateOrder.STOP_FIRST &&
  task.status!.readiness !== TaskReadiness.READINESS_UNHEALTHY &&
  (view.get('node', task.nodeId)?.status?.state ?? NodeState.NODE_DOWN) !== NodeState.NODE_DOWN

/** Whether the event is a decision to stop or pause the task. */
function interrupts({ kind, object, old }: StoreEvent, task: Task): boolean {
  if (kind === 'task') return object.id === task.id && (!isWanted(object) || object.replace !== null)
  if (kind === 'node')
    return (
      object.id === task.nodeId &&
      !old?.maintenanceRequest &&
      object.maintenanceRequest?.action === MaintenanceAction.MAINTENANCE_REBOOT
    )
  if (kind !== 'backupJob') return false
  const [before, run] = [old?.runs.at(-1), object.runs.at(-1)]
  return (
    !!run?.disruptedTaskIds.includes(task.id) &&
    !(before?.id === run.id && equal(before.disruptedTaskIds, run.disruptedTaskIds))
  )
}

/** Compares each commit with the state before it, since one commit may hold a decision and a later failure. */
function watchMinimum(sim: Simulation, fail: (message: string) => void): void {
  let before: Task[] = []
  sim.onCommit(({ events }) => {
    const [view, service] = [sim.view(), sim.service(MEMBERS)]
    if (!service) return
    const now = view.tasksOfService(service.id).filter((task) => serves(view, task))
    const stillWorks = (task: Task): boolean =>
      serves(view, { ...task, status: view.get('task', task.id)?.status ?? null })
    const stopped = before.filter((task) => stillWorks(task) && events.some((event) => interrupts(event, task)))
    const left = new Set(
      [...before, ...now].filter((task) => !stopped.some(({ id }) => id === task.id)).map((task) => task.slot),
    )
    if (stopped.length > 0 && left.size < 2)
      fail(`member ${stopped[0]!.slot} was interrupted, which leaves ${left.size}`)
    before = now
  })
}

const update =
  (isGood: boolean) =>
  ({ sim, rng }: StepContext) => {
    const image = release(sim, rng, isGood)
    return updateService(sim, MEMBERS, (spec) => withImage(spec, image))
  }

export const members: Workload = {
  features: ['availability'],
  async setUp(sim) {
    const config = UpdateConfig.create({
      parallelism: pick(sim.rng, [0, 1, 2]),
      failureAction: UpdateFailureAction.FAILURE_ROLLBACK,
    })
    await createService(sim, MEMBERS, {
      replicas: 3,
      labels: { 'shoal.min-available': 'majority', 'shoal.health': 'readiness' },
      volumes: ['member-{{.Task.Slot}}'],
      volumeLabels: { 'shoal.home': 'one' },
      task: { placement: Placement.create({ maxReplicas: 1 }) },
      spec: { update: config },
    })
    await untilAvailable(sim, MEMBERS)
  },
  actions: [
    { name: 'update members', run: update(true) },
    { name: 'bad update of members', run: update(false) },
    {
      name: 'drain member',
      async run({ sim, rng, step }) {
        const host = pick(rng, sim.containers(MEMBERS))?.host
        if (!host) return
        try {
          await updateNode(sim, host, { availability: NodeAvailability.DRAIN })
          await sim.clock.sleep(step.durationS * 1000)
        } finally {
          await sim.retry(() => updateNode(sim, host, { availability: NodeAvailability.ACTIVE }))
        }
      },
    },
    {
      name: 'move member',
      run: ({ sim, rng }) =>
        sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: pick(rng, VOLUMES) }))),
    },
    {
      name: 'back up members',
      run: ({ sim }) =>
        sim.call(({ features }) => features.backups.startBackup(StartBackupRequest.create({ volumes: VOLUMES }))),
    },
    {
      name: 'unready member',
      isFault: true,
      async run({ sim, rng, step }) {
        const container = pick(rng, sim.containers(MEMBERS))
        container?.setReady(false)
        await sim.clock.sleep(step.durationS * 1000)
        container?.setReady(true)
      },
    },
  ],
  checks: [{ name: 'min-available', start: watchMinimum }],
  explains: (sim, { kind, subject }) => kind === 'backup_failed' && VOLUMES.includes(subject.name) && sim.hadFault(),
}
