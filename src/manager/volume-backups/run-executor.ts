import {
  BackupOperation,
  type BackupProgress,
  type BackupRepository,
  type BackupResult,
  type BackupRun,
  type BackupSnapshot,
  BackupStateOperation,
  BackupVolumeOperation,
  CopyState,
  LoadDumpOperation,
  NodeState,
  StageVolumeOperation,
  type Task,
  VolumeState,
} from '#proto'
import { conflict, newObjectId, unavailable } from '../../common/index.js'
import type { ReadView, Store } from '../store/index.js'
import { findVolume, switchToStagedCopy } from '../volumes/homes.js'
import { copyIdFor } from '../volumes/volume-index.js'
import { activeRun, chooseSnapshot, type Outcome, updateRun, volumeOfJob } from './jobs.js'
import { callNode, type NodeAccess } from './node-client.js'
import { TASK_START_TIMEOUT_MS } from './options.js'
import { type Policy, widestKeep } from './policy.js'
import { requireRestoreCommand } from './requests.js'
import { accessOf, findTarget, stateRepository, type TargetAccess, volumeRepository } from './targets.js'
import { VolumeCatalog } from './volume-catalog.js'

/** What runs need of the manager. */
export interface RunModules extends NodeAccess {
  readonly store: Store
  /** The file of `shoal swarm backup`, without an unlock key. */
  readonly swarmState: () => Promise<Iterable<Uint8Array>>
}

const DEFAULT_STOP_GRACE_NANOS = 10e9

/** Carries out one run of the store. Each step can be repeated, so the next leader continues with a new executor. */
export class RunExecutor {
  progress: BackupProgress | null = null

  constructor(
    private readonly jobId: string,
    private run: BackupRun,
    private readonly modules: RunModules,
    private readonly signal: AbortSignal,
  ) {}

  async execute(): Promise<Outcome> {
    const volume = volumeOfJob(this.jobId)
    if (volume !== null && this.run.restore) return this.#restore(volume, this.run.restore.volume)
    const { snapshots, addedBytes, suspendedMs, warning } = await (volume === null
      ? this.#backUpState()
      : this.#backUpVolume(volume))
    return { snapshot: snapshots[0] ?? null, addedBytes, suspendedMs, warning }
  }

  /** Ends whatever the node does for this run. */
  async cancelOnNode(signal: AbortSignal): Promise<void> {
    for (const id of [this.run.id, this.#loadId]) {
      const operation = (): BackupOperation => BackupOperation.create({ id, cancel: {} })
      await callNode(this.modules, { nodeId: this.run.nodeId, operation, signal })
    }
  }

  get #loadId(): string {
    return `${this.run.id}-load`
  }

  #backUpVolume(volume: string): Promise<BackupResult> {
    const { store, clock } = this.modules
    const { nodeId, removeLocks } = this.run
    return this.#call(() => {
      const catalog = new VolumeCatalog(store.view())
      const { mode, keep, command, suspendMaxMs } = catalog.policy(volume, clock.now())
      const tasks = catalog.runningTasks(volume, nodeId, mode === 'command' ? 'shoal.backup.command' : '')
      const graces = tasks.map((t) => t.spec?.container?.stopGracePeriod ?? DEFAULT_STOP_GRACE_NANOS)
      const backupVolume = BackupVolumeOperation.create({
        ...{ volume, mode, keep: { ...keep }, command: [...command], suspendMaxMs, removeLocks },
        taskIds: tasks.map((t) => t.id),
        stopTimeoutSeconds: Math.ceil(Math.max(0, ...graces) / 1e9),
      })
      return { repository: volumeRepository(this.#access(), volume), backupVolume }
    })
  }

  async #backUpState(): Promise<BackupResult> {
    const { store, clock } = this.modules
    const state = Buffer.concat([...(await this.modules.swarmState())])
    const view = store.view()
    const catalog = new VolumeCatalog(view)
    const jobs = view.list('backupJob').filter((job) => job.lastBackup?.target === this.run.target)
    const volumes = jobs.flatMap((job) => volumeOfJob(job.id) ?? [])
    // The state is kept as long as any scheduled backup that may need it.
    const scheduled = jobs.flatMap((job) => (job.schedule && volumeOfJob(job.id)) || [])
    const keep = widestKeep(scheduled.map((name): Policy['keep'] => catalog.policy(name, clock.now()).keep))
    const removeLocks =
      this.run.removeLocks || jobs.some((job) => job.lastBackup?.removeLocks && isAfter(job.lastBackup, this.run))
    const backupState = BackupStateOperation.create({ state, volumes, keep: { ...keep }, removeLocks })
    return this.#call(() => ({ repository: stateRepository(this.#access(), view.cluster()?.id ?? ''), backupState }))
  }

  async #restore(name: string, source: string): Promise<Outcome> {
    const { store, clock } = this.modules
    const { id: copyId, nodeId } = this.run
    const repository = (): BackupRepository => volumeRepository(this.#access(), source)
    const snapshot = this.run.snapshot ?? (await this.#chooseSnapshot(repository, source))
    const catalog = new VolumeCatalog(store.view())
    // Under another name, the output of a command is restored as a file.
    const isLoaded = snapshot.mode === 'command' && name === source
    const command = isLoaded ? requireRestoreCommand(catalog, name, clock.now()) : []
    const labels = catalog.labels(name)

    const volume = findVolume(store.view(), name)
    const isStaged = catalog.index.copies(name, CopyState.COPY_STAGED).some(({ copy }) => copy.id === copyId)
    if (!isStaged && ![volume?.copyId, volume?.move?.copyId, volume?.lastMove?.copyId].includes(copyId)) {
      const stageVolume = StageVolumeOperation.create({ volume: name, snapshot: isLoaded ? null : snapshot, labels })
      await this.#call(() => ({ repository: repository(), stageVolume }))
    }

    this.#step('Replacing the data')
    await store.update((tx) => {
      if (activeRun(tx.get('backupJob', this.jobId))?.id !== copyId) throw conflict('cancelled', 'cancelled')
      if (findVolume(tx, name)?.copyId !== copyId) switchToStagedCopy(tx, { name, labels, nodeId, copyId }, newObjectId)
      // From here on the volume is empty until the command has run.
      if (isLoaded) updateRun(tx, this.jobId, copyId, { restore: { ...this.run.restore!, isEmptied: true } })
    })
    await this.#until((view) => this.#hasSwitched(view, name))
    if (isLoaded) await this.#load(name, { repository, snapshot, command })
    return {}
  }

  async #chooseSnapshot(repository: () => BackupRepository, source: string): Promise<BackupSnapshot> {
    const id = newObjectId()
    const { snapshots } = await this.#call(() => ({ id, repository: repository(), list: {} }))
    const what = `volume ${source} on target ${this.run.target}`
    const snapshot = chooseSnapshot(snapshots, { atMs: this.run.restore!.atMs }, what)
    await this.#save({ snapshot })
    return snapshot
  }

  #hasSwitched(view: ReadView, name: string): true | null {
    const { id, nodeId } = this.run
    const volume = findVolume(view, name)
    if (volume?.copyId === id && volume.state === VolumeState.VOLUME_CREATED) return true
    if (volume?.copyId !== id && volume?.move?.copyId !== id) {
      const error = volume?.lastMove?.copyId === id ? volume.lastMove.error : ''
      throw conflict('switchFailed', `the data was not replaced: ${error || 'the volume was changed meanwhile'}`)
    }
    const node = view.get('node', nodeId)
    if (volume.copyId === id && (!node || node.status?.state === NodeState.NODE_DOWN))
      throw unavailable('nodeLost', 'the node went down: it uses the restored data when it returns')
    return null
  }

  async #load(
    name: string,
    dump: { repository: () => BackupRepository; snapshot: BackupSnapshot; command: readonly string[] },
  ): Promise<void> {
    this.#step('Waiting for the task')
    const running = (view: ReadView): Task[] | null => {
      const tasks = new VolumeCatalog(view)
        .runningTasks(name, this.run.nodeId, 'shoal.backup.restore-command')
        .filter((task) => copyIdFor(task, name) === this.run.id)
      return tasks.length > 0 ? tasks : null
    }
    const tasks = await this.#until(running, {
      ms: TASK_START_TIMEOUT_MS,
      error: unavailable(
        'noRunningTask',
        'no task has started for the restore command: fix the service, and restore again',
      ),
    })
    const wasSent = this.run.restore!.isLoading
    await this.#save({ restore: { ...this.run.restore!, isEmptied: true, isLoading: true } })
    await this.#call((isRepeated) => ({
      id: this.#loadId,
      repository: dump.repository(),
      loadDump: LoadDumpOperation.create({
        snapshotId: dump.snapshot.id,
        taskIds: tasks.map((t) => t.id),
        command: [...dump.command],
        isResumed: wasSent || isRepeated,
      }),
    }))
  }

  #access(): TargetAccess {
    const view = this.modules.store.view()
    return accessOf(view, findTarget(view, this.run.target))
  }

  #call(fields: (isRepeated: boolean) => Partial<BackupOperation>): Promise<BackupResult> {
    const { id, nodeId } = this.run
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
    const run = await this.modules.store.update((tx) => updateRun(tx, this.jobId, this.run.id, change))
    if (!run) throw conflict('cancelled', 'cancelled')
    this.run = run
  }

  /** Resolves with the first value of `check` that is not null. */
  async #until<T>(check: (view: ReadView) => T | null, timeout?: { ms: number; error: Error }): Promise<T> {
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
        const timer = timeout && clock.after(timeout.ms, () => reject(timeout.error))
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

/** Whether `backup` is one of those that made the state's `run` due. */
const isAfter = (backup: BackupRun, run: BackupRun): boolean =>
  (backup.ended?.seconds ?? 0) >= (run.due?.seconds ?? Infinity)
