// Installs the wanted versions of this home's volumes, and reports the results (docs/internals/project-data.md).
import { SourceReport, SourceState, type Volume } from '#proto'
import { type Clock, ShoalError, type Timer } from '../../common/index.js'
import { isRestorePending } from '../../common/rules/move-kind.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import type { SourceOutcome, VolumeCopies, VolumeSources, WantedVersion } from '../../runtime/index.js'
import { RETRY_MS } from './options.js'
import { nameOf, type VolumeState } from './volume-state.js'

export interface SourceInstallerModules {
  readonly clock: Clock
  readonly state: VolumeState
  readonly copies: Pick<VolumeCopies, 'get'>
  readonly sources: Pick<VolumeSources, 'check' | 'ensureSubpath' | 'install' | 'releaseReplacedData' | 'users'>
  /** These two take the name of the group, or of a volume that is in none. */
  readonly takeRequestedPoints: (name: string) => Promise<void>
  readonly areStartsBlocked: (name: string) => boolean
  /** Called when `reports` may have changed. */
  readonly onStatus: () => void
}

const STATES = {
  pending: SourceState.SOURCE_PENDING,
  installed: SourceState.SOURCE_INSTALLED,
  kept: SourceState.SOURCE_KEPT,
  missing: SourceState.SOURCE_MISSING,
} as const

/** A deployment's version is installed as soon as its volume is unused. Any other waits for the start of a task. */
export class SourceInstaller {
  /** The next three are by volume id. */
  readonly #reports = new Map<string, SourceReport>()
  /** The updates in the background, and the pauses after those that have failed. */
  readonly #running = new Map<string, Promise<void>>()
  readonly #retries = new Map<string, Timer>()
  /** The ids of the volumes that may still store large replaced data. */
  readonly #unreleased = new Set<string>()
  #isStopped = false

  constructor(private readonly modules: SourceInstallerModules) {}

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#running.values())
    for (const timer of this.#retries.values()) timer.cancel()
  }

  reports(): SourceReport[] {
    return [...this.#reports.values()].sort((a, b) => (a.volumeId < b.volumeId ? -1 : 1))
  }

  /** Installs the wanted version of a volume that has one. Returns false if its users have to stop first. */
  async install(volume: Volume): Promise<boolean> {
    const subject = this.#subjectOf(volume)
    const outcome = await this.modules.sources.install(wantedOf(volume))
    this.#record(subject, outcome)
    return outcome.state !== 'pending'
  }

  /** Begins the work that the volumes need. Call it after each change of the state. */
  poll(): void {
    const { state, copies } = this.modules
    if (this.#isStopped || !state.isSynced) return
    const count = this.#reports.size
    for (const id of this.#reports.keys()) if (!state.volumes.has(id)) this.#reports.delete(id)
    for (const volume of state.volumes.values()) {
      if (!volume.source || this.#running.has(volume.id) || this.#retries.has(volume.id)) continue
      const homed = this.#homed(volume)
      if (homed?.home !== state.nodeId()) {
        this.#reports.delete(volume.id)
        continue
      }
      const record = copies.get(nameOf(homed))
      const isReady =
        record?.cluster?.copyId === homed.copyId &&
        record.sealedBy === undefined &&
        !isRestorePending(homed) &&
        (homed === volume || Object.hasOwn(record.members ?? {}, nameOf(volume)))
      const work = isReady && this.#workFor(volume, nameOf(homed))
      if (work) this.#start(volume, work)
    }
    if (this.#reports.size !== count) this.modules.onStatus()
  }

  #workFor(volume: Volume, home: string): (() => Promise<unknown>) | null {
    const { sources, takeRequestedPoints, areStartsBlocked } = this.modules
    const subject = this.#subjectOf(volume)
    const report = this.#currentReport(subject)
    const { isProvisional } = volume.source!
    if (!report || (report.state === SourceState.SOURCE_PENDING && report.error !== ''))
      return async () => this.#record(subject, await sources.check(wantedOf(volume)))
    if (report.state === SourceState.SOURCE_PENDING) {
      if (!isProvisional || sources.users(nameOf(volume)).length > 0 || areStartsBlocked(home)) return null
      return async () => {
        this.#store({ ...report, state: SourceState.SOURCE_INSTALLING })
        await takeRequestedPoints(home)
        // The managers may want another version by now.
        const latest = this.modules.state.volumes.get(volume.id)
        if (latest?.source) await this.install(latest)
      }
    }
    if (isProvisional || !this.#unreleased.delete(volume.id)) return null
    return () => sources.releaseReplacedData(nameOf(volume))
  }

  #start(volume: Volume, work: () => Promise<unknown>): void {
    const { id } = volume
    const subject = this.#subjectOf(volume)
    const retry = (): void => {
      this.#retries.delete(id)
      this.poll()
    }
    const run = async (): Promise<void> => {
      try {
        // The work changes the state, which calls `poll` again.
        await Promise.resolve().then(work)
      } catch (caught) {
        this.#store({ ...subject, error: ShoalError.from(caught).message })
        this.#retries.set(id, this.modules.clock.after(RETRY_MS, retry))
      }
      this.#running.delete(id)
      this.poll()
    }
    this.#running.set(id, run())
  }

  #record(subject: SourceReport, outcome: SourceOutcome): void {
    const known = this.#currentReport(subject)
    // Only the attempt that has discarded a version knows why.
    const error = outcome.error || (outcome.state === 'missing' && known?.state === STATES.missing ? known.error : '')
    if (outcome.hasFormerCopy || outcome.hasFormerFiles) this.#unreleased.add(subject.volumeId)
    this.#store({ ...subject, ...outcome, state: STATES[outcome.state], error })
  }

  #store(report: SourceReport): void {
    this.#reports.set(report.volumeId, SourceReport.create(report))
    this.modules.onStatus()
  }

  /** A pending report about the volume's present copy and wanted version. */
  #subjectOf(volume: Volume): SourceReport {
    const homed = this.#homed(volume)
    return SourceReport.create({
      volumeId: volume.id,
      copyId: homed?.copyId ?? '',
      restoreId: homed?.pointRestore?.id ?? '',
      wantedVersion: volume.source!.version,
    })
  }

  #currentReport({ volumeId, copyId, restoreId, wantedVersion }: SourceReport): SourceReport | null {
    const report = this.#reports.get(volumeId)
    const isSame = report?.copyId === copyId && report.restoreId === restoreId && report.wantedVersion === wantedVersion
    return isSame ? report : null
  }

  #homed(volume: Volume): Volume | null {
    const group = groupOf(volume)
    return group ? this.modules.state.byName(group) : volume
  }
}

const wantedOf = (volume: Volume): WantedVersion => ({
  name: nameOf(volume),
  id: volume.source!.version,
  revertedVersion: volume.source!.revertedVersion,
  owner: { volumeId: volume.id, generation: volume.generation },
})
