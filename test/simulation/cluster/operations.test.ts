import test from 'ava'
import {
  MaintenanceKind,
  MovePhase,
  MoveVolumeRequest,
  NodeAvailability,
  Placement,
  StartMaintenanceRequest,
  StartRestoreRequest,
  StepPhase,
  VolumeRequest,
} from '#proto'
import { alertOf } from '../../../src/manager/alerts/state.js'
import { listOperations } from '../../../src/manager/derived-state/index.js'
import type { Operation } from '../../../src/manager/objects/index.js'
import { unavailability } from '../../../src/manager/volume-model/availability.js'
import { listVolumes } from '../../../src/manager/volume-model/listing.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { requireNoHomesOn } from '../../../src/manager/volumes/commands.js'
import { volumeProblems } from '../../../src/manager/volumes/problems.js'
import { untilAvailable, updateNode, updateService } from './commands.js'
import type { Host } from './model/host.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { backups } from './workloads/backups.js'
import { operations } from './workloads/operations.js'

const volumeOf = (sim: Simulation) => sim.view().byName('volume', 'files')!
const stepOf = (sim: Simulation) => sim.view().cluster()!.maintenance!.operation!.steps[0]!

/** The script gets the hosts without volumes, the workers first. */
const withBackups = (script: (sim: Simulation, free: Host[]) => Promise<void>): Promise<void> =>
  simulate({ workloads: [backups, { actions: [], checks: operations.checks! }] }, async (sim) => {
    await sim.until('the backups have ended', () =>
      sim
        .view()
        .list('backupJob')
        .every((job) => job.runs.every((run) => run.ended)),
    )
    await script(sim, sim.hosts.filter((host) => host.disk.active.size === 0).reverse())
    await untilAvailable(sim, 'shop_files')
  })

async function restore(sim: Simulation, host?: Host): Promise<string> {
  const request = StartRestoreRequest.create({ volume: 'files', node: host?.name ?? '' })
  return (await sim.call(({ features }) => features.backups.startRestore(request))).runs[0]!.run!.id
}

async function move(sim: Simulation, { nodeId }: Host, force = false): Promise<string> {
  return (
    await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: 'files', nodeId, force })))
  ).id
}

async function reboot(sim: Simulation, { name }: Host): Promise<string> {
  const request = StartMaintenanceRequest.create({
    kind: MaintenanceKind.KIND_REBOOT,
    nodes: [name],
    allowDowntime: true,
  })
  return (await sim.call(({ features }) => features.maintenance.start(request))).id
}

/** How each of the operations ends: "completed", or its error. */
async function results(sim: Simulation, ...ids: string[]): Promise<string[]> {
  const ended = new Map<string, Operation>()
  const observe = (): void => {
    const all = listOperations(sim.view())
    for (const id of ids) {
      const operation = all.find((o) => o.id === id)
      if (operation && operation.state !== 'running') ended.set(id, operation)
    }
  }
  observe()
  await sim.until('the operations have ended', () => ended.size === ids.length, 600_000).finally(sim.onCommit(observe))
  return ids.map((id) => ended.get(id)!).map(({ state, message }) => (state === 'completed' ? state : message))
}

async function waitingFor(sim: Simulation, id: string): Promise<string> {
  return (await sim.call(({ features }) => features.operations.get(id))).waitingFor
}

async function dryRunWaitsFor(sim: Simulation, { nodeId }: Host): Promise<string> {
  const request = MoveVolumeRequest.create({ name: 'files', nodeId, dryRun: true })
  return (await sim.call(({ features }) => features.volumes.move(request))).waitingFor
}

/** Returns when the upgrade waits for the operator, with the function that upgrades the host. */
async function upgradeByHand(sim: Simulation, host: Host): Promise<() => Promise<void>> {
  const { maintenance } = sim.view().get('node', host.nodeId)!.description!
  host.describe({ maintenance: { ...maintenance!, upgradeUnsupported: 'Shoal was not installed by apt' } })
  await sim.clock.sleep(5000)
  const request = StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_UPGRADE, version: '0.3.1' })
  await sim.call(({ features }) => features.maintenance.start(request))
  await sim.until('the upgrade waits for the operator', () =>
    sim
      .view()
      .cluster()!
      .maintenance!.operation!.steps.some(({ phase }) => phase === StepPhase.STEP_MANUAL),
  )
  return () => Object.assign(host, { version: '0.3.1', description: {} }).restartDaemon()
}

const LACKS = ', which discards all writes since 20\\S+Z'
const BOTH = ['completed', 'completed']

test.serial('a move waits for a restore, and the next leader carries out both', (t) =>
  withBackups(async (sim, [a, b, c]) => {
    t.is(await dryRunWaitsFor(sim, b!), '')
    const ids = [await restore(sim, a)]
    t.is(await dryRunWaitsFor(sim, b!), 'volume files is being restored')
    ids.push(await move(sim, b!))
    t.deepEqual(
      [await waitingFor(sim, ids[0]!), await waitingFor(sim, ids[1]!)],
      ['', 'volume files is being restored'],
    )
    t.is(
      listVolumes(sim.view()).find((v) => v.name === 'files')!.moveBlocked,
      'the move waits: volume files is being restored',
    )
    t.is(await move(sim, b!), ids[1]!)
    await t.throwsAsync(move(sim, c!), { message: /another move of volume files is queued/ })
    void sim.leader()!.killDaemon(3000)
    t.deepEqual(await results(sim, ...ids), BOTH)
    t.like(volumeOf(sim), { home: b!.nodeId, generation: 3, queuedMove: null })
  }),
)

test.serial('a move is queued while the data is replaced, and has nothing to do if that was on its target', (t) =>
  withBackups(async (sim, [a]) => {
    const id = await restore(sim, a)
    await new Promise<void>((resolve) => sim.onCommit(() => volumeOf(sim).move && resolve()))
    t.deepEqual(await results(sim, id, await move(sim, a!)), BOTH)
    t.like(volumeOf(sim), { home: a!.nodeId, generation: 2 })
  }),
)

test.serial('a queued move and its restore are cancelled separately, and the move is checked again', (t) =>
  withBackups(async (sim, [a, b]) => {
    let ids = [await restore(sim), await move(sim, a!)]
    await sim.call(({ features }) => features.volumes.cancelMove(VolumeRequest.create({ name: 'files' })))
    t.deepEqual(await results(sim, ...ids), ['completed', 'cancelled'])

    ids = [await restore(sim), await move(sim, a!)]
    await sim.call(({ features }) => features.operations.cancel(ids[0]!))
    t.deepEqual(await results(sim, ...ids), ['cancelled', 'completed'])

    ids = [await restore(sim), await move(sim, b!)]
    await updateNode(sim, b!, { availability: NodeAvailability.PAUSE })
    t.regex((await results(sim, ...ids)).join(), /^completed,cannot move volume files to \w+: \w+ takes no tasks/)
  }),
)

test.serial('a restore waits for a node that is drained for its reboot, also under the next leader', (t) =>
  withBackups(async (sim, free) => {
    const host = free.find((h) => h.running().length > 0 && h !== sim.leader())!
    sim.images.set('web:1', { startMs: 30_000 })
    const ids = [await reboot(sim, host), await restore(sim, host)]
    t.is(stepOf(sim).phase, StepPhase.STEP_DRAINING)
    await sim.leader()!.killDaemon(3000)
    t.deepEqual(await results(sim, ...ids), BOTH)
    t.deepEqual([volumeOf(sim).home, host.boots], [host.nodeId, 1])
  }),
)

for (const isReturning of [true, false])
  test.serial(
    `a restore waits for a home that reboots, and ${isReturning ? 'stays there' : 'fails if that does not return'}`,
    (t) =>
      withBackups(async (sim) => {
        const home = sim.host(volumeOf(sim).home)!
        const rebootId = await reboot(sim, home)
        await sim.until('the host is off', () => home.boots > 0)
        const off = home.powerOff(isReturning ? 90_000 : 20 * 60_000)
        await sim.clock.sleep(30_000)
        const id = await restore(sim)
        await sim.clock.sleep(1000)
        const { jobs } = await sim.call(({ features }) => features.backups.status())
        t.is(
          jobs.flatMap((job) => job.runs).find((run) => run.id === id)!.progress?.step,
          `Waiting: node ${home.name} is being rebooted`,
        )
        t.is(await waitingFor(sim, id), `node ${home.name} is being rebooted`)
        await off
        t.regex(
          (await results(sim, rebootId, id)).join(),
          isReturning ? /^completed,completed$/ : /has not returned.*,the node has not answered/,
        )
        t.like(volumeOf(sim), { home: home.nodeId, generation: isReturning ? 2 : 1 })
      }),
  )

test.serial('a move fails if its target becomes unsuitable, unless it is forced', (t) =>
  withBackups(async (sim, [a, b, c]) => {
    const { home } = volumeOf(sim)
    const drain = (host: Host) => updateNode(sim, host, { availability: NodeAvailability.DRAIN })
    const [container] = sim.containers('shop_files')
    let id = await move(sim, a!)
    await drain(a!)
    t.regex((await results(sim, id))[0]!, /no longer suitable: \w+ takes no tasks/)
    t.is(sim.containers('shop_files')[0]!.task.id, container!.task.id)

    id = await move(sim, b!)
    await new Promise<void>((resolve) =>
      sim.onCommit(() => volumeOf(sim).move?.phase === MovePhase.MOVE_SWITCHING && resolve()),
    )
    await drain(b!)
    t.regex((await results(sim, id))[0]!, /takes no tasks/)
    await untilAvailable(sim, 'shop_files')

    id = await move(sim, c!)
    const placement = Placement.create({ constraints: [`node.id!=${c!.nodeId}`] })
    await updateService(sim, 'shop_files', (spec) => ({ ...spec, task: { ...spec.task!, placement } }))
    t.regex((await results(sim, id))[0]!, /service shop_files cannot run there/)
    t.is(volumeOf(sim).home, home)

    t.deepEqual(await results(sim, await move(sim, a!, true)), ['completed'])
    await updateNode(sim, a!, { availability: NodeAvailability.ACTIVE })
  }),
)

test.serial('a move waits until a node has been upgraded by hand', (t) =>
  withBackups(async (sim, [a]) => {
    const upgrade = await upgradeByHand(sim, a!)
    const { home } = volumeOf(sim)
    const reason = `node ${a!.name} has to be upgraded by hand: install 0.3.1 on it`
    t.is(await dryRunWaitsFor(sim, a!), reason)
    t.is(volumeOf(sim).move, null)
    const id = await move(sim, a!)
    await sim.clock.sleep(60_000)
    t.is(volumeOf(sim).home, home)
    t.is(listVolumes(sim.view()).find((v) => v.name === 'files')!.moveBlocked, `the move waits: ${reason}`)
    t.deepEqual([await waitingFor(sim, id), await dryRunWaitsFor(sim, a!)], [reason, reason])
    await upgrade()
    t.deepEqual(await results(sim, id), ['completed'])
    t.is(await waitingFor(sim, id), '')
  }),
)

test.serial('a restore waits until its node has been upgraded by hand', (t) =>
  withBackups(async (sim, [a, b]) => {
    const upgrade = await upgradeByHand(sim, a!)
    const { home } = volumeOf(sim)
    const id = await restore(sim, a)
    await sim.clock.sleep(60_000)
    t.like(volumeOf(sim), { home, generation: 1 })
    const reason = `node ${a!.name} has to be upgraded by hand: install 0.3.1 on it`
    t.is(await waitingFor(sim, id), reason)
    const { jobs } = await sim.call(({ features }) => features.backups.status())
    t.is(jobs.flatMap((job) => job.runs).find((run) => run.id === id)!.waitingFor, reason)
    const moveId = await move(sim, b!)
    t.is(
      listVolumes(sim.view()).find((v) => v.name === 'files')!.status,
      `the restore waits: ${reason}; a move to ${b!.name} is queued`,
    )
    await upgrade()
    t.deepEqual(await results(sim, id, moveId), BOTH)
    t.like(volumeOf(sim), { home: b!.nodeId, generation: 3 })
  }),
)

test.serial('if the target of a move is lost, the remedy names the latest retired copy', (t) =>
  withBackups(async (sim, [a, b]) => {
    for (const host of [b!, a!]) {
      t.deepEqual(await results(sim, await move(sim, host)), ['completed'])
      await untilAvailable(sim, 'shop_files')
    }
    const off = a!.powerOff(120_000)
    await sim.clock.sleep(60_000)
    const { remedy } = unavailability(new VolumeIndex(sim.view()), volumeOf(sim))!
    t.regex(
      remedy,
      new RegExp(
        `restore a backup with .*${LACKS}.*go back to a retired copy with \`shoal volume adopt --retired files ${b!.name}\`${LACKS}; or start empty`,
      ),
    )
    const problem = volumeProblems(sim.view(), 0).find(({ subject }) => subject.name === 'files')!
    const alert = alertOf({ ...problem, key: '', sinceMs: 0, observedMs: 0, severity: 'critical', incidentKey: '' })
    t.is(alert.remedy, remedy)
    t.throws(() => requireNoHomesOn(sim.view(), sim.view().get('node', a!.nodeId)!), {
      message: new RegExp(`\`shoal volume adopt --retired files ${b!.name}\``),
    })
    await off
  }),
)

test.serial('the remedy does not date a copy by the return of its host', (t) =>
  withBackups(async (sim, [a]) => {
    const former = sim.host(volumeOf(sim).home)!
    const failedMs = sim.clock.now()
    const formerOff = former.powerOff(120_000)
    await sim.clock.sleep(60_000)
    const request = StartRestoreRequest.create({ volume: 'files', node: a!.name, force: true })
    const { runs } = await sim.call(({ features }) => features.backups.startRestore(request))
    t.deepEqual(await results(sim, runs[0]!.run!.id), ['completed'])
    await formerOff
    await sim.clock.sleep(20_000)
    const off = a!.powerOff(120_000)
    await sim.clock.sleep(60_000)
    const { remedy } = unavailability(new VolumeIndex(sim.view()), volumeOf(sim))!
    const [, time] =
      new RegExp(`adopt --retired files ${former.name}\`, .*? its home failed at about ([^;]+)`).exec(remedy) ?? []
    t.true(Math.abs(Date.parse(time!) - failedMs) < 30_000, remedy)
    await off
  }),
)
