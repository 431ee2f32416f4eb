// An application whose volumes join and leave two groups: "safe" fails over automatically, and "plain" has no size.

import { CopyState, MoveVolumeRequest, NodeAvailability, Placement, type Volume, VolumeRequest } from '#proto'
import { conflict, intBetween, ShoalError } from '../../../../src/common/index.js'
import { labelledGroup } from '../../../../src/common/rules/volume-group.js'
import { isLostNode } from '../../../../src/manager/objects/index.js'
import { groupChange } from '../../../../src/manager/volume-model/groups.js'
import { findVolume, memberNames, volumeName, volumeObject } from '../../../../src/manager/volume-model/lookup.js'
import { VolumeIndex } from '../../../../src/manager/volume-model/volume-index.js'
import { pick } from '../../../integration/operations/generator.js'
import { createService, expectEffect, serviceSpec, untilAvailable, updateNode, updateService } from '../commands.js'
import type { Action, StepContext, Workload } from '../contract.js'
import { dataOf } from '../model/disk.js'
import type { Host } from '../model/host.js'
import { writesIn } from '../model/writes.js'
import type { Simulation } from '../simulation.js'
import { FAILOVER_LABELS } from './failover.js'
import { discardWrites, GROUP_CHECKS, PREFIX } from './group-checks.js'

const LABELS = {
  safe: { ...FAILOVER_LABELS, 'shoal.group': 'safe' },
  plain: { 'shoal.group': 'plain' },
  none: { 'shoal.group': 'none' },
}
type Group = keyof typeof LABELS

/** Its volumes stay in "safe". */
const APP = `${PREFIX}app`
const SERVICES_MAX = 8
/** Long enough for a failover, or for the operator to adopt other copies, in ms. */
const OUTAGE_MS = 100_000

class Application {
  /** The volumes, by service. */
  readonly services = new Map<string, readonly string[]>()
  /** An operator who is recovering the data gives no other commands for it. */
  isAdopting = false
}

function create(sim: Simulation, name: string, group: Group, volumes: readonly string[] = [name]): Promise<unknown> {
  const names = volumes.map((volume) => PREFIX + volume)
  sim.state(Application).services.set(PREFIX + name, names)
  // A copy on the only manager is not armed.
  const placement = Placement.create({ constraints: sim.host('m2') ? [] : ['node.hostname!=m1'] })
  return createService(sim, PREFIX + name, { volumes: names, volumeLabels: LABELS[group], task: { placement } })
}

const volumesOf = (sim: Simulation, service: string): readonly string[] => sim.state(Application).services.get(service)!
const anyVolume = ({ sim, rng }: StepContext): string => pick(rng, [...sim.state(Application).services.values()].flat())
const nameOf = (group: Group): string => labelledGroup(LABELS[group], PREFIX.slice(0, -1))!
const isWaiting = (sim: Simulation, name: string): boolean => groupChange(new VolumeIndex(sim.view()), name) !== null

/** The services other than the application whose volumes are in one of these groups. */
const servicesIn = (sim: Simulation, ...groups: Group[]): string[] =>
  [...sim.state(Application).services].flatMap(([service, [volume]]) =>
    service !== APP && groups.map(nameOf).includes(volumeObject(sim.view(), volume!)?.group ?? '-') ? [service] : [],
  )

/** A host that the services may run on, and that is up if any is. */
function anyTarget({ sim, rng }: StepContext): Host {
  const allowed = sim.hosts.filter(({ name }) => name !== 'm1' || sim.host('m2'))
  return (
    pick(
      rng,
      allowed.filter(({ daemon }) => daemon),
    ) ?? allowed[0]!
  )
}

async function move(context: StepContext, name: string, nodeId: string): Promise<void> {
  const { sim } = context
  const request = MoveVolumeRequest.create({ name, nodeId })
  const before = volumeObject(sim.view(), name)?.group
  const { id, targetId, names, conversion } = await sim.call(({ features }) => features.volumes.move(request))
  const volume = (): Volume | null => volumeObject(sim.view(), names[0]!)
  await sim.until('the move has ended', () => (volume()?.queuedMove ?? volume()?.move)?.id !== id)
  const { lastMove } = volume() ?? {}
  if (lastMove?.id !== id || lastMove.error) throw conflict('moveFailed', lastMove?.error ?? 'unknown result')
  if (conversion) expectEffect(context, volumeObject(sim.view(), name)!.group !== before, 'its group is the same')
  else expectEffect(context, volume()!.home === targetId, 'it is not on its target')
}

/** Changes the labels of the services' mounts, and converts their volumes. */
async function regroup(
  context: StepContext,
  services: readonly string[],
  group: Group,
  target = anyTarget(context),
): Promise<void> {
  const { sim } = context
  if (services.length === 0) throw conflict('noService', 'no service has such volumes')
  for (const name of services) {
    const { container } = serviceSpec(name, { volumes: volumesOf(sim, name), volumeLabels: LABELS[group] }).task!
    await updateService(sim, name, (spec) => ({ ...spec, task: { ...spec.task!, container } }))
  }
  await sim.clock.sleep(pick(context.rng, [0, 5000]))
  await move(context, volumesOf(sim, services[0]!)[0]!, target.nodeId)
}

const join = (context: StepContext, target?: Host): Promise<void> =>
  regroup(context, servicesIn(context.sim, 'none'), pick(context.rng, ['safe', 'plain'] as const), target)

const leave = (context: StepContext, target?: Host): Promise<void> =>
  regroup(context, [pick(context.rng, servicesIn(context.sim, 'safe', 'plain')) ?? []].flat(), 'none', target)

const dissolve = (context: StepContext, target?: Host): Promise<void> =>
  regroup(context, servicesIn(context.sim, 'plain'), 'none', target)

function changeGroup(context: StepContext, target?: Host): Promise<void> {
  const [from, to] = pick<[Group, Group]>(context.rng, [
    ['safe', 'plain'],
    ['plain', 'safe'],
  ])
  return regroup(context, servicesIn(context.sim, from).slice(0, intBetween(context.rng, 1, 3)), to, target)
}

/** Resolves with a volume of a move that is in progress or begins soon; null if there is none. */
async function nextMove({ sim, rng }: StepContext): Promise<Volume | null> {
  const endMs = sim.time.now + 30_000
  const moving = (): Volume[] =>
    sim
      .view()
      .list('volume')
      .filter((volume) => volume.move && volumeName(volume).startsWith(PREFIX))
  await sim.until('a move begins', () => moving().length > 0 || sim.time.now > endMs)
  await sim.clock.sleep(intBetween(rng, 0, 10_000))
  return pick(rng, moving()) ?? null
}

/** The target loses its power as a conversion ends. The operator goes back to the copies from before it. */
async function adoptAfterLostTarget(context: StepContext): Promise<void> {
  const { sim, rng } = context
  const state = sim.state(Application)
  const target = anyTarget(context)
  const sources: Volume[] = []
  const stop = sim.onCommit(({ events }) => {
    if (sources.length > 0) return
    for (const { kind, object, old } of events)
      if (kind === 'volume' && old?.move?.target === target.nodeId && old.home && old.copyId !== object.copyId)
        if (volumeName(old).startsWith(PREFIX) && !object.lastMove?.error) sources.push(old)
  })
  await pick(rng, [join, leave, dissolve, changeGroup])(context, target).finally(stop)
  if (state.isAdopting || sources.length === 0 || sources.some(({ home }) => home === target.nodeId)) return
  state.isAdopting = true
  const beganMs = sim.clock.now()
  sim.observations.faults.push({ name: 'power-off', beganMs, endedMs: beganMs + OUTAGE_MS })
  const off = target.powerOff(OUTAGE_MS)
  try {
    const isReady = (): boolean =>
      isLostNode(sim.view().get('node', target.nodeId)) && sources.every((source) => retiredId(sim, source))
    await sim.until('the old copies are retired', () => isReady() || sim.clock.now() > beganMs + OUTAGE_MS / 2)
    if (!isReady()) throw conflict('notLost', 'the target is not down, or a source has not retired its copy')
    // A volume that has joined has to leave its group first.
    for (const source of sources.sort((a, b) => Number(b.isGroup) - Number(a.isGroup))) {
      await adopt(context, source)
      // Tasks may start before the operator's next command.
      await sim.clock.sleep(8000)
    }
  } finally {
    await off
    state.isAdopting = false
  }
}

/** The id under which its home has retired that generation, unless the home has a later copy. */
function retiredId(sim: Simulation, source: Volume): string | null {
  const copies = new VolumeIndex(sim.view()).copies(volumeName(source), CopyState.COPY_RETIRED)
  const [newest] = copies.filter(({ node }) => node.id === source.home).sort((a, b) => (a.copy.id < b.copy.id ? 1 : -1))
  return newest?.copy.volumeId === source.id && newest.copy.generation === source.generation ? newest.copy.id : null
}

/** Only the writes after the last one of that copy may be lost. */
async function adopt(context: StepContext, source: Volume): Promise<void> {
  const { sim } = context
  const [name, id] = [volumeName(source), retiredId(sim, source)]
  const { record } = sim.host(source.home)?.disk.inactive.get(id ?? '') ?? {}
  if (!record) throw conflict('noCopy', `the copy of ${name} is gone`)
  const isAdopted = (): boolean => volumeObject(sim.view(), name)?.copyId === id
  const stop = sim.onCommit(() => {
    if (!isAdopted()) return
    stop()
    for (const member of memberNames(sim.view(), volumeObject(sim.view(), name)!)) {
      const lastId = writesIn(dataOf(record, member)).at(-1)
      const last = sim.observations.writes.findLast((write) => write.id === lastId)
      if (last || record.members?.[member]) discardWrites(sim, [member], (last?.beganMs ?? 0) + 1)
    }
  })
  const request = VolumeRequest.create({ name, nodeId: source.home, retired: true })
  for (let attempt = 1; !isAdopted(); attempt++)
    await sim
      .call(({ features }) => features.volumes.adopt(request))
      .catch(async (error: unknown) => {
        if (!(error instanceof ShoalError) || error.code === 'groupWithoutMembers' || attempt === 60) throw error
        await sim.clock.sleep(5000)
      })
}

async function drain({ sim, rng, step }: StepContext): Promise<void> {
  const home = sim.host(findVolume(sim.view(), nameOf(pick(rng, ['safe', 'safe', 'plain'] as const)))?.home)
  if (!home) throw conflict('noHome', 'the group has no home')
  try {
    await updateNode(sim, home, { availability: NodeAvailability.DRAIN })
    await sim.clock.sleep(step.durationS * 1000)
  } finally {
    await sim.retry(() => updateNode(sim, home, { availability: NodeAvailability.ACTIVE }))
  }
}

const COMMANDS: Record<string, (context: StepContext) => Promise<unknown>> = {
  'move group': (context) => move(context, anyVolume(context), anyTarget(context).nodeId),
  'move group to standby': (context) =>
    move(context, nameOf('safe'), findVolume(context.sim.view(), nameOf('safe'))?.standby?.nodeId ?? ''),
  'drain home of group': drain,
  async 'add member'(context) {
    const { sim, rng } = context
    if (rng.random() < 0.5) await nextMove(context)
    if (sim.state(Application).services.size >= SERVICES_MAX) throw conflict('busy', 'there are enough members')
    await create(sim, `new${sim.next('member')}`, pick(rng, ['safe', 'plain'] as const))
  },
  'join group': join,
  'leave group': leave,
  'change group': changeGroup,
  'dissolve group': dissolve,
  async 'cancel conversion'(context) {
    const volume = await nextMove(context)
    const request = VolumeRequest.create({ name: volume ? volumeName(volume) : anyVolume(context) })
    await context.sim.call(({ features }) => features.volumes.cancelMove(request))
  },
  'adopt after lost target': adoptAfterLostTarget,
}

/** None unless it is armed, since nothing else would happen during such a long outage. */
function armedHome({ sim }: StepContext): Host | undefined {
  const group = findVolume(sim.view(), nameOf('safe'))
  return group?.isArmed ? sim.host(group.home) : undefined
}

const FAULTS: Record<string, (context: StepContext, ms: number) => Promise<unknown> | undefined> = {
  'group home power-off': (context, ms) => armedHome(context)?.powerOff(OUTAGE_MS + ms),
  'group home isolation': (context, ms) => armedHome(context)?.isolate(OUTAGE_MS + ms),
  async 'source daemon crash'(context, ms) {
    const volume = await nextMove(context)
    const source = volume && findVolume(context.sim.view(), volumeName(volume))
    await context.sim.host(source?.home)?.killDaemon(pick(context.rng, [1000, ms]))
  },
  async 'target daemon crash'(context, ms) {
    await context.sim.host((await nextMove(context))?.move?.target)?.killDaemon(pick(context.rng, [1000, ms]))
  },
}

export const groups: Workload = {
  async setUp(sim) {
    await create(sim, 'app', 'safe', ['db', 'files'])
    await create(sim, 'queue', 'safe')
    await create(sim, 'wiki', 'plain', ['pages', 'index'])
    for (const name of ['mail', 'logs']) await create(sim, name, 'none')
    for (const name of sim.state(Application).services.keys()) await untilAvailable(sim, name)
    await sim.until('the group is armed', () => findVolume(sim.view(), nameOf('safe'))!.isArmed, 300_000)
  },
  actions: [
    ...Object.entries(COMMANDS).map(
      ([name, run]): Action => ({
        name,
        async run(context) {
          if (context.sim.state(Application).isAdopting) throw conflict('busy', 'the operator is adopting copies')
          await run(context)
        },
      }),
    ),
    ...Object.entries(FAULTS).map(
      ([name, run]): Action => ({
        name,
        isFault: true,
        run: async (context) => run(context, context.step.durationS * 1000),
      }),
    ),
  ],
  checks: GROUP_CHECKS,
  explains(sim, { kind, subject }) {
    if (!subject.name.startsWith(PREFIX)) return false
    // A conversion that has failed is not repeated. The volume then has the labels of its group, but not its size.
    if (subject.type === 'volume' && kind !== 'volume_unavailable' && isWaiting(sim, subject.name)) return true
    return (
      ['volume_failed_over', 'crash_loop'].includes(kind) ||
      (['failover_unarmed', 'protection_lost'].includes(kind) && sim.raft.members.length < 3)
    )
  },
}
