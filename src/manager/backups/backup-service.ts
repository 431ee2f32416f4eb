import type * as grpc from '@grpc/grpc-js'
import {
  type AddBackupTargetResponse,
  BackupListing,
  type BackupNameRequest,
  BackupOperation,
  type BackupRepository,
  type BackupResult,
  type BackupSnapshot,
  type BackupStatus,
  Backups,
  BackupTarget,
  Empty,
  type ListBackupsRequest,
  type ListBackupsResponse,
  type PinBackupRequest,
  type RepositoryFinding,
  type StartBackupRequest,
  type StartedRuns,
  type StartRemovalRequest,
  type StartRepairRequest,
  type StartRestoreRequest,
  type StartVerificationRequest,
  type UpdateBackupTargetRequest,
} from '#proto'
import {
  conflict,
  invalid,
  Limiter,
  newObjectId,
  notFound,
  ShoalError,
  timeText,
  unavailable,
} from '../../common/index.js'
import { repositoryName } from '../../common/rules/backup-members.js'
import { groupOf, isGroup, isMember } from '../../common/rules/volume-kind.js'
import type { Loop } from '../feature/index.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { lastBackupOf, lookUp, restorableBackupOf } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { volumeName, volumeObject } from '../volume-model/index.js'
import { BackupCoordinator, type CoordinatorModules } from './coordinator.js'
import { recordFinding } from './damage.js'
import { checkBackupId, findBackup } from './find-backup.js'
import { groupsInStates, groupsOf, volumeBackups } from './group-backups.js'
import { chooseMembers } from './group-restores.js'
import { backupId, chooseSnapshot, jobOf, stateJobId, volumeOfJob } from './jobs.js'
import { callNode } from './node-client.js'
import { LISTINGS_MAX, RECONNECT_DELAY_MS, RESTIC_CALL_MS, STATE_WAIT_MS, TARGETS_MAX } from './options.js'
import { inJobOrder } from './order.js'
import { startRemoval } from './removal-requests.js'
import { startRepair } from './repair-requests.js'
import { replicaWithLaterBackup, restoreFromReplica } from './replicas.js'
import {
  acknowledgeShrinkage,
  cancelRun,
  checkVolumeName,
  removeTarget,
  requireNoRun,
  sourceTarget,
  startBackup,
  startRestore,
  updateTarget,
} from './requests.js'
import { listAndRecord } from './restorable.js'
import { writableTarget } from './schedules.js'
import { findDirectories, targetDirectory } from './target-directories.js'
import {
  accessOf,
  checkHasCredentials,
  checkPathStyle,
  checkTargetName,
  findTarget,
  isDirectory,
  newKey,
  parseKey,
  parseTargetUrl,
  stateRepository,
  targetsOf,
  volumeRepository,
} from './targets.js'
import { VerificationCoordinator } from './verification-coordinator.js'
import { startVerification } from './verification-requests.js'
import { VolumeCatalog } from './volume-catalog.js'

/** What backups need of the manager. */
export type BackupModules = CoordinatorModules & LeaderCallModules

type BackupChoice = Pick<StartRestoreRequest, 'volume' | 'target' | 'node' | 'atMs' | 'snapshot'>

/** Backups on one manager. It forwards calls to the leader, and runs the coordinator while it is the leader. */
export class BackupService {
  #coordinator: BackupCoordinator | null = null
  #verifier: VerificationCoordinator | null = null
  readonly #stopping = new AbortController()
  readonly #listings = new Limiter(LISTINGS_MAX)
  readonly #calls: LeaderCalls<typeof Backups>

  constructor(private readonly modules: BackupModules) {
    this.#calls = new LeaderCalls(
      modules,
      Backups,
      {
        AddTarget: (r) => this.#addTarget(r),
        RemoveTarget: (r) => this.#removeTarget(r),
        Status: () => this.#status(),
        ListBackups: (r) => this.#list(r),
        StartBackup: (r) => this.#startBackup(r),
        StartRestore: (r) => this.#startRestore(r),
        CancelRun: (r) => this.#cancelRun(r),
        UpdateTarget: (r) => this.#updateTarget(r),
        StartVerification: (r) => this.#startVerification(r),
        PinBackup: (r) => this.#pin(r),
        StartRepair: (r) => this.#startRepair(r),
        StartRemoval: (r) => this.#startRemoval(r),
        ReportFinding: (r) => this.#recordFinding(r),
      },
      {
        methods: ['AddTarget', 'ListBackups', 'StartRestore', 'StartVerification', 'PinBackup', 'StartRemoval'],
        ms: RESTIC_CALL_MS,
      },
    )
  }

  /** Starts the loops that carry out runs and verifications. Only the leader calls it. */
  startCoordinators(store: Store = this.modules.store): Loop {
    this.#coordinator = new BackupCoordinator({ ...this.modules, store })
    this.#verifier = new VerificationCoordinator({ ...this.modules, store })
    return { stop: () => this.#stopCoordinators() }
  }

  /** The coordinators stop before the tunnels close, which they would record as failures of their runs. */
  stop(): Promise<void> {
    this.#stopping.abort(unavailable('stopping', 'this manager is shutting down'))
    return this.#stopCoordinators()
  }

  async #stopCoordinators(): Promise<void> {
    const running = [this.#coordinator, this.#verifier]
    this.#coordinator = this.#verifier = null
    await Promise.all(running.map(async (coordinator) => coordinator?.stop()))
  }

  /** Creates the target's first repository, or with a key opens it. @throws conflict `targetExists`; restic's errors */
  addTarget = (r: BackupTarget) => this.#calls.call('AddTarget', r)
  removeTarget = (r: BackupNameRequest) => this.#calls.call('RemoveTarget', r)
  /** Starts backups, and returns when their runs are in the store. `status` shows their progress. */
  startBackup = (r: StartBackupRequest) => this.#calls.call('StartBackup', r)
  startRestore = async (r: StartRestoreRequest) => {
    return this.#calls.call('StartRestore', r)
  }
  cancelRun = (r: BackupNameRequest) => this.#calls.call('CancelRun', r)
  updateTarget = (r: UpdateBackupTargetRequest) => this.#calls.call('UpdateTarget', r)
  startVerification = (r: StartVerificationRequest) => this.#calls.call('StartVerification', r)
  pin = (r: PinBackupRequest) => this.#calls.call('PinBackup', r)
  startRepair = async (r: StartRepairRequest) => {
    return this.#calls.call('StartRepair', r)
  }
  startRemoval = async (r: StartRemovalRequest) => {
    return this.#calls.call('StartRemoval', r)
  }
  /** Stores damage that this manager's own restic has found. Never rejects: the caller has its own error to report. */
  reportFinding = async (r: RepositoryFinding): Promise<void> => {
    await this.#calls.call('ReportFinding', r).catch((e: unknown) => {
      this.modules.logger.warn('failed to record backup damage', { url: r.url, error: ShoalError.from(e).message })
    })
  }
  /** The backups, from the targets. */
  list = (r: ListBackupsRequest) => this.#calls.read('ListBackups', r)
  /** Returns the targets, schedules and runs in the store. */
  status = () => this.#calls.read('Status', Empty.create())

  /** The backup that a restore would use, for this manager's own restic to read. */
  async locate(choice: BackupChoice): Promise<{ repository: BackupRepository; snapshot: BackupSnapshot }> {
    const { target, snapshots } = await this.#candidates(choice)
    const snapshot = this.#chooseBackup(choice, target, snapshots)
    const access = accessOf(this.modules.store.view(), target)
    return { repository: volumeRepository(access, repositoryName(snapshot, choice.volume)), snapshot }
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  #leader(): BackupCoordinator {
    if (!this.#coordinator) throw unavailable('notLeader', 'this manager is not the leader')
    return this.#coordinator
  }

  /** Adds a backup target, which is stored only if its repository opens. */
  async #addTarget(given: BackupTarget): Promise<AddBackupTargetResponse> {
    const { store } = this.modules
    const hasKey = given.key !== ''
    checkTargetName(given.id)
    const target = {
      ...given,
      meta: null,
      allowsLocal: false,
      url: parseTargetUrl(given.url),
      key: hasKey ? parseKey(given.key) : newKey(),
    }
    checkHasCredentials(target.url, target.credentialsSecret !== '', '--credentials SECRET')
    if (given.allowsLocal && !isDirectory(target.url))
      throw invalid('conflictingOptions', '--allow-local applies only to a directory: omit it')
    if (target.isReadOnly && !hasKey) throw invalid('noKey', 'a read-only target needs its key: use --key-file')
    checkCanAdd(store.view(), target)
    // Backups that exist under such a URL stay usable if they open.
    if (!hasKey) checkPathStyle(target.url)

    const repository = { ...stateRepository(accessOf(store.view(), target), ''), requiredFile: '' }
    const listed = await this.#callSelf(repository, { list: {} }).catch((e: unknown) => {
      checkPathStyle(target.url)
      if (hasKey || ShoalError.from(e).code !== 'wrongKey') throw e
      throw conflict(
        'targetExists',
        `${target.url} has backups already: give its key with --key-file, or use another location`,
      )
    })
    if (listed.isMissing && hasKey)
      throw notFound(
        'noRepository',
        `there are no backups at ${target.url}: check the location, or omit --key-file for a new target`,
      )
    if (listed.isOnHostDisk && !target.isReadOnly && !given.allowsLocal)
      throw invalid(
        'localTarget',
        `${target.url} is on a local file system of ${this.#hostname()}, so the backups would be lost with that host: mount a network file system there on every node, or add --allow-local`,
      )
    const { isLocal } = listed.isMissing ? await this.#callSelf(repository, { init: {} }) : listed
    try {
      await store.update((tx) => {
        checkCanAdd(tx, target)
        tx.create('backupTarget', target)
      })
    } catch (e) {
      if (hasKey) throw e
      // The call must not be repeated at the next leader, which would find a repository whose key nobody has.
      const { message } = ShoalError.from(e)
      throw unavailable(
        'targetNotStored',
        `${message}; delete the empty repository ${repository.url} before you try again`,
      )
    }
    const warnings =
      isLocal && !target.isReadOnly && !given.allowsLocal && !(await this.#isShared(target))
        ? [localTargetWarning(target, this.#hostname())]
        : []
    return { key: hasKey ? '' : target.key, warnings }
  }

  /** Whether other hosts have the same directory on their local file systems, as those of a lab do. */
  async #isShared(target: BackupTarget): Promise<boolean> {
    const reports = await findDirectories(this.modules)
    const { dependsOn, isSeparate } = targetDirectory(this.modules.store.view(), target, reports)
    return dependsOn.length > 1 && !isSeparate
  }

  async #updateTarget(request: UpdateBackupTargetRequest): Promise<Empty> {
    await this.modules.store.update((tx) => updateTarget(tx, request))
    return Empty.create()
  }

  async #removeTarget({ name }: BackupNameRequest): Promise<Empty> {
    await this.#afterStateBackup(() => this.modules.store.update((tx) => removeTarget(tx, name)))
    return Empty.create()
  }

  async #status(): Promise<BackupStatus> {
    const coordinator = this.#leader()
    await coordinator.reconcileWaiting()
    const view = this.modules.store.view()
    const targets = targetsOf(view).sort((a, b) => Number(a.isReadOnly) - Number(b.isReadOnly))
    return {
      targets: targets.map((target) => BackupTarget.create({ ...target, key: '' })),
      jobs: view.list('backupJob').map((job) => coordinator.withProgress(this.#verifier?.withProgress(job) ?? job)),
      groups: Object.fromEntries(
        view.list('volume').flatMap((v) => (isMember(v) ? [[volumeName(v), groupOf(v)!]] : [])),
      ),
    }
  }

  #startBackup(request: StartBackupRequest): Promise<StartedRuns> {
    const { store } = this.modules
    return this.#afterStateBackup(() => store.update((tx) => startBackup(tx, this.#leader().context(), request)))
  }

  #startRepair(request: StartRepairRequest): Promise<StartedRuns> {
    const { store } = this.modules
    return this.#afterStateBackup(() => store.update((tx) => startRepair(tx, this.#leader().context(), request)))
  }

  async #startRemoval(request: StartRemovalRequest): Promise<StartedRuns> {
    const { store } = this.modules
    request.snapshots.forEach(checkBackupId)
    if (request.target !== '') findTarget(store.view(), request.target)
    // The backups on other targets tell whether a good one remains.
    const { listings } = await this.#list({ volume: request.volume, target: '' })
    return this.#afterStateBackup(() =>
      store.update((tx) => startRemoval(tx, this.#leader().context(), request, listings)),
    )
  }

  async #recordFinding(finding: RepositoryFinding): Promise<Empty> {
    await this.modules.store.update((tx) => recordFinding(tx, finding, this.modules.clock.now()))
    return Empty.create()
  }

  /** Repeats a request that is refused while the swarm's state is being saved, which users cannot foresee. */
  async #afterStateBackup<T>(request: () => Promise<T>): Promise<T> {
    const { clock } = this.modules
    const deadlineMs = clock.monotonic() + STATE_WAIT_MS
    for (;;) {
      try {
        return await request()
      } catch (e) {
        if (!ShoalError.from(e).fields.isState || clock.monotonic() >= deadlineMs) throw e
      }
      await clock.sleep(RECONNECT_DELAY_MS, this.#stopping.signal)
    }
  }

  async #startRestore(request: StartRestoreRequest): Promise<StartedRuns> {
    const { store } = this.modules
    if (request.newName !== '') checkVolumeName(request.newName)
    const { volume, newName, atMs, snapshot: id, force: isForced } = request
    const { target, snapshots: backups } = await this.#candidates(request)
    const known = volumeObject(store.view(), volume)
    const namesGroup = known ? isGroup(known) : backups.at(-1)?.group === volume
    const choice = { group: volume, target, backups, atMs, id, isForced }
    const members = namesGroup && newName === '' ? await chooseMembers(store.view(), choice, this.#volumeBackups) : []
    const snapshot = members[0]?.snapshot ?? this.#chooseBackup(request, target, backups)
    const chosen = { ...request, target: target.id }
    return store.update((tx) => startRestore(tx, this.#leader().context(), chosen, snapshot, members))
  }

  async #candidates(request: BackupChoice): Promise<{ target: BackupTarget; snapshots: BackupSnapshot[] }> {
    const { store } = this.modules
    const { volume, atMs, snapshot: id } = request
    checkVolumeName(volume)
    if (atMs !== 0 && id !== '') throw invalid('conflictingOptions', 'give either a time or a snapshot')
    const target = sourceTarget(store.view(), volume, request.target)
    return { target, snapshots: await this.#volumeBackups(target, volume) }
  }

  #chooseBackup(request: BackupChoice, target: BackupTarget, snapshots: readonly BackupSnapshot[]): BackupSnapshot {
    const { volume, atMs, snapshot: id } = request
    const view = this.modules.store.view()
    const other = snapshots.length === 0 ? replicaWithLaterBackup(new VolumeCatalog(view).index, volume) : null
    if (other !== null)
      throw notFound(
        'noBackup',
        `there is no backup of volume ${volume}, but one of ${other}: ${restoreFromReplica(other, volume)}`,
      )
    const elsewhere = snapshots.length === 0 ? restorableBackupOf(view, volume) : null
    if (elsewhere && elsewhere.target !== target.id)
      throw notFound(
        'noBackup',
        `there is no backup of volume ${volume} on target ${target.id}, but one of ${timeText(elsewhere.snapshot!.timeMs)} on ${elsewhere.target}: use --target ${elsewhere.target}`,
      )
    const nodeId = request.node === '' ? '' : lookUp(view, 'node', request.node).id
    const candidates = id === '' ? new VolumeCatalog(view).ownBackups(volume, snapshots, nodeId) : snapshots
    const scope = candidates.length < snapshots.length ? " (those of other nodes' volumes need --snapshot)" : ''
    return chooseSnapshot(candidates, { atMs, id }, `volume ${volume} on target ${target.id}${scope}`)
  }

  #startVerification(request: StartVerificationRequest): Promise<StartedRuns> {
    const list = async (repository: BackupRepository) => (await this.#callSelf(repository, { list: {} })).snapshots
    const { store } = this.modules
    const backups = this.#volumeBackups
    return startVerification({ store, context: () => this.#leader().context(), list, backups }, request)
  }

  async #cancelRun({ name }: BackupNameRequest): Promise<Empty> {
    await this.modules.store.update((tx) => cancelRun(tx, name, this.modules.clock.now()))
    return Empty.create()
  }

  async #pin({ volume, target, snapshot: id, isPinned }: PinBackupRequest): Promise<Empty> {
    const { store } = this.modules
    checkBackupId(id)
    const { listings } = await this.#list({ volume, target })
    const { listing, backup } = findBackup(listings, { volume, id })
    const access = accessOf(store.view(), writableTarget(store.view(), listing.target))
    const name = repositoryName(backup, listing.volume)
    const repository = name === '' ? stateRepository(access, '') : volumeRepository(access, name)
    await this.#afterStateBackup(async () => requireNoRun(store.view(), name, listing.target))
    await this.#callSelf(repository, { pin: { snapshotId: backupId(backup), isPinned } })
    await store.update((tx) => acknowledgeShrinkage(tx, name, backup))
    return Empty.create()
  }

  async #list({ volume, target }: ListBackupsRequest): Promise<ListBackupsResponse> {
    const view = this.modules.store.view()
    if (volume !== '') checkVolumeName(volume)
    const first = findTarget(view, target)
    const targets = target === '' ? targetsOf(view) : [first]
    const listings = await Promise.all(
      targets.map(async (t) =>
        volume === '' ? this.#listTarget(view, t) : [await this.#listing(t, volume, this.#volumeBackups)],
      ),
    )
    return { listings: listings.flat() }
  }

  /** The snapshots of the swarm's state name the volumes, also those of another cluster. */
  async #listTarget(view: ReadView, target: BackupTarget): Promise<BackupListing[]> {
    const state = await this.#listing(target, '')
    if (state.error !== '') return [state]
    const own = view.list('backupJob').filter((job) => job.lastBackup?.target === target.id)
    const volumes = new Set([
      ...state.snapshots.flatMap((s) => s.volumes),
      ...own.flatMap((job) => volumeOfJob(job.id) ?? []),
    ])
    return [...(await Promise.all([...volumes].sort().map((volume) => this.#listing(target, volume)))), state]
  }

  async #listing(target: BackupTarget, volume: string, list = this.#backups): Promise<BackupListing> {
    const listing = BackupListing.create({ volume, target: target.id })
    try {
      if (volume !== '') checkVolumeName(volume)
      return { ...listing, snapshots: await this.#listings.run(() => list(target, volume)) }
    } catch (e) {
      return { ...listing, error: ShoalError.from(e).message }
    }
  }

  /**
   * Lists a volume's backups, together with those of its groups. If this cluster has made none, the saved states of
   * others may name such groups.
   */
  readonly #volumeBackups = async (target: BackupTarget, volume: string): Promise<BackupSnapshot[]> => {
    const view = this.modules.store.view()
    const isKnown = lastBackupOf(view, volume)?.target === target.id
    // Damage to the repository of the states does not keep volumes from being restored.
    const states = isKnown ? [] : await this.#backups(target, '').catch(() => [])
    const groups = [...groupsOf(view, volume), ...groupsInStates(states, volume)]
    return volumeBackups(view, { volume, groups, nowMs: this.modules.clock.now() }, (name) =>
      this.#backups(target, name),
    )
  }

  /** Lists the backups of one repository, oldest first. `volume` is "" for the swarm's state. */
  readonly #backups = async (target: BackupTarget, volume: string): Promise<BackupSnapshot[]> => {
    const { store, clock } = this.modules
    const access = accessOf(store.view(), target)
    const repository = volume === '' ? stateRepository(access, '') : volumeRepository(access, volume)
    const list = (): Promise<BackupResult> => this.#callSelf(repository, { list: {} })
    if (volume !== '') return listAndRecord(this.modules, { name: volume, target: target.id }, list)
    return inJobOrder((await list()).snapshots, jobOf(store.view(), stateJobId(target.id)), clock.now())
  }

  /** Runs restic on this manager's node. Errors name it, since the user may have asked another manager. */
  async #callSelf(repository: BackupRepository, kind: Partial<BackupOperation>): Promise<BackupResult> {
    const nodeId = this.modules.selfId()
    const operation = BackupOperation.create({ id: newObjectId(), repository, ...kind })
    try {
      return await callNode(this.modules, { nodeId, operation: () => operation, signal: this.#stopping.signal })
    } catch (e) {
      const { kind, code, message } = ShoalError.from(e)
      throw new ShoalError(kind, code, `on ${this.#hostname()}: ${message}`)
    }
  }

  #hostname(): string {
    const nodeId = this.modules.selfId()
    return this.modules.store.view().get('node', nodeId)?.description?.hostname || nodeId
  }
}

const localTargetWarning = ({ id, url }: BackupTarget, hostname: string): string =>
  `${url} is on a local file system of ${hostname}, so the backups would be lost with that host. To keep them elsewhere, run "shoal backup target rm ${id}", and add an S3 bucket or a network file system that every node mounts`

function checkCanAdd(view: ReadView, target: BackupTarget): void {
  if (target.includesAllImages && target.isReadOnly)
    throw invalid('conflictingOptions', 'a read-only target takes no images: omit --all-images or --read-only')
  const all = view.list('backupTarget')
  const same = all.find((t) => t.id === target.id || t.url === target.url)
  if (same) throw conflict('targetExists', `backup target ${same.id} exists already, at ${same.url}`)
  if (all.length >= TARGETS_MAX) throw invalid('tooManyTargets', `a swarm has at most ${TARGETS_MAX} backup targets`)
}
