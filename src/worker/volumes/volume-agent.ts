import { isDeepStrictEqual } from 'node:util'
import type { Task } from '#proto'
import { type Assignments, VolumeState as CreationState, type NodeDescription, type Volume, VolumeOrigin } from '#proto'
import { type Clock, Emitter, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isRestorePending } from '../../common/rules/move-kind.js'
import { groupOf, isGroup } from '../../common/rules/volume-kind.js'
import type { InactiveCopy, VolumeCopies, VolumeRecord } from '../../runtime/index.js'
import type { ImagePrefetcherModules } from '../images/index.js'
import { AllocationReporter } from './allocation-reporter.js'
import type { NodeVolumes, SnapshotRequests, StagedCopy } from './contract.js'
import { dataExists, existingData, isAbandoned } from './existing-data.js'
import { formerMemberIdentity } from './former-members.js'
import { MEASURE_INTERVAL_MS, REPORT_INTERVAL_MS, RETRY_MS } from './options.js'
import { reportCopies } from './report.js'
import { RestorePoints } from './restore-points.js'
import { SizeReporter } from './size-reporter.js'
import { installSources } from './source-gate.js'
import { SourceInstaller, type SourceInstallerModules } from './source-installer.js'
import { type StandbyAge, Standbys } from './standby/standbys.js'
import type { SnapshotTransport } from './standby/transport.js'
import { TaskGate } from './task-gate.js'
import { partialKey, Transfers } from './transfers.js'
import type { TransferProgress, VolumeTransport } from './transport.js'
import { identityOf, nameOf, VolumeState, wantedSizeBytes } from './volume-state.js'

/** A container that has a volume mounted. */
export interface VolumeUser {
  readonly name: string
  /** Null for a standalone container. */
  readonly taskId: string | null
  readonly isWriter: boolean
}

export interface VolumeAgentModules extends ImagePrefetcherModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly copies: VolumeCopies
  readonly sources: SourceInstallerModules['sources']
  /** For sharing it with another component. */
  readonly state?: VolumeState
  readonly transport: VolumeTransport
  readonly snapshotTransport: SnapshotTransport
  /** This node's id; "" outside a swarm. */
  readonly nodeId: () => string
  /** Null if the user of the mount is not a container. */
  readonly userOf: (user: string, name: string) => VolumeUser | null
}

/** Makes this node's copies match the Volume objects that the managers send (contract.ts). */
export class VolumeAgent implements NodeVolumes {
  readonly gate: TaskGate
  readonly points: RestorePoints
  readonly #state: VolumeState
  readonly #transfers: Transfers
  readonly #standbys: Standbys
  readonly #installer: SourceInstaller
  /** The standby copies of volumes that an operator has removed. */
  readonly #removedStandbys = new Set<string>()
  /** The ids of the volumes whose home on this node the managers have removed, as for `shoal.home=none`. */
  readonly #releasedVolumes = new Set<string>()
  /** By the id of a group: the members that its copy has had. */
  readonly #createdMembers = new Map<string, ReadonlySet<string>>()
  /** The former members that are being retired, as GROUP/NAME, and whether a pass has asked for that again meanwhile. */
  readonly #retiring = new Map<string, boolean>()
  /** Why the last change of a volume failed, by name. */
  readonly #errors = new Map<string, string>()
  readonly #reportChanged = new Emitter<void>()
  readonly #unsubscribe: () => void
  readonly #sizeReporter = new SizeReporter()
  readonly #allocations: AllocationReporter
  readonly #measuring: Timer
  #reconciling: Promise<void> | null = null
  #isDirty = false
  #isStopped = false
  #retry: Timer | null = null
  #reportTimer: Timer | null = null
  #isReportDue = false
  #lastReport = ''

  constructor(private readonly modules: VolumeAgentModules) {
    const { copies, userOf } = modules
    const state = modules.state ?? new VolumeState(modules.nodeId)
    this.#state = state
    this.#allocations = new AllocationReporter(copies)
    this.#standbys = new Standbys({ ...modules, state, onStatus: () => this.#reportNow() })
    const standaloneName = (user: string): string | null => {
      const found = userOf(user, '')
      return found?.taskId === null ? found.name : null
    }
    this.points = new RestorePoints({ ...modules, state, standaloneName, onStatus: () => this.#reportNow() })
    this.#transfers = new Transfers({
      ...modules,
      standbys: this.#standbys,
      state,
      standaloneName,
      onStatus: () => this.#reportNow(),
    })
    this.gate = new TaskGate({
      copies,
      state,
      writerTaskId: (user, name) => {
        const found = userOf(user, name)
        return found?.isWriter ? found.taskId : null
      },
      errorOf: (name) => this.#errors.get(name) ?? null,
    })
    this.#installer = new SourceInstaller({
      ...modules,
      state,
      takeRequestedPoints: (name) => this.points.beforeChange(name),
      areStartsBlocked: this.gate.isBlocked,
      onStatus: () => this.#reportNow(),
    })
    state.changed.on(() => this.#installer.poll())
    this.#measuring = modules.clock.every(MEASURE_INTERVAL_MS, () => void this.#measure())
    let memberCount = countMembers(copies)
    this.#unsubscribe = copies.onChange(() => {
      state.changed.emit()
      this.#kick()
      const isAwaited = this.volumes().some((v) => v.move !== null || v.state === CreationState.VOLUME_PENDING)
      // The managers would give a new service the member that has just been removed.
      const previous = memberCount
      memberCount = countMembers(copies)
      if (isAwaited || memberCount < previous) this.#reportNow()
      else this.#reportSoon()
    })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#unsubscribe()
    this.#measuring.cancel()
    this.#retry?.cancel()
    this.#reportTimer?.cancel()
    await this.#installer.stop()
    await this.#reconciling
    await this.#transfers.retain(new Set())
    await this.#standbys.retain([])
    await this.points.stop()
  }

  apply(assignments: Assignments): void {
    // A changed volume is tried again, so its last error must not reject a new task.
    for (const { volume } of assignments.upserts) if (volume) this.#errors.delete(nameOf(volume))
    for (const id of assignments.removedVolumes) {
      this.#createdMembers.delete(id)
      if (this.#state.volumes.get(id)?.home === this.modules.nodeId()) this.#releasedVolumes.add(id)
      const standby = this.#state.volumes.get(id)?.standby
      if (standby?.nodeId === this.modules.nodeId()) this.#removedStandbys.add(standby.copyId)
    }
    if (this.#state.apply(assignments)) this.#kick()
  }

  /** Outside a swarm, this node's volumes are ordinary ones again. */
  async leave(): Promise<void> {
    this.#state.volumes.clear()
    this.#state.isSynced = true
    this.#kick()
    await this.#reconciling
    await this.#standbys.poll()
    this.#state.isSynced = false
  }

  report(): Pick<
    NodeDescription,
    | 'volumes'
    | 'volumeTransfers'
    | 'volumeSizeObstacle'
    | 'volumeFreeBytes'
    | 'volumeStandbys'
    | 'restorePoints'
    | 'volumeSources'
  > {
    const { sizes } = this.modules.copies
    const volumes = this.#sizeReporter.withSizes(reportCopies(this.modules.copies), sizes.statuses(), this.#errors)
    const volumeSizeObstacle = sizes.obstacle()
    return {
      volumes: this.#allocations.withAllocations(volumes),
      volumeSizeObstacle,
      volumeFreeBytes: volumeSizeObstacle ? null : this.#sizeReporter.freeBytes(sizes.hostFreeBytes(), volumes),
      volumeStandbys: this.#standbys.statuses(),
      restorePoints: this.points.reports(),
      volumeSources: this.#installer.reports(),
      volumeTransfers: this.#transfers.statuses(),
    }
  }

  onReportChange(listener: () => void): () => void {
    return this.#reportChanged.on(listener)
  }

  /** Whether this node's volume is, or without word from the managers may be, the data of a volume with a home. */
  hasHome(name: string): boolean {
    const { isSynced, volumes } = this.#state
    const record = this.modules.copies.get(name)
    if (this.modules.nodeId() === '') return false
    const group = record ? undefined : this.modules.copies.groups.member(name)?.group
    if (group) return this.hasHome(group)
    if (this.#state.byName(name)?.home === this.modules.nodeId()) return true
    if (record?.cluster === undefined) return !isSynced && record?.isRebuilt === true
    return !isSynced || volumes.has(record.cluster.volumeId)
  }

  /** Whether a prune keeps the volume: it has a home, or had one that these managers have not taken away. */
  isProtected(name: string): boolean {
    const { copies } = this.modules
    const identity = (copies.get(name) ?? copies.groups.member(name))?.cluster
    return this.hasHome(name) || (identity !== undefined && !this.#releasedVolumes.has(identity.volumeId))
  }

  /** The retired copies, and the staged ones that no volume waits for. */
  unusedCopies(): readonly InactiveCopy[] {
    const { copies, nodeId } = this.modules
    // Without word from the managers, any of them may have become a volume's data.
    if (nodeId() !== '' && !this.#state.isSynced) return []
    return [...copies.inactive()].filter(({ id }) => !this.#isReferenced(id))
  }

  snapshotRequests = (): SnapshotRequests => this.#standbys
  transfers = (): readonly (TransferProgress & { readonly name: string })[] => this.#transfers.progress()
  standbyAges = (): readonly StandbyAge[] => this.#standbys.ages()
  volumes = (): readonly Volume[] => [...this.#state.volumes.values()]
  onChange = (listener: () => void): (() => void) => this.#state.changed.on(listener)
  blockStarts = (name: string): (() => void) => this.gate.blockStarts(name)

  /** Installs the wanted versions of the task's volumes. Call it after the gate has admitted the task. */
  async installSources(task: Task, signal: AbortSignal): Promise<void> {
    await installSources({ ...this.modules, state: this.#state, installer: this.#installer }, task, signal)
  }

  dataPath(name: string): string | null {
    const [volume, record] = [this.#state.byName(name), this.modules.copies.get(name)]
    return volume?.home === this.modules.nodeId() && record?.cluster?.copyId === volume.copyId
      ? record.mountpoint
      : null
  }

  containers(name: string): readonly string[] {
    return this.modules.copies.mounts(name).filter((user) => this.modules.userOf(user, name) !== null)
  }

  whenUnused(name: string, signal: AbortSignal): Promise<void> {
    return this.#state.until(() => this.modules.copies.mounts(name).length === 0, signal)
  }

  async stage(name: string, copyId: string, sizeBytes = 0, dataBytes = 0): Promise<StagedCopy> {
    const { copies, clock } = this.modules
    return {
      path: await copies.stage(copyId, sizeBytes, dataBytes),
      complete: async (labels, names = []) => {
        await copies.flush()
        const createdMs = clock.now()
        const members = Object.fromEntries(names.map((member) => [member, { labels: {}, createdMs }]))
        await copies.complete(copyId, { name, labels, createdMs, ...(names.length > 0 && { members }) })
        this.#reportNow()
      },
      discard: () => copies.remove(copyId),
    }
  }

  async #measure(): Promise<void> {
    await this.modules.copies.sizes.refresh()
    this.points.poll()
    this.#reportNow()
    // A large directory takes minutes. The next report has the result.
    this.#allocations
      .refresh(this.report().volumes)
      .catch((error: unknown) =>
        this.modules.logger.warn('failed to measure copies of volumes', { error: String(error) }),
      )
    await this.#standbys.poll()
  }

  #kick(): void {
    this.#isDirty = true
    if (this.#reconciling !== null || this.#isStopped || !this.#state.isSynced) return
    this.#reconciling = Promise.resolve().then(async () => {
      while (this.#isDirty && !this.#isStopped) {
        this.#isDirty = false
        await this.#reconcile()
      }
      this.#reconciling = null
    })
  }

  /** Never rejects: what fails is tried again later. */
  async #reconcile(): Promise<void> {
    const { copies } = this.modules
    const volumes = this.volumes()
    this.points.poll()
    await this.#transfers.retain(new Set(volumes.flatMap((v) => v.move?.copyId ?? [])))
    await this.#standbys.retain(volumes)
    const resumable = volumes.filter((v) => v.move !== null).map(partialKey)
    for (const key of [...copies.partial()])
      if (!resumable.includes(key)) await this.#attempt(key, () => copies.removePartial(key))
    for (const volume of volumes) await this.#attempt(nameOf(volume), () => this.#reconcileCopy(volume))
    for (const { name, cluster, sealedBy } of [...copies.active()]) {
      if (sealedBy === undefined) continue
      const volume = this.#state.volumes.get(cluster?.volumeId ?? '')
      // After a move that succeeded, the copy stays sealed until it is retired.
      const hasEnded = volume === undefined || (volume.copyId === cluster?.copyId && volume.move?.copyId !== sealedBy)
      if (hasEnded) await this.#attempt(name, () => this.#unseal(name, volume))
    }
    for (const { id, state, record } of [...copies.inactive()]) {
      // One that has lost its volume during this pass may still receive, until the next.
      if (state === 'retired' || this.#isReferenced(id) || volumes.some((v) => v.standby?.copyId === id)) continue
      // A restored copy has no identity, and its switch may not have begun yet.
      const isObsolete = record.cluster !== undefined || this.volumes().some((v) => v.lastMove?.copyId === id)
      const isOrphaned = state === 'standby' && !this.#state.volumes.has(record.cluster?.volumeId ?? '')
      if (this.#removedStandbys.delete(id)) await this.#attempt(record.name, () => copies.remove(id))
      else if (isObsolete) await this.#attempt(record.name, () => copies.retireStaged(id, isOrphaned))
    }
    for (const volume of volumes) {
      if (this.#state.volumes.get(volume.id) !== volume) continue
      this.#standbys.ensure(volume)
      this.#transfers.ensure(volume)
    }
  }

  /** Unseals a copy that stays the volume's data. A restore from a point is first applied if committed, or else discarded. */
  async #unseal(name: string, volume: Volume | undefined): Promise<void> {
    const { copies } = this.modules
    // The move may have ended during this pass, and its transfer is stopped in the next.
    if (this.#transfers.isRestoring(copies.get(name)?.sealedBy ?? '')) return
    const committedId = volume && isRestorePending(volume) ? volume.pointRestore!.id : ''
    if (committedId !== '' || copies.sizes.statuses().get(name)?.mountError === '')
      await copies.points.endRestore(name, committedId)
    await copies.unseal(name)
    if (committedId !== '') this.#reportNow()
  }

  async #reconcileCopy(volume: Volume): Promise<void> {
    const { copies, nodeId, logger } = this.modules
    const name = nameOf(volume)
    const record = copies.get(name)
    const identity = record?.cluster
    if (identity?.copyId === volume.copyId) {
      if (isGroup(volume)) await this.#reconcileMembers(volume)
      return copies.sizes.grow(name, wantedSizeBytes(volume))
    }
    if (volume.generation === 0) return
    const isOwn = identity?.volumeId === volume.id
    // The managers' state is older than this copy. The operator decides.
    if (isOwn && identity.generation > volume.generation) return
    // So is a state that has given this copy's generation to an empty one.
    if (isOwn && identity.generation === volume.generation && isAbandoned(volume)) {
      if (volume.home === nodeId()) throw dataExists(record!, nodeId())
      return
    }
    const retire = async (): Promise<boolean> => {
      if (!(await copies.retire(name))) return false
      logger.info('retired the earlier copy of a volume', { volume: name })
      return true
    }
    if (volume.home !== nodeId()) {
      const { standby } = volume
      // After a move to the standby, the new home has everything that this copy has.
      if (standby?.nodeId === nodeId() && standby.formerCopyId === identity?.copyId && record?.sealedBy !== undefined)
        await copies.snapshots.demote(name, standby.copyId)
      else if (isOwn) await retire()
      return
    }
    const claim = (): Promise<void> => copies.claim(name, identityOf(volume), volume.spec?.annotations?.labels ?? {})
    if (volume.state === CreationState.VOLUME_CREATED) {
      // This node has reported the current copy under that name, and only its record was lost since.
      if (record?.isRebuilt) await claim()
      return
    }
    const { origin, copyId } = volume
    if (origin === VolumeOrigin.ORIGIN_EXISTING && record === null) return
    if (origin === VolumeOrigin.ORIGIN_COPY && ![...copies.inactive()].some(({ id }) => id === copyId)) return
    const replaces = origin === VolumeOrigin.ORIGIN_COPY || isAbandoned(volume)
    const member = replaces || record !== null ? null : existingData(copies, this.#state, name)
    if (member) throw dataExists(member, nodeId())
    if (replaces && record !== null && !(await retire())) return
    if (origin === VolumeOrigin.ORIGIN_COPY) await copies.activate(copyId, identityOf(volume))
    else await claim()
  }

  /** A volume of its own would hide the member from containers, so it is retired, as for any new copy. */
  async #reconcileMembers(group: Volume): Promise<void> {
    const { copies, logger } = this.modules
    // The members may be those of its next copy by now.
    if (this.#state.volumes.get(group.id)?.copyId !== group.copyId) return
    const recorded = copies.get(nameOf(group))?.members
    const members = { ...this.#state.membersOf(group) }
    // `volume rm` can delete a member here before the assignments say so. It must not be created again.
    const created = new Set<string>()
    const refused: VolumeRecord[] = []
    for (const member of this.volumes().filter((volume) => groupOf(volume) === nameOf(group))) {
      const existing = this.#dataReplacedBy(member, group)
      if (existing) {
        refused.push(existing)
        delete members[nameOf(member)]
        continue
      }
      const key = `${group.copyId}/${member.id}`
      if (recorded?.[nameOf(member)]) created.add(key)
      else if (this.#createdMembers.get(group.id)?.has(key)) {
        created.add(key)
        delete members[nameOf(member)]
      }
    }
    this.#createdMembers.set(group.id, created)
    for (const name of Object.keys(recorded ?? {})) void this.#retireFormerMember(group, name)
    // An adopted copy can have the earlier files of a volume that is in another group now.
    const foreign = Object.keys(recorded ?? {}).filter((name) => {
      const other = this.#state.byName(groupOf(this.#state.byName(name)) ?? '')
      return other?.home === group.home && other.id !== group.id
    })
    if (
      !recorded ||
      foreign.length > 0 ||
      Object.entries(members).some(([name, labels]) => !isDeepStrictEqual(recorded[name]?.labels, labels))
    )
      await copies.groups.addMembers(nameOf(group), members, foreign)
    void this.#retireForeignMembers(group)
    for (const name of Object.keys(members))
      if (copies.get(name) !== null && (await copies.retire(name)))
        logger.info('retired a volume that has the name of a member', { volume: name, group: nameOf(group) })
    if (refused[0]) throw dataExists(refused[0], this.modules.nodeId())
  }

  /** Retires the directories that the copy's record no longer lists. A task may still have had them mounted when they were listed. */
  async #retireForeignMembers(group: Volume): Promise<void> {
    const { copies } = this.modules
    const record = copies.get(nameOf(group))
    if (!record || !this.volumes().some((v) => isGroup(v) && v.id !== group.id && v.home === group.home)) return
    // An image that is not mounted is listed in a later pass.
    const present = await copies.groups.membersIn(record.mountpoint).catch(() => ({}))
    if (this.#isStopped || this.#state.volumes.get(group.id) !== group) return
    for (const name of Object.keys(present))
      if (!Object.hasOwn(record.members ?? {}, name)) void this.#retireFormerMember(group, name)
  }

  /** Retires the directory of a volume that has left the group. That copies its files, so no pass waits for it. */
  async #retireFormerMember(group: Volume, name: string): Promise<void> {
    const identity = formerMemberIdentity(this.#state, group, name)
    if (identity === null) return
    const key = `${nameOf(group)}/${name}`
    const isRunning = this.#retiring.has(key)
    this.#retiring.set(key, isRunning)
    if (isRunning) return
    const retire = (): Promise<void> =>
      this.modules.copies.retireMember({ group: nameOf(group), name }, identity).catch((caught: unknown) => {
        // An earlier attempt has ended since the directories were listed.
        if (ShoalError.from(caught).code !== 'memberMissing') throw caught
      })
    await this.#attempt(key, retire)
    if (this.#retiring.get(key) && !this.#errors.has(key)) this.#kick()
    this.#retiring.delete(key)
  }

  /** Returns the data that an empty or older member would replace, although no command has given it up. */
  #dataReplacedBy(member: Volume, group: Volume): VolumeRecord | null {
    const { copies } = this.modules
    const existing = existingData(copies, this.#state, nameOf(member))
    if (existing?.cluster?.volumeId === member.id && existing.cluster.generation > member.generation) return existing
    const recorded = copies.get(nameOf(group))?.members
    const isGivenUp = member.generation > 0 || (!recorded && isAbandoned(group))
    return isGivenUp || Object.hasOwn(recorded ?? {}, nameOf(member)) ? null : existing
  }

  async #attempt(name: string, change: () => Promise<void>): Promise<void> {
    const { clock, logger } = this.modules
    try {
      await change()
      this.#errors.delete(name)
    } catch (caught) {
      const error = ShoalError.from(caught).message
      if (this.#errors.get(name) !== error) logger.error('failed to update a volume, retrying', { volume: name, error })
      this.#errors.set(name, error)
      this.#state.changed.emit()
      this.#retry?.cancel()
      if (!this.#isStopped) this.#retry = clock.after(RETRY_MS, () => this.#kick())
    }
  }

  #isReferenced(copyId: string): boolean {
    return this.volumes().some((v) => [v.copyId, v.move?.copyId, v.standby?.copyId].includes(copyId))
  }

  #reportNow(): void {
    const report = JSON.stringify(this.report())
    if (report === this.#lastReport) return
    this.#lastReport = report
    this.#reportChanged.emit()
  }

  /** The first change after a pause is reported at once. */
  #reportSoon(): void {
    this.#isReportDue = true
    if (this.#reportTimer !== null || this.#reportChanged.size === 0) return
    this.#isReportDue = false
    this.#reportNow()
    this.#reportTimer = this.modules.clock.after(REPORT_INTERVAL_MS, () => {
      this.#reportTimer = null
      if (this.#isReportDue) this.#reportSoon()
    })
  }
}

const countMembers = (copies: VolumeCopies): number =>
  [...copies.active()].reduce((sum, { members }) => sum + Object.keys(members ?? {}).length, 0)
