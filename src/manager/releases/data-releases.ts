// Follows which release the data of each of a project's volumes belongs to (docs/internals/deployments.md, "The release of
// the data"). Pure.
import {
  type CompletedJob,
  DataRelease,
  FormerCopyReason,
  ProjectData,
  type ProjectManifest,
  type ProjectRecord,
  ReleaseAction,
  type ReleasePeriod,
  type RequestedRestore,
  type RestorePoint,
  RestorePointReason,
  type Service,
  type ServiceSpec,
  type Volume,
  type VolumeCopy,
  type VolumeReleases,
} from '#proto'
import { failoverMaxLossMs } from '../../common/index.js'
import { equal, isDeploying, millis, runsOnce, stackRevisions } from '../objects/index.js'
import { hasDataOf } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { formerCopies, knownPoints, pointsOf, stackVolumes, VolumeIndex, volumeName } from '../volume-model/index.js'
import { acceptanceOf, fitOf, isOfRelease, versionKey, versionOf } from './data-fit.js'
import { jobState } from './job-versions.js'
import { codeOf, namesAnyOf } from './migrations.js'
import { runningRelease, stackServices } from './release-jobs.js'

/** How many versions of one service a release lists. */
const VERSIONS_MAX = 10
/** How many periods a volume keeps, and all volumes of a project together. The record has to fit into a Raft entry. */
const VOLUME_PERIODS_MAX = 40
const PROJECT_PERIODS_MAX = 200
/** How many of a volume's periods also list the earlier versions of servers. */
const DETAILED_PERIODS_MAX = 5

/** The facts about a project that are the same for all its volumes. */
interface ProjectFacts {
  readonly view: ReadView
  readonly index: VolumeIndex
  readonly stack: string
  readonly nowMs: number
  /** The start of the deployment in progress, in ms since 1970; null without one. */
  readonly deployMs: number | null
  readonly completed: readonly Service[]
  /** Those of `completed` whose run is not recorded yet. */
  readonly ran: readonly Service[]
  readonly restores: readonly RequestedRestore[]
  readonly manifest: ProjectManifest | null
  /** The other services that have started. */
  readonly servers: readonly Service[]
  /** What has run on the project's data as far as that is stored, for a volume that is new in the record. */
  readonly inherited: Pick<DataRelease, 'jobs' | 'servers'>
  readonly runOf: (service: Service) => CompletedJob
}

const runKey = ({ id, jobStatus }: Service): string => `${id}/${jobStatus?.jobIteration ?? 0}`

/**
 * Returns the stored releases of a project's data, with what has run and the data that was replaced since. Only the caller that
 * stores the result needs `nowMs`. Any other stack, and a sealed copy, has no volumes in it.
 */
export function projectData(view: ReadView, stack: string, nowMs = Number.MAX_SAFE_INTEGER): ProjectData {
  const record = view.get('projectRecord', stack)
  const stored = record?.data ?? ProjectData.create()
  if (!record || record.copy) return stored
  const facts = factsOf(view, record, nowMs)
  const all = stackVolumes(facts.index, stack)
  const periodsMax = Math.max(2, Math.min(VOLUME_PERIODS_MAX, Math.floor(PROJECT_PERIODS_MAX / all.length)))
  const volumes = all.map((volume): VolumeReleases => {
    const known = stored.volumes.find((other) => other.volume === volumeName(volume))
    return {
      volume: volumeName(volume),
      copyId: volume.copyId,
      pointRestoreId: volume.pointRestore?.id ?? '',
      periods: retainedPeriods(periodsOf(facts, volume, known), periodsMax, knownPoints(view, volume)),
    }
  })
  const services = stackServices(view, stack)
  if (all.length === 0 && services.length > 0) volumes.push(...releasesWithoutVolume(facts))
  // An answer holds until something that it has not accepted has run on the data, or the data was replaced with another release's.
  const hasChanged = volumes.some((releases) => {
    const known = stored.volumes.find(({ volume }) => volume === releases.volume)
    const [before, now] = [latestKeys(known ?? releases), latestKeys(releases)]
    const added = [...now.difference(before)]
    return added.length > 0 ? added.some((key) => !stored.acceptedDigests.includes(key)) : now.size < before.size
  })
  const isAccepted = stored.restores.some(
    (restore) =>
      restore.action === ReleaseAction.RELEASE_ACTION_KEEP_DATA && all.some((volume) => hasDataOf(volume, restore)),
  )
  const stillAccepted = hasChanged ? [] : stored.acceptedDigests
  const acceptedDigests = isAccepted ? acceptanceOf(runningRelease(view, stack)) : stillAccepted
  // A job that is stopped, or whose tasks are on a node that is down, has not run again when it counts as completed later.
  const current = new Set(services.map(runKey))
  const jobRuns = [...stored.jobRuns.filter((key) => current.has(key)), ...facts.ran.map(runKey)]
  return { ...stored, volumes, jobRuns, acceptedDigests }
}

function factsOf(view: ReadView, { id: stack, data, manifest }: ProjectRecord, nowMs: number): ProjectFacts {
  const services = stackServices(view, stack)
  const completed = services.filter((s) => runsOnce(s.spec!) && jobState(view, s) === 'completed')
  const deployment = view.list('deployment').find((other) => other.stack === stack && isDeploying(other))
  const next = deployment?.project?.manifest
  const [first] = data?.volumes ?? []
  const revision = stackRevisions(view).findLast((other) => other.stack === stack)
  return {
    ...{ view, stack, nowMs, manifest, completed, index: new VolumeIndex(view), restores: data?.restores ?? [] },
    deployMs: deployment ? millis(deployment.meta?.createdAt ?? null) : null,
    ran: completed.filter((job) => !job.jobStatus?.imported && !data?.jobRuns.includes(runKey(job))),
    servers: deployment ? [] : services.filter((s) => !runsOnce(s.spec!) && hasStarted(view, s)),
    inherited: first ? presentRelease(first) : { jobs: revision?.completedJobs?.jobs ?? [], servers: [] },
    runOf: ({ spec }) => versionOf(spec!, codeOf(next, spec!) ? next : manifest),
  }
}

/** Whether a service is not stopped, and its image has had a container if it has had a task. */
function hasStarted(view: ReadView, { id, spec, halt }: Service): boolean {
  const tasks = view.tasksOfService(id).filter((task) => task.spec?.container?.image === spec!.task?.container?.image)
  return !halt?.all && (tasks.length === 0 || tasks.some(({ status }) => status?.container?.containerId))
}

function latestKeys(releases: VolumeReleases): Set<string> {
  const { jobs, servers } = presentRelease(releases)
  return new Set([...jobs, ...servers].flatMap((run) => (run.isSuperseded ? [] : versionKey(run, jobs.includes(run)))))
}

/** Returns the entry of a project whose data is outside the cluster's volumes, unless nothing has run on that. */
function releasesWithoutVolume(facts: ProjectFacts): VolumeReleases[] {
  const { stack, inherited, completed, ran, runOf } = facts
  const runs = completed.filter((job) => ran.includes(job) || inherited.jobs.length === 0).map(runOf)
  const known = DataRelease.create({ stack, jobs: runs.reduce(withRun, inherited.jobs), servers: inherited.servers })
  const release = withServers(facts, known, [])
  const periods = [{ sinceMs: 0, release, pointRestoreId: '' }]
  return release.jobs.length + release.servers.length > 0
    ? [{ volume: '', copyId: '', pointRestoreId: '', periods }]
    : []
}

/**
 * Returns the last `count` periods, and the earlier ones with a point from before a deploy. A period without a release stands for those
 * that are left out. `points` is null while they are not known.
 */
function retainedPeriods(periods: ReleasePeriod[], count: number, points: RestorePoint[] | null): ReleasePeriod[] {
  const indexOf = ({ createdMs }: RestorePoint): number => periods.findLastIndex(({ sinceMs }) => sinceMs <= createdMs)
  const needed = points?.filter(isBeforeDeploy).map(indexOf)
  const hasPoint = (i: number): boolean => needed?.includes(i) ?? i >= periods.length - 2 * count
  return periods.flatMap((period, i) => {
    const { release } = period
    if (i >= periods.length - Math.min(count, DETAILED_PERIODS_MAX)) return period
    if (i < periods.length - count && !hasPoint(i)) return i > 0 && hasPoint(i - 1) ? { ...period, release: null } : []
    return {
      ...period,
      release: release && { ...release, servers: release.servers.filter((run) => !run.isSuperseded) },
    }
  })
}

/** Returns the release of a volume's present data. */
export const presentRelease = ({ periods }: VolumeReleases): DataRelease => periods.at(-1)!.release!

/** Returns the release of the present data of each of a project's volumes. */
export const presentReleases = (view: ReadView, stack: string): DataRelease[] =>
  projectData(view, stack).volumes.map(presentRelease)

/** Returns the release that a volume's data had at a time; null if that is not known. */
const releaseAt = ({ periods }: Pick<VolumeReleases, 'periods'>, timeMs: number): DataRelease | null =>
  periods.findLast(({ sinceMs }) => sinceMs <= timeMs)?.release ?? null

/** Returns the release of a restore point's data; null if it is not known. */
export function releaseOfPoint(
  { periods }: Pick<VolumeReleases, 'periods'>,
  { id, createdMs }: Pick<RestorePoint, 'id' | 'createdMs'>,
): DataRelease | null {
  // The home takes the point of the replaced data after the leader has committed the restore.
  const restored = periods.findIndex(({ pointRestoreId }) => pointRestoreId === id)
  return restored < 0 ? releaseAt({ periods }, createdMs) : (periods[restored - 1]?.release ?? null)
}

/** Returns the project that a volume or group belongs to, and the volume's releases. Null if it is no project's. */
export function releasesOfVolume(view: ReadView, name: string): (VolumeReleases & { readonly stack: string }) | null {
  const index = new VolumeIndex(view)
  const stack = view
    .list('projectRecord')
    .find(({ id }) => stackVolumes(index, id).some((volume) => volumeName(volume) === name))?.id
  const releases = stack && projectData(view, stack).volumes.find(({ volume }) => volume === name)
  return releases ? { ...releases, stack } : null
}

/** Returns the release of a copy that was a volume's data; null if it is not known. */
export function releaseOfFormerCopy(
  view: ReadView,
  volume: Volume,
  { id, generation }: VolumeCopy,
): DataRelease | null {
  const releases = releasesOfVolume(view, volumeName(volume))
  const writesUntil = formerCopies(new VolumeIndex(view), volume).find(
    ({ copy }) => copy.id === id && copy.generation === generation,
  )?.former.writesUntil
  return releases && writesUntil ? releaseAt(releases, millis(writesUntil) - 1) : null
}

function periodsOf(facts: ProjectFacts, volume: Volume, known: VolumeReleases | undefined): ReleasePeriod[] {
  const { view, index, stack, nowMs, deployMs, completed, ran, inherited, runOf } = facts
  const writers = index
    .services(volumeName(volume))
    .flatMap(({ service, use }) => (use.isWritable && !runsOnce(service.spec!) ? service.spec! : []))
  const images = [...new Set(writers.map(({ task }) => task!.container!.image))].sort()
  // Data whose past is not known counts as that of the running release.
  const assumed = DataRelease.create({ stack, jobs: completed.map(runOf).reduce(withRun, inherited.jobs), images })
  if (!known) return [{ sinceMs: nowMs, release: withServers(facts, assumed, writers), pointRestoreId: '' }]
  const periods = [...known.periods]
  const present = (): DataRelease => periods.at(-1)!.release!
  // The point from before a deploy belongs to the earlier period, also if the home's clock is ahead.
  const pointMs = pointsOf(view, volume).findLast(isBeforeDeploy)?.createdMs ?? 0
  const add = (release: DataRelease, atMs: number, pointRestoreId = ''): void => {
    if (pointRestoreId === '' && equal(release, present())) return
    periods.push({ sinceMs: Math.max(Math.floor(atMs), pointMs + 1), release, pointRestoreId })
  }
  for (const job of ran)
    add({ ...present(), jobs: withRun(present().jobs, runOf(job)) }, Math.min(completionMs(view, job) || nowMs, nowMs))
  const pointRestoreId = volume.pointRestore?.id ?? ''
  const isRestoredInPlace = pointRestoreId !== '' && pointRestoreId !== known.pointRestoreId
  const requested = facts.restores.find((restore) => hasDataOf(volume, restore))
  if (isRestoredInPlace) {
    const release = requested ? requested.release : releaseOfPoint({ periods }, volume.pointRestore!.point!)
    add(release ?? assumed, nowMs, pointRestoreId)
  } else if (volume.copyId !== known.copyId)
    add(requested ? (requested.release ?? assumed) : releaseOfNewCopy(facts, volume, { ...known, periods }), nowMs)
  else if (deployMs === null && !requested) add(withServers(facts, { ...present(), images }, writers), nowMs)
  return periods
}

const isBeforeDeploy = ({ reason }: RestorePoint): boolean => reason === RestorePointReason.POINT_BEFORE_DEPLOY

/** Returns the release of a copy that has become a volume's data other than by a restore. */
function releaseOfNewCopy({ deployMs }: ProjectFacts, volume: Volume, known: VolumeReleases): DataRelease {
  const { lastFailover, cutover, copyId } = volume
  const present = presentRelease(known)
  const former = volume.formerCopies.findLast((copy) => copy.copyId === known.copyId)
  if (lastFailover?.copyId === copyId) {
    // With a lease, the loss counts back from the home's failure. Without one, it is the age of the snapshot.
    const hasLease = failoverMaxLossMs(volume.spec?.annotations?.labels) > 0
    const endMs = millis((hasLease && former?.writesUntil) || lastFailover.time)
    // Until a cutover is committed, the standby has the data of its point.
    const pointMs = cutover && !cutover.isCommitted ? deployMs : null
    const snapshotMs = lastFailover.maxLossMs === null ? null : endMs - lastFailover.maxLossMs
    return releaseAt(known, pointMs ?? snapshotMs ?? Number.POSITIVE_INFINITY) ?? present
  }
  return former?.reason === FormerCopyReason.FORMER_ABANDON ? { ...present, jobs: [], servers: [] } : present
}

/**
 * Adds the servers that can migrate the data: those with migrations, the `writers` of its volume, and those that name a writer. An
 * earlier version undoes no migration, so it stays superseded.
 */
function withServers(facts: ProjectFacts, release: DataRelease, writers: readonly ServiceSpec[]): DataRelease {
  const { manifest, completed, runOf } = facts
  const runs = facts.servers.flatMap((service) => {
    const [spec, run] = [service.spec!, runOf(service)]
    const usesData =
      run.migrations || (isOfRelease(spec) && (writers.includes(spec) || namesAnyOf(spec, writers, manifest)))
    return usesData && fitOf(release, spec, manifest) !== 'earlier' ? run : []
  })
  // A job may have run before the project's code was first described.
  const described = new Map(completed.map(runOf).map(({ digest, migrations }) => [digest, migrations]))
  const jobs = release.jobs.map((job) => ({ ...job, migrations: job.migrations || (described.get(job.digest) ?? '') }))
  return { ...release, jobs, servers: runs.reduce(withRun, release.servers) }
}

/** Adds a run, which supersedes the other versions of its service. Beyond the limit, one whose migrations a later one has goes first. */
function withRun(runs: CompletedJob[], next: CompletedJob): CompletedJob[] {
  const own = runs.filter(({ service }) => service === next.service)
  const migrations = next.migrations || (own.findLast(({ digest }) => digest === next.digest)?.migrations ?? '')
  const run = { ...next, migrations }
  if (
    equal(
      own.filter(({ isSuperseded }) => !isSuperseded),
      [run],
    )
  )
    return runs
  const earlier = own.filter(
    (other) => other.digest !== run.digest || (other.migrations && other.migrations !== migrations),
  )
  const all = [...earlier.map((other) => ({ ...other, isSuperseded: true })), run]
  const repeated = all.find((other, i) => other.migrations && other.migrations === all[i + 1]?.migrations)
  const kept = all.filter((other) => all.length <= VERSIONS_MAX || other !== repeated).slice(-VERSIONS_MAX)
  return [...runs.filter(({ service }) => service !== run.service), ...kept]
}

/** Returns when a job's last task has ended, in ms since 1970; 0 if it has none. */
const completionMs = (view: ReadView, { id }: Service): number =>
  Math.max(0, ...view.tasksOfService(id).map(({ status }) => millis(status?.timestamp ?? null)))
