import test from 'ava'
import {
  MaintenanceKind,
  NodeAvailability,
  OperationState,
  StartMaintenanceRequest,
  StepPhase,
  UpdateOrder,
  VolumeRequest,
} from '#proto'
import {
  createService,
  removeService,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateNode,
  updateService,
} from './commands.js'
import type { Host } from './model/host.js'
import { Snapshots } from './model/snapshots.js'
import { appendWrite, writesIn } from './model/writes.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { alerts } from './workloads/alerts.js'
import {
  failOver,
  lossBound,
  ORDERS,
  orders,
  setStandbyInterval,
  standby,
  untilStandbyReady,
} from './workloads/standby.js'

const GIB = 1024 ** 3
/** The manager runs no tasks. */
const onWorkers = (script: (sim: Simulation) => Promise<void>, workers = ['w1', 'w2']) => {
  const prepare = async (sim: Simulation) =>
    void (await updateNode(sim, sim.host('m1')!, { availability: NodeAvailability.DRAIN }))
  return simulate(
    {
      hosts: ['m1', ...workers],
      workloads: [
        { ...alerts, checks: [] },
        { ...standby, prepare, checks: [lossBound] },
      ],
    },
    script,
  )
}
const pair = (sim: Simulation): [Host, Host] => [sim.host(orders(sim).home)!, sim.host(orders(sim).standby!.nodeId)!]
const data = (sim: Simulation) => sim.containers(ORDERS)[0]!.mounts.get(ORDERS)!
const contents = (sim: Simulation): number[] => writesIn(data(sim))
const snapshotsOn = ({ sim, disk }: Host): number =>
  sim.files.get('fs/snapshots/standby', true, disk.active.get(ORDERS)!.directory).entries!.size
const inactive = ({ disk }: Host): string => [...disk.inactive.values()].map((copy) => copy.state).join()
const runsOn = (sim: Simulation, host: Host) =>
  sim.until(`it runs on ${host.name}`, () => sim.containers(ORDERS)[0]?.host === host, 120_000)
async function causeOf(sim: Simulation, kind: string): Promise<string> {
  const find = () => sim.problems().find((problem) => problem.kind === kind)
  await sim.until(kind, find, 180_000)
  return find()!.cause
}

test.serial('moves, drains and reboots exchange the roles, with the last write and without a full copy', (t) =>
  onWorkers(async (sim) => {
    const drain = (drainOrder: UpdateOrder) => async (host: Host) => {
      const [impact] = await sim.call(({ features }, signal) => features.forecast.drain(host.name, signal))
      t.regex(`${impact?.Outcome}: ${impact?.Message}`, RegExp(`^restarts: .* standby on ${pair(sim)[1].name} `))
      await updateNode(sim, host, { availability: NodeAvailability.DRAIN, drainOrder })
    }
    const reboot = async ({ name }: Host) => {
      const request = StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_REBOOT, nodes: [name] })
      await sim.call(({ features }) => features.maintenance.start(request))
      const operation = () => sim.view().cluster()!.maintenance!.operation!
      await sim.until('it has ended', () => operation().state !== OperationState.OPERATION_RUNNING)
      t.like(operation().steps, [{ phase: StepPhase.STEP_DONE }])
    }
    const move = () => runStep(sim, { name: 'move to standby' })
    t.true(pair(sim)[1].images.has('orders:1'))
    for (const [i, leave] of [move, drain(UpdateOrder.STOP_FIRST), drain(UpdateOrder.START_FIRST), reboot].entries()) {
      const [[home, second], directory] = [pair(sim), data(sim)]
      sim.containers(ORDERS)[0]!.exited.on(() => appendWrite(directory, i))
      await leave(home)
      await runsOn(sim, second)
      await sim.retry(() => updateNode(sim, home, { availability: NodeAvailability.ACTIVE, drainOrder: null }))
      await sim.clock.sleep(15_000)
      t.deepEqual([inactive(home), inactive(second)], ['standby', ''])
    }
    t.deepEqual([contents(sim), sim.state(Snapshots).fullCopies], [[0, 1, 2, 3], 1])
    t.deepEqual(sim.receiver.notifications, [])
  }),
)

test.serial('a failover is alerted with its bound, and the old home keeps its data and becomes the standby', (t) =>
  onWorkers(async (sim) => {
    const [home, second] = pair(sim)
    await t.throwsAsync(failOver(sim), { code: 'volumeAvailable' })
    appendWrite(data(sim), 1)
    await sim.clock.sleep(12_000)
    appendWrite(data(sim), 2)
    const off = home.powerOff(180_000)
    await causeOf(sim, 'volume_unavailable')
    // The last copy that is left outlasts its label.
    await setStandbyInterval(sim, 'none')
    await sim.clock.sleep(2000)
    await failOver(sim)
    await setStandbyInterval(sim, '10s')
    await runsOn(sim, second)
    t.deepEqual(contents(sim), [1])
    t.regex(await causeOf(sim, 'standby_missing'), /m1 takes no tasks/)
    await off
    await untilStandbyReady(sim)
    t.is(inactive(home), 'retired,standby')
    t.deepEqual(writesIn([...home.disk.inactive.values()][0]!.record.data), [1, 2])
    t.regex(
      sim.receiver.notifications.find((n) => n.kind === 'volume_failed_over')!.cause,
      /up to \d+s of writes were lost/,
    )
  }),
)

test.serial('a lost standby is replaced after 30 minutes, and labels and removals clean up', (t) =>
  onWorkers(
    async (sim) => {
      const [[home, lost], [container]] = [pair(sim), sim.containers(ORDERS)]
      const off = lost.powerOff(32 * 60_000)
      t.regex(await causeOf(sim, 'standby_behind'), /which is down/)
      await sim.clock.sleep(29 * 60_000)
      t.is(pair(sim)[1].name, lost.name)
      await off
      const [, third] = pair(sim)
      t.is(inactive(third), 'standby')
      await setStandbyInterval(sim, 'none')
      await sim.clock.sleep(20_000)
      t.deepEqual([inactive(lost), inactive(third), container!.isRunning], ['retired', 'retired', true])
      t.is(snapshotsOn(home), 0)
      await setStandbyInterval(sim, '10s')
      await untilStandbyReady(sim)
      await removeService(sim, ORDERS)
      await sim.call(({ features }) => features.volumes.remove(VolumeRequest.create({ name: ORDERS })))
      await sim.clock.sleep(5000)
      t.deepEqual([inactive(lost), inactive(third)], ['retired', 'retired'])
    },
    ['w1', 'w2', 'w3'],
  ),
)

test.serial('at 90 % the home drops its snapshot, also without the standby, and later sends everything', (t) =>
  onWorkers(async (sim) => {
    const [[home, second], state] = [pair(sim), sim.state(Snapshots)]
    void second.killDaemon(30_000)
    for (const percent of [89, 90]) {
      state.usage.set(ORDERS, percent)
      await sim.clock.sleep(12_000)
      t.is(snapshotsOn(home) > 0, percent === 89)
    }
    state.usage.set(ORDERS, 86)
    await sim.clock.sleep(60_000)
    t.regex(await causeOf(sim, 'standby_behind'), /more than 1m0s behind: the volume is too full/)
    t.is(inactive(second), 'standby')
    state.usage.clear()
    await untilStandbyReady(sim)
    t.is(state.fullCopies, 2)
  }),
)

test.serial('a deploy is refused with the cause, and only nodes with space get copies', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const [m1] = sim.hosts as [Host, Host, Host]
    const create = (labels: Record<string, string>, options: ServiceOptions = {}) =>
      createService(sim, ORDERS, {
        volumes: [ORDERS],
        volumeLabels: { 'shoal.size': '2G', 'shoal.standby': '10s', ...labels },
        ...options,
      })
    await t.throwsAsync(create({ 'shoal.standby': '10' }), {
      message: /shoal.standby=10 of volume orders: give a duration such as 10s/,
    })
    await t.throwsAsync(create({ 'shoal.size': 'none' }), { message: /add a size/ })
    await t.throwsAsync(create({ 'shoal.standby': 'None', 'shoal.failover.max-loss': '2m' }), {
      message: /add a standby/,
    })
    await t.throwsAsync(create({ 'shoal.standby': '5m', 'shoal.failover.max-loss': '2m' }), {
      message: /at least 5m30s/,
    })
    await t.throwsAsync(create({}, { volumes: [ORDERS, 'wal'] }), { message: /also mounts volume wal/ })
    for (const [i, host] of sim.hosts.entries()) {
      host.disk.setFreeBytes((1 + 2 * i) * GIB)
      host.describe({})
    }
    await sim.clock.sleep(2000)
    await t.throwsAsync(create({ 'shoal.size': '6G' }), { code: 'noSpace' })
    await t.throwsAsync(create({ 'shoal.size': '4G' }), { message: /needs two nodes .* 4.25GiB of free space/ })
    await create({})
    await untilAvailable(sim, ORDERS)
    await untilStandbyReady(sim)
    t.false(pair(sim).includes(m1))
  }),
)

test.serial('a standby is only on a node that the affinity labels of its tasks allow', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    await createService(sim, 'reports')
    await untilAvailable(sim, 'reports')
    const volume = { volumes: [ORDERS], volumeLabels: { 'shoal.size': '1G', 'shoal.standby': '10s' } }
    await createService(sim, ORDERS, { ...volume, labels: { 'shoal.placement.avoid': 'reports' } })
    await untilAvailable(sim, ORDERS)
    // It follows the volume too, so its rule holds on any node.
    await createService(sim, 'exporter', { ...volume, labels: { 'shoal.placement.with': ORDERS } })
    t.regex(await causeOf(sim, 'standby_missing'), /orders cannot run there \(avoid reports: 1 task of reports\)/)
    await removeService(sim, 'reports')
    await untilStandbyReady(sim)
  }),
)

const setVolumeLabels = (sim: Simulation, volumeLabels: Record<string, string>) =>
  updateService(sim, ORDERS, (spec) => ({
    ...spec,
    task: serviceSpec(ORDERS, { image: 'orders:1', volumes: [ORDERS], volumeLabels }).task,
  }))

test.serial('an update warns if it leaves out a label of the standby, and not if it sets it to none', (t) =>
  onWorkers(async (sim) => {
    const warnings = async (labels: Record<string, string>) =>
      (await setVolumeLabels(sim, { 'shoal.size': '1G', ...labels })).warnings.filter((w) => w.includes('loses')).join()
    t.is(await warnings({ 'shoal.standby': 'none' }), '')
    t.is(await warnings({ 'shoal.standby': '10s', 'shoal.failover.max-loss': '2m' }), '')
    t.regex(await warnings({ 'shoal.standby': '10s' }), /loses its automatic failover: .* shoal.failover.max-loss=2m/)
    t.regex(await warnings({}), /loses its standby: .* shoal.standby=10s/)
  }),
)

test.serial('after a failover, a volume stays until its former home has retired the outdated copy', (t) =>
  onWorkers(async (sim) => {
    const [home, second] = pair(sim)
    const remove = () => sim.call(({ features }) => features.volumes.remove(VolumeRequest.create({ name: ORDERS })))
    const off = home.powerOff(120_000)
    await causeOf(sim, 'volume_unavailable')
    await failOver(sim)
    await runsOn(sim, second)
    await setVolumeLabels(sim, { 'shoal.home': 'none' })
    await sim.clock.sleep(10_000)
    await removeService(sim, ORDERS)
    await t.throwsAsync(remove(), { message: new RegExp(`its former home ${home.name} has an outdated copy`) })
    await off
    await sim.until('the copy is retired', () => inactive(home) === 'retired', 60_000)
    await sim.until('the volume has no home', () => !orders(sim), 60_000)
  }),
)

test.serial('a failover is alerted also if the next one comes before its alert is due', (t) =>
  onWorkers(async (sim) => {
    for (let i = 0; i < 2; i++) {
      const [home] = pair(sim)
      const off = home.powerOff(20_000)
      await causeOf(sim, 'volume_unavailable')
      await failOver(sim)
      await off
      await untilStandbyReady(sim)
    }
    await sim.clock.sleep(90_000)
    const alerts = sim.receiver.notifications.filter(({ kind }) => kind === 'volume_failed_over')
    t.deepEqual(
      alerts.map(({ status }) => status),
      ['firing', 'firing'],
    )
  }),
)

test.serial('a former home does not resume the start of a task on its outdated copy', (t) =>
  onWorkers(async (sim) => {
    const [home, second] = pair(sim)
    sim.images.set('orders:1', { startMs: 10_000 })
    sim.containers(ORDERS)[0]!.end(1)
    await sim.until('the next task starts', () => sim.containers(ORDERS).length > 0)
    const started: string[] = []
    sim.containerStarted.on(({ host }) => started.push(host.name))
    const faults = [home.powerOff(60_000), home.isolate(90_000)]
    await causeOf(sim, 'volume_unavailable')
    await failOver(sim)
    await Promise.all(faults)
    await untilStandbyReady(sim)
    t.deepEqual(started, [second.name])
  }),
)
