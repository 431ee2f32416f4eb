// The commands of the copies soak, as the Engine API's routes carry them out.
import {
  DeployedService,
  DeploymentOptions,
  DeployRequest,
  FailoverVolumeRequest,
  MoveVolumeRequest,
  RestoreFromPointRequest,
  type ServiceSpec,
  StartBackupRequest,
  StartRestoreRequest,
  VolumeRequest,
} from '#proto'
import { followRuns } from '../../../../src/api/backup-progress.js'
import { followRepairs } from '../../../../src/api/backup-repair.js'
import { pruneRetiredCopies } from '../../../../src/api/prune-retired.js'
import { discardText } from '../../../../src/cli/volume/points.js'
import { conflict, newObjectId, notFound, unavailable } from '../../../../src/common/index.js'
import type { Manager } from '../../../../src/manager/index.js'
import { rollbackRevision } from '../../../../src/manager/objects/index.js'
import { findVolume } from '../../../../src/manager/volume-model/lookup.js'
import type { Command, Verb } from '../../../integration/copies/command.js'
import { deployStack, removeService } from '../commands.js'
import type { Daemon } from '../model/daemon.js'
import type { Simulation } from '../simulation.js'

/** A command in progress on the manager. */
export interface CommandContext {
  readonly sim: Simulation
  readonly features: Manager['features']
  readonly signal: AbortSignal
  /** Adds a line to its output. */
  readonly print: (line: string) => void
}

/** How long the tasks of a removed stack take to stop, in ms. */
const STOP_MS = 5000

export const COMMANDS: Record<Verb, (context: CommandContext, command: Command) => Promise<unknown>> = {
  async 'stack rollback'(context, { args: [stack = ''], flags }) {
    if (flags['with-data']) return rollBackWithData(context, stack)
    const revision = rollbackRevision(await context.features.stacks.revisions(stack))
    if (!revision) throw notFound('noRevision', `stack ${stack} has no earlier revision`)
    await deploy(context, stack, revision.services, revision.number)
  },
  async 'stack rm'({ sim }, { args: [stack = ''] }) {
    for (const name of servicesOf(sim, stack)) await removeService(sim, name)
    await sim.clock.sleep(STOP_MS)
  },
  'volume move': ({ features }, { args: [name, nodeId] }) =>
    features.volumes.move(MoveVolumeRequest.create({ name, nodeId })),
  'volume adopt': ({ features }, { args: [name, nodeId], flags }) =>
    features.volumes.adopt(
      VolumeRequest.create({ name, nodeId, retired: Boolean(flags.retired), copyId: String(flags.copy ?? '') }),
    ),
  'volume abandon': ({ features }, { args: [name] }) => features.volumes.abandon(VolumeRequest.create({ name })),
  async 'volume failover'({ sim, features }, { args: [name = ''] }) {
    await features.volumes.failover(FailoverVolumeRequest.create({ name, dryRun: true }))
    const { nodeId, copyId } = findVolume(sim.view(), name)!.standby!
    const ages = daemonOf(sim, nodeId).volumes.standbyAges()
    const ageMs = ages.find((standby) => standby.copyId === copyId)?.ageMs ?? null
    await features.volumes.failover(FailoverVolumeRequest.create({ name, copyId, ageMs }))
  },
  async 'volume restore'(context, { args: [volume], flags }) {
    if (flags.point)
      return restorePoint(context, RestoreFromPointRequest.create({ name: volume, point: String(flags.point) }))
    const choice = { node: String(flags.node ?? ''), snapshot: String(flags.snapshot ?? '') }
    const request = StartRestoreRequest.create({ volume, ...choice, force: true })
    const { runs, warnings } = await context.features.backups.startRestore(request)
    for (const warning of warnings) context.print(`WARNING: ${warning}`)
    await followRuns(follower(context), runs)
  },
  async 'volume rm'({ sim, features }, { args: [name = ''] }) {
    const volume = findVolume(sim.view(), name)
    if (!volume) throw notFound('volumeWithoutHome', `volume ${name} has no home`)
    const home = sim.host(volume.home)
    const holder = home?.disk.resolve(name) ? daemonOf(sim, volume.home) : null
    await features.volumes.remove(VolumeRequest.create({ name, nodeId: holder?.host.nodeId ?? '' }))
    await holder?.storage.volumes.remove(name, { force: false })
  },
  async 'volume prune'({ sim, features, print }, { flags: { filter } }) {
    const { Deleted, Warnings } = await pruneRetiredCopies(filter ? [String(filter).replace('name=', '')] : [], {
      list: () => features.volumes.list(),
      hostname: (nodeId) => sim.host(nodeId)?.name ?? nodeId,
      async remove(nodeId, copyId) {
        const { storage, volumes } = daemonOf(sim, nodeId)
        if (!volumes.unusedCopies().some(({ id }) => id === copyId)) throw conflict('copyInUse', 'it is in use')
        await storage.volumes.copies.remove(copyId)
        return { Size: 0 }
      },
    })
    for (const { Name, Hostname } of Deleted as { Name: string; Hostname: string }[]) print(`${Name} on ${Hostname}`)
    for (const warning of Warnings) print(warning)
  },
  async 'backup run'(context, { args }) {
    const { runs } = await context.features.backups.startBackup(StartBackupRequest.create({ volumes: [...args] }))
    await followRuns(follower(context), runs)
  },
  async 'backup repair'(context, { args, flags }) {
    const repair = { readsData: true, removesDamaged: false }
    const request = { volumes: [...args], includesState: false, target: '', repair }
    const { runs } = await context.features.backups.startRepair(request)
    const options = { backsUp: !flags['no-backup'], removesDamaged: Boolean(flags['remove-damaged']) }
    await followRepairs(follower(context), runs, options)
  },
}

async function rollBackWithData({ sim, features, print }: CommandContext, stack: string): Promise<void> {
  const revisions = await features.stacks.revisions(stack)
  const { Revision, RestorePoint, Volumes } = await features.stacks.dataRollback(stack, 0)
  for (const volume of Volumes) print(discardText(volume))
  const { services } = revisions.find(({ number }) => number === Revision)!
  const options = DeploymentOptions.create({ rollbackTo: Revision })
  const { dataRestore, error } = await deployStack(sim, stack, services, {
    id: newObjectId(),
    options,
    restorePoint: RestorePoint,
  })
  if (!dataRestore?.committedAt) throw conflict('notRestored', error)
}

async function restorePoint({ sim, features, print }: CommandContext, request: RestoreFromPointRequest): Promise<void> {
  const started = await features.volumes.restoreFromPoint(request)
  print(discardText(started))
  for (;;) {
    const { State, Message } = await features.volumes.pointRestoreStatus({ name: request.name, id: started.ID })
    if (State === 'completed') return
    if (State === 'failed') throw conflict('notRestored', Message)
    await sim.clock.sleep(500)
  }
}

/** `stack deploy --detach`, or with `rollbackTo` a rollback to that revision. */
export async function deploy(
  { features }: CommandContext,
  stack: string,
  specs: readonly ServiceSpec[],
  rollbackTo = 0,
): Promise<void> {
  const services = specs.map((spec) => DeployedService.create({ spec }))
  const options = DeploymentOptions.create({ rollbackTo })
  await features.stacks.deploy(DeployRequest.create({ id: newObjectId(), stack, services, options }))
}

/** The names of a stack's services. */
export function servicesOf(sim: Simulation, stack: string): string[] {
  const services = sim.view().list('service')
  return services.map(({ spec }) => spec!.annotations!.name).filter((name) => name.startsWith(`${stack}_`))
}

/** Prints the progress of backup runs as the command does. */
export const follower = ({ sim, features, signal, print }: CommandContext): Parameters<typeof followRepairs>[0] => ({
  backups: features.backups,
  clock: sim.clock,
  signal,
  onProgress: ({ id, status }) => print(id ? `${id}: ${status}` : `${status}`),
})

function daemonOf(sim: Simulation, nodeId: string): Daemon {
  const daemon = sim.host(nodeId)?.daemon
  if (!daemon) throw unavailable('nodeDown', `node ${nodeId} is down`)
  return daemon
}
