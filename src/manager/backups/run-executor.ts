import {
  BackupImagesOperation,
  BackupOperation,
  type BackupProgress,
  type BackupRepository,
  type BackupResult,
  BackupRetention,
  type BackupRun,
  type BackupSnapshot,
  BackupStateOperation,
  type BackupTarget,
  BackupVolumeOperation,
  CopyState,
  LoadDumpOperation,
  MovePhase,
  ReleaseAction,
  type RestoredMember,
  StageVolumeOperation,
  type Task,
  TaskEndReason,
  VolumeState,
} from '#proto'
import { conflict, newObjectId, ShoalError, STACK_LABEL, unavailable, withSizeLabel } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { imageKey } from '../../common/rules/backup-images.js'
import { memberIn, repositoryName } from '../../common/rules/backup-members.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { restoreBlocker } from '../derived-state/index.js'
import { endReason, hostnameOf, isLostNode, isWanted, stackOf } from '../objects/index.js'
import { presentRelease, releasesOfVolume, requestRestore } from '../releases/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { copyIdFor, findVolume, homeName, switchToStagedCopy, volumeObject } from '../volume-model/index.js'
import { COMMAND_LABEL, commandAmbiguity, RESTORE_COMMAND_LABEL, stoppedText } from './command-service.js'
import { attemptId, isReplacedAttempt } from './deploy-overlap.js'
import { runDumps } from './dump-run.js'
import { dumpCommands } from './dumps.js'
import { outstandingRestore } from './failed-restores.js'
import { groupsOf, stateMembers, volumeBackups } from './group-backups.js'
import {
  chooseMembers,
  groupWarnings,
  isDump,
  otherMembers,
  requireOthersKept,
  stackOfNewGroup,
} from './group-restores.js'
import {
  activeRun,
  backupId,
  chooseSnapshot,
  isDefaultCandidate,
  jobOf,
  mayHaveStaleLocks,
  needsNewBackup,
  type Outcome,
  updateRun,
  volumeOfJob,
} from './jobs.js'
import { callNode, type NodeAccess } from './node-client.js'
import { STATE_KEEP, SWITCH_TIMEOUT_MS, TASK_START_TIMEOUT_MS } from './options.js'
import { widestKeep } from './policy.js'
import { runRepair } from './repair-run.js'
import { requireRestoreCommand } from './requests.js'
import { listAndRecord } from './restorable.js'
import { checkRestorePlacement } from './restore-placement.js'
import { requireComplete } from './schedules.js'
import { type ImageLookup, locateImages } from './service-images.js'
import {
  accessOf,
  findTarget,
  imageRepository,
  stateRepository,
  type TargetAccess,
  volumeRepository,
} from './targets.js'
import { verifiedBackupId } from './verifications.js'
import { VolumeCatalog } from './volume-catalog.js'

/** What runs need of the manager. */
export interface RunModules extends NodeAccess {
  readonly selfId: () => string
  readonly lookUpImage: ImageLookup
  /** The file of `shoal swarm backup`, without an unlock key. */
  readonly swarmState: () => Promise<Iterable<Uint8Array>>
}

const DEFAULT_STOP_GRACE_NANOS = 10e9

/** Carries out one run of the store. Each step can be repeated, so the next leader continues with a new executor. */
export class RunExecutor {
  progress: BackupProgress | null = null
  /** The id of the last operation that was sent for a dump. */
  #dumpId: string | null = null

  constructor(
    private readonly jobId: string,
    private run: BackupRun,
    private readonly modules: RunModules,
    private readonly signal: AbortSignal,
  ) {}

  async execute(): Promise<Outcome> {
    if (this.run.repair) return runRepair(this.modules, this.jobId, this.run, (fields) => this.#call(() => fields))
    const volume = volumeOfJob(this.jobId)
    if (volume !== null && this.run.restore) return this.#restore(volume, this.run.restore.volume)
    if (volume === null || !this.run.snapshot) {
      const outcome = await this.#backUp(volume)
      if (volume === null || dumpCommands(this.modules.store.view(), volume).size === 0) return outcome
      await this.#save(outcome)
    }
    await this.#addDumps(volume)
    return {}
  }

  /**
   * Adds the dumps to a group's backup. The files are stored first, and count as a backup whatever happens to the
   * dumps.
   */
  #addDumps(group: string): Promise<void> {
    const { store, clock } = this.modules
    return runDumps(
      {
        ...{ store, clock, signal: this.signal, group },
        call: (suffix, saveDump) => {
          const id = `${attemptId(this.run)}-${suffix}`
          this.#dumpId = id
          const repository = volumeRepository(this.#access(), group)
          return this.#call(() => ({ id, repository, saveDump }))
        },
        save: (change) => this.#save(change).then(() => this.run),
        onStep: (step) => this.#step(step),
      },
      this.run,
    )
  }

  async #backUp(volume: string | null): Promise<Outcome> {
    const { snapshots, addedBytes, suspendedMs, warning, dataWarnings, shrinkage, imageCount, imageErrors } =
      await (volume === null ? this.#backUpState() : this.#backUpVolume(volume))
    return {
      snapshot: snapshots[0] ?? null,
      addedBytes,
      suspendedMs,
      warning,
      dataWarnings,
      shrinkage,
      imageCount,
      imageErrors,
    }
  }

  /** Ends whatever the node does for this run. */
  async cancelOnNode(signal: AbortSignal): Promise<void> {
    const loads = Math.max(1, this.run.restore?.members.filter(isDump).length ?? 0)
    const ids = [attemptId(this.run), ...Array.from({ length: loads }, (_, i) => this.#loadId(i))]
    for (const id of this.#dumpId === null ? ids : [this.#dumpId]) {
      const operation = (): BackupOperation => BackupOperation.create({ id, cancel: {} })
      await callNode(this.modules, { nodeId: this.run.nodeId, operation, signal })
    }
  }

  #loadId(position: number): string {
    return `${this.run.id}-load${position || ''}`
  }

  #removesLocks(): boolean {
    const { store, clock } = this.modules
    return this.run.removeLocks || mayHaveStaleLocks(jobOf(store.view(), this.jobId), clock.now())
  }

  async #backUpVolume(volume: string): Promise<BackupResult> {
    const { store, clock } = this.modules
    const { nodeId, due, target, isForRepair } = this.run
    const removeLocks = this.#removesLocks()
    const view = store.view()
    // An older leader may have begun the run.
    requireComplete(view, volume)
    const catalog = new VolumeCatalog(view)
    const { mode, keep, command, suspendMaxMs, maxShrinkPercent } = catalog.policy(volume, clock.now())
    const hasHome = findVolume(view, volume) !== null
    const job = view.get('backupJob', this.jobId)
    const verifiedId = verifiedBackupId(job)
    // A repair must not cost the backup that it has repaired.
    const followsRepair = isForRepair || job?.runs.slice(-2, -1).some(needsNewBackup)
    const unrestored = outstandingRestore(view, volume)?.snapshot
    const dumpedServices = [...dumpCommands(view, volume).keys()]
    const releases = releasesOfVolume(view, volume)
    const retention = BackupRetention.create({
      release: releases && presentRelease(releases),
      keep: followsRepair ? {} : { ...keep },
      dumpedServices,
      isManual: !due,
      nodeId,
      hasHome,
      maxShrinkPercent,
      verifiedId,
      isForRepair,
      volumeSizeBytes: catalog.sizeBytes(volume),
      failedRestoreId: unrestored ? backupId(unrestored) : '',
    })
    const tasks = catalog.runningTasks(volume, nodeId, mode === 'command' ? COMMAND_LABEL : '')
    const ambiguity = mode === 'command' ? commandAmbiguity(catalog.index, volume, COMMAND_LABEL) : null
    const members = catalog.members(volume)
    const backupVolume = BackupVolumeOperation.create({
      members,
      stack: members.length > 0 ? (catalog.labels(volume)[STACK_LABEL] ?? '') : '',
      ...{ volume, mode, retention, command: [...command], suspendMaxMs, removeLocks },
      taskIds: tasks.map((t) => t.id),
      stopTimeoutSeconds: Math.ceil(stopGraceMs(tasks) / 1000),
    })
    const repository = volumeRepository(this.#access(), volume)
    const answer = await this.#call(() => ({ repository, backupVolume })).catch((e: unknown) => {
      const { code, message } = ShoalError.from(e)
      throw ambiguity !== null && code === 'commandFailed' ? unavailable(code, `${message}; ${ambiguity}`) : e
    })
    if (isForRepair) {
      // Earlier backups may be complete again.
      const list = (): Promise<BackupResult> =>
        this.#call(() => ({ id: `${attemptId(this.run)}-list`, repository, list: {} }))
      await listAndRecord(this.modules, { name: volume, target }, list)
    }
    const snapshots = answer.snapshots.map((backup) => ({
      ...backup,
      group: members.length > 0 ? volume : '',
      members: backup.members.filter((name) => members.includes(name)),
    }))
    const result = { ...answer, snapshots }
    const warnings = ambiguity === null ? [] : [ambiguity]
    return { ...result, dataWarnings: [...result.dataWarnings, ...warnings] }
  }

  async #backUpState(): Promise<BackupResult> {
    const { store, clock } = this.modules
    const state = Buffer.concat([...(await this.modules.swarmState())])
    const view = store.view()
    const catalog = new VolumeCatalog(view)
    const jobs = view.list('backupJob').filter((job) => job.lastBackup?.target === this.run.target)
    const volumes = jobs.flatMap((job) => volumeOfJob(job.id) ?? [])
    // The state is kept as long as any scheduled backup that may need it. Other backups of volumes stay without end.
    const scheduled = jobs.flatMap((job) => (job.schedule && volumeOfJob(job.id)) || [])
    const keeps = scheduled.map((name) => catalog.policy(name, clock.now()).keep)
    const keep = scheduled.length === 0 && volumes.length > 0 ? {} : widestKeep([STATE_KEEP, ...keeps])
    const causes = jobs.flatMap((job) =>
      volumeOfJob(job.id) && isAfter(job.lastBackup!, this.run) ? job.lastBackup! : [],
    )
    const removeLocks = this.#removesLocks() || causes.some((backup) => backup.removeLocks)
    const isManual = !this.run.due || (causes.length > 0 && causes.every((backup) => !backup.due))
    // The size of the state follows the number of tasks, so a smaller backup is not checked.
    const retention = BackupRetention.create({
      keep: { ...keep },
      isManual,
      nodeId: this.run.nodeId,
      maxShrinkPercent: 100,
    })
    this.#step('Looking up the images')
    const images = await locateImages(view, this.modules.lookUpImage)
    const backupState = BackupStateOperation.create({
      state,
      volumes,
      members: stateMembers(view, this.run.target),
      images: images.map(imageKey),
      retention,
      removeLocks,
    })
    const repository = stateRepository(this.#access(), view.cluster()?.id ?? '')
    const saved = await this.#call(() => ({ repository, backupState }))
    if (images.length === 0) return saved
    const includesAll = [findTarget(view, this.run.target), this.run, ...causes].some((o) => o.includesAllImages)
    return this.#backUpImages(
      saved,
      BackupImagesOperation.create({ images, includesAll, states: repository, removeLocks }),
    )
  }

  /**
   * Backs up the images, and returns their result together with the state's. The state is stored first, and counts as a
   * backup whatever happens to the images.
   */
  async #backUpImages(state: BackupResult, backupImages: BackupImagesOperation): Promise<BackupResult> {
    try {
      const repository = imageRepository(this.#access())
      const result = await this.#call(() => ({ id: `${this.run.id}-images`, repository, backupImages }))
      return {
        ...result,
        snapshots: state.snapshots,
        addedBytes: state.addedBytes + result.addedBytes,
        warning: state.warning || result.warning,
        dataWarnings: [...state.dataWarnings, ...result.dataWarnings],
      }
    } catch (e) {
      this.signal.throwIfAborted()
      return { ...state, imageErrors: [ShoalError.from(e).message] }
    }
  }

  async #restore(name: string, source: string): Promise<Outcome> {
    const { store, clock } = this.modules
    const { id: copyId, nodeId, target } = this.run
    await this.#until((view) => this.#isUnclaimed(view, name))
    if (!this.run.snapshot) await this.#chooseBackups(source)
    const snapshot = this.run.snapshot!
    const { members, mayReplace } = this.run.restore!
    const catalog = new VolumeCatalog(store.view())
    // In a new volume, the output of a command is restored as a file.
    const own = name === source || mayReplace ? [{ name, volume: source, target, snapshot }] : []
    const dumps = (members.length > 0 ? members : own)
      .filter(isDump)
      .map((dump) => ({ ...dump, command: requireRestoreCommand(catalog, dump.name, clock.now(), dump.volume) }))
    const stack = stackOfNewGroup(snapshot, name)
    const labels = {
      // A deploy accepts only a group of its own stack.
      ...(members.length > 0 && !catalog.exists(name) && stack !== '' && { [STACK_LABEL]: stack }),
      ...withSizeLabel(catalog.labels(name), catalog.sizeBytes(name)),
    }

    const volume = findVolume(store.view(), name)
    const isStaged = catalog.index.copies(name, CopyState.COPY_STAGED).some(({ copy }) => copy.id === copyId)
    if (!isStaged && ![volume?.copyId, volume?.move?.copyId, volume?.lastMove?.copyId].includes(copyId))
      await this.#stage(name, labels, dumps.length > 0)

    await this.#until((view) => this.#isUnclaimed(view, name))
    this.#step('Replacing the data')
    await store.update((tx) => {
      if (activeRun(tx.get('backupJob', this.jobId))?.id !== copyId) throw conflict('cancelled', 'cancelled')
      const stored = findVolume(tx, name)
      const node = tx.get('node', nodeId)
      // The task's volumes may have been moved since the restore began.
      if (node && !stored?.move && stored?.copyId !== copyId)
        checkRestorePlacement(tx, new VolumeCatalog(tx), name, node)
      if (stored?.copyId !== copyId) {
        const { needsHome } = this.run.restore!
        const others = otherMembers(tx, name, members, !needsHome)
        if (members[0] && name !== source) requireOthersKept(name, members[0].name, others)
        if (this.run.restore!.isOfRebuild) requestJobsOfRebuild(tx, { ...this.run, volume: name })
        const kept = members.length > 0 && { keptMembers: others.kept }
        switchToStagedCopy(tx, { name, labels, nodeId, copyId, needsHome, ...kept }, newObjectId)
      }
      // From the switch on, the volume is empty until the command has run.
      if (dumps.length > 0) updateRun(tx, this.jobId, copyId, { restore: { ...this.run.restore!, isEmptied: true } })
    })
    await this.#until((view) => this.#hasCopiedOthers(view, name))
    // All tasks of a project stop, and its background services before those on the volume.
    const project = releasesOfVolume(store.view(), name)?.stack
    const ofProject = store
      .view()
      .list('task')
      .filter((task) => stackOf({ annotations: task.serviceAnnotations }) === project)
    await this.#until((view) => this.#hasSwitched(view, name), {
      ms: SWITCH_TIMEOUT_MS + stopGraceMs(ofProject) + stopGraceMs(catalog.index.tasks(name).map(({ task }) => task)),
      error: () =>
        unavailable('switchTimeout', `timed out (${this.progress?.step}): see "shoal status" and the node's log`),
    })
    const wasSent = this.run.restore!.isLoading
    const dataWarnings = [...this.run.dataWarnings]
    for (const [i, dump] of dumps.entries())
      dataWarnings.push(...(await this.#load({ ...dump, id: this.#loadId(i), wasSent })))
    return { dataWarnings }
  }

  async #stage(name: string, labels: Readonly<Record<string, string>>, isLoaded: boolean): Promise<void> {
    const { target } = this.run
    const snapshot = this.run.snapshot!
    const { volume, members } = this.run.restore!
    const staged = members.map((member) => ({
      name: member.name,
      repository: this.#repositoryOf(member),
      snapshot: member.snapshot,
      member: memberIn(member.snapshot!, member.volume),
    }))
    const own = isLoaded ? { dump: snapshot } : { snapshot, member: memberIn(snapshot, volume) }
    const stageVolume = StageVolumeOperation.create({
      volume: name,
      labels,
      ...(staged[0] ? { members: staged } : own),
    })
    const repository = staged[0]?.repository ?? this.#repositoryOf({ volume, target, snapshot })
    const { dataWarnings } = await this.#call(() => ({ repository, stageVolume }))
    if (dataWarnings.length > 0) await this.#save({ dataWarnings: [...this.run.dataWarnings, ...dataWarnings] })
  }

  /** Chooses the backups for a restore of a rebuild, which begins without one. */
  async #chooseBackups(source: string): Promise<void> {
    const { store, clock } = this.modules
    const list = (from: BackupTarget, volume: string): Promise<BackupSnapshot[]> =>
      volumeBackups(
        store.view(),
        { volume, groups: groupsOf(store.view(), volume), nowMs: clock.now() },
        async (name) => {
          const [id, repository] = [newObjectId(), volumeRepository(accessOf(store.view(), from), name)]
          return listAndRecord(this.modules, { name, target: from.id }, () =>
            this.#call(() => ({ id, repository, list: {} })),
          )
        },
      )
    const target = findTarget(store.view(), this.run.target)
    const backups = await list(target, source)
    const { atMs } = this.run.restore!
    if (isGroup(volumeObject(store.view(), source))) {
      const members = await chooseMembers(
        store.view(),
        { group: source, target, backups, atMs, id: '', isForced: true },
        list,
      )
      const dataWarnings = groupWarnings(source, members, otherMembers(store.view(), source, members, true))
      return this.#save({ snapshot: members[0]!.snapshot, restore: { ...this.run.restore!, members }, dataWarnings })
    }
    const own = new VolumeCatalog(store.view()).ownBackups(source, backups, '')
    const hasOwn = own.some((backup) => isDefaultCandidate(backup, atMs))
    return this.#save({
      snapshot: chooseSnapshot(hasOwn ? own : backups, { atMs }, `volume ${source} on target ${target.id}`),
    })
  }

  #repositoryOf({ volume, target, snapshot }: Omit<RestoredMember, 'name'>): BackupRepository {
    const view = this.modules.store.view()
    return volumeRepository(accessOf(view, findTarget(view, target)), repositoryName(snapshot, volume))
  }

  /** The members that keep their data are copied while their tasks run, for as long as that takes. */
  #hasCopiedOthers(view: ReadView, name: string): true | null {
    const move = findVolume(view, name)?.move
    if (move?.id !== this.run.id || move.phase !== MovePhase.MOVE_COPYING) return true
    this.#step('Copying the other members of the group')
    return null
  }

  #isUnclaimed(view: ReadView, name: string): true | null {
    const holder = restoreBlocker(view, { name, volume: findVolume(view, name) }, this.run)
    if (holder) this.#step(`Waiting: ${holder.message}`)
    return holder ? null : true
  }

  #hasSwitched(view: ReadView, name: string): true | null {
    const { id, nodeId } = this.run
    const volume = findVolume(view, name)
    if (volume?.copyId === id && volume.state === VolumeState.VOLUME_CREATED) return true
    if (volume?.copyId !== id && volume?.move?.copyId !== id) {
      const error = volume?.lastMove?.copyId === id ? volume.lastMove.error : ''
      throw conflict('switchFailed', `the data was not replaced: ${error || 'the volume was changed meanwhile'}`)
    }
    if (volume.copyId === id && isLostNode(view.get('node', nodeId)))
      throw unavailable('nodeLost', 'the node went down: it uses the restored data when it returns')
    const [user] = volume.copyId === id ? [] : new VolumeCatalog(view).index.users(volume)
    const userNode = view.get('node', user?.nodeId ?? '')
    this.#step(
      userNode
        ? `Waiting for a task of ${user?.serviceAnnotations?.name} on ${hostnameOf(userNode)} to stop`
        : `Waiting for ${this.run.hostname} to switch to the restored data`,
    )
    return null
  }

  /** The tasks that the restore command can run in; null while there is none. */
  #tasksToLoad(view: ReadView, name: string): Task[] | null {
    const { id, nodeId } = this.run
    const catalog = new VolumeCatalog(view)
    const running = catalog.runningTasks(name, nodeId, RESTORE_COMMAND_LABEL)
    const home = homeName(view, name)
    const tasks = running.filter((task) => copyIdFor(task, home) === id)
    if (tasks.length > 0) return tasks
    if (isLostNode(view.get('node', nodeId)))
      throw unavailable('nodeLost', 'the node went down before the restore command could run: restore the volume again')
    const [use] = catalog.index.services(name)
    if (!use) throw conflict('noRunningTask', 'the service was removed before the restore command could run')
    const { service } = use
    const cause = stoppedText(service) ?? startError(view.tasksOfService(service.id), home, id)
    this.#step(`Waiting for a task of ${service.spec?.annotations?.name} to start${cause && `: ${cause}`}`)
    return null
  }

  /** Returns the node's warnings. */
  async #load(
    dump: RestoredMember & { readonly id: string; readonly command: readonly string[]; readonly wasSent: boolean },
  ): Promise<BackupResult['dataWarnings']> {
    const tasks = await this.#until((view) => this.#tasksToLoad(view, dump.name), {
      ms: TASK_START_TIMEOUT_MS,
      error: () =>
        unavailable(
          'noRunningTask',
          `no task has started for the restore command: fix the service, and restore again (${this.progress?.step})`,
        ),
    })
    await this.#save({ restore: { ...this.run.restore!, isEmptied: true, isLoading: true } })
    const { dataWarnings } = await this.#call((isRepeated) => ({
      id: dump.id,
      repository: this.#repositoryOf(dump),
      loadDump: LoadDumpOperation.create({
        snapshotId: dump.snapshot!.id,
        taskIds: tasks.map((t) => t.id),
        command: [...dump.command],
        isResumed: dump.wasSent || isRepeated,
      }),
    }))
    return dataWarnings
  }

  #access(): TargetAccess {
    const view = this.modules.store.view()
    return accessOf(view, findTarget(view, this.run.target))
  }

  #call(fields: (isRepeated: boolean) => Partial<BackupOperation>): Promise<BackupResult> {
    const [id, nodeId] = [attemptId(this.run), this.run.nodeId]
    const [first, repeated] = [false, true].map((isRepeated) => BackupOperation.create({ id, ...fields(isRepeated) }))
    return callNode(this.modules, {
      nodeId,
      operation: (isRepeated) => (isRepeated ? repeated! : first!),
      signal: this.signal,
      onProgress: (progress) => {
        this.progress = progress
      },
    })
  }

  #step(step: string): void {
    this.progress = { step, doneBytes: 0, totalBytes: 0 }
  }

  async #save(change: Partial<BackupRun>): Promise<void> {
    const run = await this.modules.store.update((tx) =>
      isReplacedAttempt(tx, this.jobId, this.run) ? null : updateRun(tx, this.jobId, this.run.id, change),
    )
    if (!run) throw conflict('cancelled', 'cancelled')
    this.run = run
  }

  /** Waits for the first value of `check` that is not null, and returns it. */
  async #until<T>(check: (view: ReadView) => T | null, timeout?: { ms: number; error: () => Error }): Promise<T> {
    const { store, clock } = this.modules
    const stops: (() => void)[] = []
    try {
      return await new Promise<T>((resolve, reject) => {
        const onChange = (): void => {
          try {
            this.signal.throwIfAborted()
            const value = check(store.view())
            if (value !== null) resolve(value)
          } catch (e) {
            reject(e)
          }
        }
        const timer = timeout && clock.after(timeout.ms, () => reject(timeout.error()))
        this.signal.addEventListener('abort', onChange)
        stops.push(
          store.onCommit(onChange),
          () => this.signal.removeEventListener('abort', onChange),
          () => timer?.cancel(),
        )
        onChange()
      })
    } finally {
      for (const stop of stops) stop()
    }
  }
}

/** Has the jobs that a rebuilt project's data lacks run before its services start. */
function requestJobsOfRebuild(
  tx: Transaction,
  { id, snapshot, volume }: BackupRun & { readonly volume: string },
): void {
  const release = snapshot!.release
  if (!release || releasesOfVolume(tx, volume)?.stack !== release.stack) return
  const choice = { action: ReleaseAction.RELEASE_ACTION_RUN_JOBS, deploymentId: '', user: '' }
  requestRestore(tx, { id, volume, release, choice })
}

/**
 * Returns why no task runs on a copy of the volume: one is pending, or has failed. The result is "" if that is not
 * known.
 */
function startError(tasks: readonly Task[], volume: string, copyId: string): string {
  const failing = tasks.filter((task) => task.status?.err && (isWanted(task) || copyIdFor(task, volume) === copyId))
  const task = failing.find(isWanted) ?? failing.at(-1)
  if (!task) return ''
  const remedy =
    endReason(task) === TaskEndReason.END_UNHEALTHY
      ? '; the volume is empty until the restore command has run, so update the service with a health check that passes without data'
      : ''
  return printable(task.status!.err, 200) + remedy
}

const stopGraceMs = (tasks: readonly Task[]): number =>
  Math.max(0, ...tasks.map((t) => Number(t.spec?.container?.stopGracePeriod ?? DEFAULT_STOP_GRACE_NANOS))) / 1e6

/** Whether `backup` is one of those that made the state's `run` due. */
const isAfter = (backup: BackupRun, run: BackupRun): boolean =>
  (backup.ended?.seconds ?? 0) >= (run.due?.seconds ?? Infinity)
