import { FenceReport, type Volume } from '#proto'
import { joinHostPort } from '../../common/host-port.js'
import { type Clock, conflict, isOutOfSpace, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import type { VolumeCopies } from '../../runtime/index.js'
import { nameOf, type VolumeState } from '../volumes/volume-state.js'
import type { FencedContainer, FenceRecord, LeaseRequest, LeaseStatus, RecordStore } from './contract.js'
import { ARM_AFTER_MS, DISARM_AFTER_MS, DISARM_WITH_BARRIERS_MS, DISK_CHECK_MS } from './options.js'
import { Records } from './records.js'
import { isGrantOf, mayRemoveFence } from './rules.js'

export interface HomeModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly state: VolumeState
  readonly copies: Pick<VolumeCopies, 'get' | 'active' | 'groups'>
  readonly fenceStore: RecordStore<FenceRecord>
  readonly containersOf: (name: string) => readonly FencedContainer[]
}

/** Times of the monotonic clock. They span restarts of shoal-lease. */
interface Progress {
  /** Of the last grant, or else of the first request. */
  readonly grantedMs: number
  /** Since when nothing has stood in the way of arming. */
  readonly readyMs: number
}

/** The home's side: it tests the path to the standby, records the fence, and asks to arm and to disarm. */
export class HomeLeases {
  readonly records: Records<FenceRecord>
  /** Fences that rule 1 has allowed to be removed. That stays true, whatever another manager sends afterwards. */
  readonly #released = new WeakSet<FenceRecord>()
  /** By `keyOf`. */
  readonly #progress = new Map<string, Progress>()
  /** When each check began. */
  readonly #diskChecks = new WeakMap<FenceRecord, number>()

  constructor(private readonly modules: HomeModules) {
    this.records = new Records(modules.fenceStore, modules.logger)
  }

  /** A damaged record gets no lease, so its containers are fenced until the volume is disarmed. */
  load(): Promise<void> {
    return this.records.load((volumeId) => {
      const copy = [...this.modules.copies.active()].find(({ cluster }) => cluster?.volumeId === volumeId)
      const [name, copyId] = [copy?.name ?? '', copy?.cluster?.copyId ?? '']
      return { volumeId, name, copyId, leaseId: volumeId, key: '0'.repeat(64), standbyAddress: '', epoch: 0 }
    })
  }

  /** The record by which the volume's containers need a lease. */
  activeFence(name: string): FenceRecord | undefined {
    return this.records.all().find((fence) => fence.name === name && this.#isActive(fence))
  }

  releaseAll(): void {
    for (const fence of this.records.all()) this.#released.add(fence)
  }

  /** @throws conflict `notFenced`, `failedOver`; unavailable `recordFailed` */
  async override(name: string): Promise<FenceRecord> {
    await this.records.idle()
    const fence = this.records.all().find((f) => f.name === name && !this.#released.has(f))
    if (!fence)
      throw conflict('notFenced', `volume ${name} has no fence on this node: run this on the home of an armed volume`)
    if (this.#isReplaced(fence))
      throw conflict('failedOver', `volume ${name} has another home now, so the copy on this node stays fenced`)
    this.records.save({ ...fence, isOverridden: true })
    await this.records.idle()
    const error = this.records.errorOf(fence.volumeId)
    if (error) throw unavailable('recordFailed', `failed to unfence volume ${name}: ${error}`)
    return fence
  }

  /** What shoal-lease has to do now. Pass its status afterwards to `evaluate`, with the error if it cannot work. */
  plan(): { request: LeaseRequest; evaluate(status: LeaseStatus | undefined, error: string): FenceReport }[] {
    const { state, copies, containersOf } = this.modules
    const [recorded, probes] = [this.records.all(), this.#probes()]
    const keys = [...recorded, ...probes].map(keyOf)
    for (const key of this.#progress.keys()) if (!keys.includes(key)) this.#progress.delete(key)
    return [...recorded, ...probes].map((fence) => {
      const [volume, copy] = [state.volumes.get(fence.volumeId), copies.get(fence.name)]
      const isProbe = probes.includes(fence)
      // A repair can have lost the identity of the copy.
      const localCopyId = copy?.isRebuilt ? fence.copyId : (copy?.cluster?.copyId ?? null)
      if (!isProbe && state.isSynced && mayRemoveFence(fence, volume, localCopyId)) this.#released.add(fence)
      const isReleased = this.#released.has(fence)
      const containers = containersOf(fence.name)
      const namespaces = containers.flatMap((c) => c.netns || [])
      // A fence whose record was lost is removed too, once the volume is unarmed.
      const isOpen = isProbe ? !volume!.isArmed : !this.#isActive(fence)
      const [fenced, unfenced] = isOpen ? [[], namespaces] : [isProbe ? [] : namespaces, []]
      return {
        request: { ...fence, path: copy?.mountpoint ?? '', fenced, unfenced },
        evaluate: (status, error) => {
          if (isReleased && status?.fenceError === '') this.records.remove(fence.volumeId)
          const obstacle = error || containerObstacle(containers, status)
          return isProbe
            ? this.#evaluateProbe(fence, volume!, status, obstacle)
            : this.#evaluateFence(fence, status, isReleased ? 'it was disarmed' : obstacle)
        },
      }
    })
  }

  #probes(): FenceRecord[] {
    const { state, copies } = this.modules
    return [...state.volumes.values()].flatMap((volume) => {
      const { id: volumeId, copyId, lease, home } = volume
      const name = nameOf(volume)
      if (!lease?.key || home !== state.nodeId() || this.records.get(volumeId)) return []
      if (copies.get(name)?.cluster?.copyId !== copyId || (lease.obstacle && !volume.isArmed)) return []
      return {
        volumeId,
        name,
        copyId,
        leaseId: lease.id,
        key: lease.key,
        standbyAddress: lease.standbyAddress,
        epoch: 0,
      }
    })
  }

  #evaluateProbe(probe: FenceRecord, volume: Volume, status: LeaseStatus | undefined, found: string): FenceReport {
    if (volume.isArmed) return reportOf(probe, { epoch: volume.failoverEpoch, obstacle: 'the home has no fence' })
    const { obstacle, readyForMs } = this.#track(probe, status, status?.hasVolumeFailed ? 'it is not writable' : found)
    if (readyForMs >= ARM_AFTER_MS) this.records.save({ ...probe, epoch: volume.failoverEpoch + 1 })
    return reportOf(probe, { obstacle: obstacle || this.records.errorOf(probe.volumeId) })
  }

  #evaluateFence(fence: FenceRecord, status: LeaseStatus | undefined, found: string): FenceReport {
    const volume = this.modules.state.volumes.get(fence.volumeId)
    // A damaged record asks to disarm whichever epoch is the current one.
    const epoch = fence.epoch || (volume && !this.#released.has(fence) ? Math.max(1, volume.failoverEpoch) : 0)
    if (fence.isOverridden) return reportOf(fence, { epoch, obstacle: 'it was unfenced by hand' })
    // The standby is to take over.
    if (status?.hasVolumeFailed) return reportOf(fence, { epoch })
    const ofManagers = volume && (volume.lease?.id === fence.leaseId ? volume.lease.obstacle : 'its lease has changed')
    if (!ofManagers) this.#diskChecks.delete(fence)
    const staysArmed = ofManagers && !found && volume.isArmed && fence.epoch > 0 && this.#mayDiskHaveFailed(fence)
    const { obstacle, isReady } = this.#track(fence, status, staysArmed ? '' : ofManagers || found)
    return reportOf(fence, { epoch, obstacle, isReady })
  }

  /**
   * Writes the record again to find out. A failed disk stops this node's manager at once, which is an obstacle for the
   * leader, but btrfs becomes read-only only at its next commit. A disarm in between would prevent the failover.
   */
  #mayDiskHaveFailed(fence: FenceRecord): boolean {
    const nowMs = this.modules.clock.monotonic()
    const [beganMs, error] = [this.#diskChecks.get(fence), this.records.errorOf(fence.volumeId)]
    if (beganMs !== undefined && (error === '' || isOutOfSpace(new Error(error))))
      return this.records.isWriting(fence.volumeId) && nowMs - beganMs < DISK_CHECK_MS
    this.#diskChecks.set(fence, nowMs)
    this.records.save(fence)
    return true
  }

  #track(
    fence: FenceRecord,
    status: LeaseStatus | undefined,
    found: string,
  ): { obstacle: string; isReady: boolean; readyForMs: number } {
    const nowMs = this.modules.clock.monotonic()
    const last = this.#progress.get(keyOf(fence)) ?? { grantedMs: nowMs, readyMs: nowMs }
    const hasGrant = status !== undefined && isGrantOf(fence.epoch, status)
    const grantedMs = hasGrant ? Math.max(last.grantedMs, nowMs - status.sinceGrantMs) : last.grantedMs
    const timeout = `the standby does not answer at ${joinHostPort({ host: fence.standbyAddress, port: LEASE_PORT })}/udp`
    const hasBarriers = this.modules.state.volumes.get(fence.volumeId)?.lease?.gatewayIds.length
    const obstacle =
      found || (nowMs - grantedMs >= (hasBarriers ? DISARM_WITH_BARRIERS_MS : DISARM_AFTER_MS) ? timeout : '')
    const isReady = hasGrant && obstacle === ''
    const readyMs = isReady ? last.readyMs : nowMs
    this.#progress.set(keyOf(fence), { grantedMs, readyMs })
    return { obstacle, isReady, readyForMs: nowMs - readyMs }
  }

  #isActive(fence: FenceRecord): boolean {
    return !this.#released.has(fence) && (!fence.isOverridden || this.#isReplaced(fence))
  }

  #isReplaced({ volumeId, copyId, epoch }: FenceRecord): boolean {
    const volume = this.modules.state.volumes.get(volumeId)
    return volume !== undefined && volume.copyId !== copyId && volume.failoverEpoch >= epoch
  }
}

const keyOf = ({ leaseId, epoch }: FenceRecord): string => `${leaseId} ${epoch}`

const reportOf = ({ volumeId, copyId, leaseId }: FenceRecord, fields: Partial<FenceReport>): FenceReport =>
  FenceReport.create({ volumeId, copyId, leaseId, ...fields })

function containerObstacle(containers: readonly FencedContainer[], status: LeaseStatus | undefined): string {
  const container = containers.find((c) => c.obstacle !== '')
  if (container) return `container ${container.name} ${container.obstacle}`
  return status?.fenceError ? `failed to write the fence with nftables: ${status.fenceError}` : ''
}
