import {
  type BackupImage,
  type BackupJob,
  BackupRun,
  type BackupSnapshot,
  type BackupTarget,
  type Node,
  NodeState,
  NodeStatus,
  RestoreSource,
  StoreSnapshot,
  type Volume,
  VolumeState,
} from '#proto'
import { conflict } from '../../common/index.js'
import { equal, hostnameOf, lastBackupOf, timestamp, volumeJobId } from '../objects/index.js'
import { viewOfSnapshot } from '../store/index.js'
import { homeName, memberNames, newVolume, VolumeIndex, volumeName } from '../volume-model/index.js'
import { activeRun, jobOf, shortId, volumeOfJob, withRun } from './jobs.js'
import { replicaWithLaterBackup } from './replicas.js'
import { sealRehearsal } from './sealed-rebuild.js'
import { inLoadOrder, savedImages } from './service-images.js'
import { shrinkageText } from './shrinkage.js'
import { readBackup, writeBackup } from './swarm-backup-file.js'
import { credentialsText, parseCredentials, type TargetAccess } from './targets.js'

/** How a swarm is rebuilt from a target. */
export interface RebuildOptions {
  /** As this host reaches the target. It replaces what the state says. */
  readonly access: TargetAccess
  /** Volumes get their latest backup up to this time; 0: the latest. */
  readonly atMs: number
  readonly restoresVolumes: boolean
  /** Whether this is a rehearsal beside the old swarm. The new one writes to no target, and its services are sealed. */
  readonly isReadOnly: boolean
  readonly nowMs: number
  readonly newId: () => string
}

/** What the new swarm is going to do. */
export interface RebuildPlan {
  readonly restores: readonly { readonly jobId: string; readonly run: BackupRun }[]
  /** Volumes with a home that stay on the old nodes: they have no backup. */
  readonly withoutBackup: readonly string[]
  /** Volumes with a backup that are not restored: no service names them. */
  readonly unused: readonly string[]
  /** For the volumes that wait for a choice of their backup, and for what a rehearsal seals. */
  readonly warnings: readonly string[]
}

/** Turns the saved state of a swarm into a file for `swarm restore`, by which the new swarm restores its volumes. */
export async function prepareRebuild(
  file: Uint8Array,
  options: RebuildOptions & { readonly imageKeys?: readonly string[] },
): Promise<
  RebuildPlan & {
    readonly hasServices: boolean
    /** The images that tasks start from. */
    readonly images: readonly BackupImage[]
    /** The images that only a rollback needs. */
    readonly olderImages: readonly BackupImage[]
    /** The names that the gateway serves. */
    readonly domains: readonly string[]
    readonly file: AsyncIterable<Uint8Array>
  }
> {
  const backup = await readBackup(asStream([file]), null)
  const { state, plan } = planRebuild(StoreSnapshot.decode(backup.state), options)
  const { services, tasks } = state
  const images = savedImages(services, options.imageKeys ?? [], tasks, state.stackRevisions, state.revisionSpecs)
  return {
    ...plan,
    hasServices: state.services.length > 0,
    ...inLoadOrder(images, services, tasks),
    domains: state.domains
      .flatMap(({ id, routes, redirects, redirectTo }) =>
        routes.length + redirects.length > 0 || redirectTo ? id : [],
      )
      .sort(),
    file: asStream(writeBackup({ ...backup, unlockKey: null }, backup.manifest, pieces(StoreSnapshot.encode(state)))),
  }
}

/** Pure. A volume's tasks wait for its home, which is down, until the restore gives it another. */
export function planRebuild(
  saved: StoreSnapshot,
  options: RebuildOptions,
): { state: StoreSnapshot; plan: RebuildPlan } {
  const accessible = withAccess(saved, options)
  const { state, warnings } = options.isReadOnly
    ? sealRehearsal(accessible)
    : { state: accessible, warnings: [] as string[] }
  if (!options.restoresVolumes) return { state, plan: { restores: [], withoutBackup: [], unused: [], warnings } }

  // The copies that the former nodes have reported do not count.
  const index = new VolumeIndex(viewOfSnapshot({ ...state, nodes: [] }))
  const volumes = new Map(
    state.volumes.map((v): [string, Volume] => [volumeName(v), { ...v, move: null, queuedMove: null }]),
  )
  const { view } = index
  const withoutBackup = new Set([...volumes.keys()].filter((name) => homeName(view, name) === name))
  // A group that was formed after its members' last backups is restored from those, and may have no job yet.
  const lastOf = (name: string): BackupRun | undefined => {
    const group = volumes.get(name)
    return [name, ...(group ? memberNames(view, group) : [])].flatMap((n) => lastBackupOf(view, n) ?? [])[0]
  }
  const newJobs = [...withoutBackup]
    .filter((name) => view.get('backupJob', volumeJobId(name)) === null && lastOf(name))
    .map((name) => ({ ...jobOf(view, volumeJobId(name)), meta: volumes.get(name)!.meta }))
  const restores: { jobId: string; run: BackupRun }[] = []
  const unused: string[] = []
  const backupJobs = [...state.backupJobs, ...newJobs].map((job): BackupJob => {
    const name = volumeOfJob(job.id)
    if (name === null || homeName(view, name) !== name) return job
    const last = lastOf(name)
    if (!last) return job
    withoutBackup.delete(name)
    const later = replicaWithLaterBackup(index, name)
    if (later !== null && volumes.get(name)?.home) {
      warnings.push(
        `${name} is not restored, since ${later} has a later backup: its task waits until "shoal volume abandon ${name}"`,
      )
      return job
    }
    if (index.services(name).length === 0) {
      unused.push(name)
      return job
    }
    // The last backup may be that of another node's volume of the same name.
    const [writerId, ...moreIds] = index.dataNodes(name)
    const writer = moreIds.length === 0 ? state.nodes.find((node) => node.id === writerId) : undefined
    if (!volumes.get(name)?.home)
      volumes.set(name, {
        ...(volumes.get(name) ?? { ...newVolume(options.newId(), name, {}), meta: job.meta, generation: 1 }),
        ...{
          home: writer?.id ?? last.nodeId,
          homeHostname: writer ? hostnameOf(writer) : last.hostname,
          copyId: options.newId(),
          state: VolumeState.VOLUME_CREATED,
        },
      })
    const idle = { ...job, runs: job.runs.filter((r) => r !== activeRun(job)), rebuiltMs: Math.floor(options.nowMs) }
    if (job.shrinkage) {
      const command = (backup: BackupSnapshot): string =>
        `"shoal volume restore --force --snapshot ${shortId(backup)} ${name}"`
      warnings.push(
        `${name} is not restored, since its latest backup ${shrinkageText(job.shrinkage)}: its tasks wait until you restore that one with ${command(job.shrinkage.previous!)}, or the latest with ${command(last.snapshot!)}`,
      )
      return idle
    }
    const restore = RestoreSource.create({ volume: name, atMs: options.atMs, isOfRebuild: true })
    const run = BackupRun.create({
      id: options.newId(),
      started: timestamp(options.nowMs),
      target: last.target,
      restore,
    })
    restores.push({ jobId: job.id, run })
    return withRun(idle, run)
  })
  return {
    state: { ...state, backupJobs, volumes: [...volumes.values()], nodes: state.nodes.map(asDown) },
    plan: { restores, withoutBackup: [...withoutBackup].sort(), unused: unused.sort(), warnings },
  }
}

/** The state with the target's location and credentials of today. No backup is due for the time that the swarm was gone. */
function withAccess(state: StoreSnapshot, { access, isReadOnly, nowMs }: RebuildOptions): StoreSnapshot {
  const own = state.backupTargets.find((t) => t.key === access.key)
  if (!own)
    throw conflict('unknownTarget', "the saved state does not have this target: it was copied from another target's")
  const hasCredentials = Object.keys(access.credentials).length > 0
  if (hasCredentials && own.credentialsSecret === '')
    throw conflict(
      'noCredentialsSecret',
      `target ${own.id} was a directory: copy the bucket's files to one, and use that`,
    )
  const backupTargets = state.backupTargets.map((t): BackupTarget => {
    const moved = t === own ? { url: access.url, credentialsSecret: hasCredentials ? t.credentialsSecret : '' } : {}
    return { ...t, ...moved, isReadOnly: t.isReadOnly || isReadOnly }
  })
  const data = Buffer.from(credentialsText(access.credentials))
  const secrets = state.secrets.map((secret) =>
    hasCredentials &&
    secret.spec?.annotations?.name.toLowerCase() === own.credentialsSecret.toLowerCase() &&
    !hasSame(secret.spec.data, access)
      ? { ...secret, spec: { ...secret.spec, data } }
      : secret,
  )
  // The old managers are gone. The nodes with volumes may still run restic, unless the volumes are restored too.
  const rebuiltMs = (job: BackupJob): number => (volumeOfJob(job.id) === null ? Math.floor(nowMs) : 0)
  const backupJobs = state.backupJobs.map((job) => ({ ...job, next: null, rebuiltMs: rebuiltMs(job) }))
  return { ...state, backupTargets, secrets, backupJobs }
}

/** Services may use the same secret, so its text is kept if it is still valid. */
function hasSame(data: Uint8Array, { credentials }: TargetAccess): boolean {
  try {
    return equal(parseCredentials(data, ''), credentials)
  } catch {
    return false
  }
}

const asDown = (node: Node): Node => ({
  ...node,
  status: NodeStatus.create({
    ...node.status,
    state: NodeState.NODE_DOWN,
    message: 'the swarm was rebuilt from a backup',
    isLostInRebuild: true,
  }),
})

async function* asStream(chunks: Iterable<Uint8Array>): AsyncIterable<Uint8Array> {
  yield* chunks
}

const PIECE_BYTES = 1024 * 1024

function* pieces(bytes: Uint8Array): Iterable<Uint8Array> {
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) yield bytes.subarray(at, at + PIECE_BYTES)
}
