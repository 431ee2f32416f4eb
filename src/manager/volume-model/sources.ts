// Decides which version of its source a volume is to have (docs/internals/project-data.md). Pure.
import { type ServiceSpec, type SourceReport, SourceState, type StackRevision, type Volume, VolumeSource } from '#proto'
import { labelledVersion, SOURCE_LABEL } from '../../common/rules/source-label.js'
import { equal, runsOnce, stackOf, stackRevisions } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { homedObject, volumeName, volumeObject } from './lookup.js'
import { sourcesByVolumeId } from './node-reports.js'
import { restartUsers } from './operation-tasks.js'
import { type ServiceUse, VolumeIndex } from './volume-index.js'

/** Versions by the names of their volumes. */
export type Versions = Readonly<Record<string, string>>

/** Returns the versions that services name. A rollback leaves jobs that run once as they are, so other services decide. */
export function namedVersions(specs: readonly ServiceSpec[]): Versions {
  const named = (spec: ServiceSpec): [string, string][] =>
    (spec.task?.container?.mounts ?? []).flatMap(({ source, volumeLabels }) =>
      labelledVersion(volumeLabels) ? [[source, volumeLabels[SOURCE_LABEL]!]] : [],
    )
  return Object.fromEntries([...specs.filter(runsOnce), ...specs.filter((spec) => !runsOnce(spec))].flatMap(named))
}

/** Whether a return to the revision changes files that the service mounts, which restarts its tasks. */
export function changesFilesOf(view: ReadView, spec: ServiceSpec, revision: StackRevision | undefined): boolean {
  const versions = revision ? revision.sourceVersions : {}
  return Object.keys(namedVersions([spec])).some((name) => {
    const present = volumeObject(view, name)?.source?.version
    return present !== undefined && (versions[name] ?? present) !== present
  })
}

/** Returns the versions that the volumes of these services are to have now. */
export function wantedVersions(view: ReadView, specs: readonly ServiceSpec[]): Versions {
  const index = new VolumeIndex(view)
  const entries = Object.entries(namedVersions(specs)).map(([name, named]) => {
    const volume = volumeObject(view, name)
    return [name, (volume && wantedSource(view, index, volume)?.version) ?? named]
  })
  return Object.fromEntries(entries)
}

/** Gives a volume the version of the revision that a deployment leads to. Call it after the services are written. */
export function wantVersion(
  tx: Transaction,
  volume: Volume,
  change: Pick<VolumeSource, 'version' | 'revertedVersion' | 'isProvisional'>,
): void {
  const labels = labelsOf(labelledUses(new VolumeIndex(tx), volume))
  const { source } = volume
  storeSource(tx, volume, source?.version === change.version ? { ...source, labels } : { ...change, labels })
}

/** Whether `wantVersion` with this version would change nothing. */
export const wantsVersion = (view: ReadView, volume: Volume, version: string): boolean =>
  volume.source?.version === version &&
  equal(volume.source.labels, labelsOf(labelledUses(new VolumeIndex(view), volume)))

/** Stores the versions that changes of services outside a deployment have led to. */
export function* planSources(view: ReadView, index: VolumeIndex): Iterable<(tx: Transaction) => void> {
  for (const planned of view.list('volume')) {
    if (equal(wantedSource(view, index, planned), planned.source)) continue
    yield (tx) => {
      const volume = tx.get('volume', planned.id)
      if (volume !== null) storeSource(tx, volume, wantedSource(tx, new VolumeIndex(tx), volume))
    }
  }
}

/** Whether the reconciler is about to change the volume's version, so that no task may get it yet. */
export function isChangingSource(view: ReadView, index: VolumeIndex, name: string): boolean {
  const volume = volumeObject(view, name)
  return volume !== null && wantedSource(view, index, volume)?.version !== volume.source?.version
}

/** Returns the home's report about the volume's wanted version and present copy; null if there is none yet. */
export function sourceReport(view: ReadView, volume: Volume): SourceReport | null {
  const homed = homedObject(view, volume)
  const [report] = homed ? sourcesByVolumeId(view.get('node', homed.home), volume.id) : []
  const isCurrent =
    report?.wantedVersion === volume.source?.version &&
    report?.copyId === homed?.copyId &&
    report?.restoreId === (homed?.pointRestore?.id ?? '')
  return report && isCurrent ? report : null
}

/** Whether the volume still follows its project, but its home does not have the wanted version. */
export function lacksWantedVersion(view: ReadView, volume: Volume): boolean {
  const report = sourceReport(view, volume)
  return report?.state === SourceState.SOURCE_MISSING && !report.isData
}

/**
 * Stores the version that a volume should have. A new version stops all tasks of the volume, so that its home can
 * install it.
 */
function storeSource(tx: Transaction, volume: Volume, source: VolumeSource | null): void {
  if (equal(source, volume.source)) return
  tx.update('volume', { ...volume, source })
  if (source?.version !== volume.source?.version) restartUsers(tx, volume)
}

const labelledUses = (index: VolumeIndex, volume: Volume): ServiceUse[] =>
  index.services(volumeName(volume)).filter(({ use }) => labelledVersion(use.labels) !== null)

const versionOf = ({ use }: ServiceUse): string => use.labels[SOURCE_LABEL]!

const labelsOf = (uses: readonly ServiceUse[]): Record<string, string> =>
  Object.fromEntries(uses.map((use) => [use.service.id, versionOf(use)]))

/**
 * Returns the version that a volume should have. That is the stored one, unless a client has changed a service outside
 * a deployment. A version that no earlier revision has makes a new revision. An earlier one returns only when no
 * service is left that needs the stored one.
 */
function wantedSource(view: ReadView, index: VolumeIndex, volume: Volume): VolumeSource | null {
  const stored = volume.source
  const uses = labelledUses(index, volume)
  const labels = labelsOf(uses)
  const changed = uses.find((use) => ![stored?.version, stored?.labels[use.service.id]].includes(versionOf(use)))
  if (!changed) return stored && { ...stored, labels }
  const version = versionOf(changed)
  const isEarlier = stackRevisions(view)
    .filter(({ stack }) => stack === stackOf(changed.service.spec))
    .slice(0, -1)
    .some((revision) => revision.sourceVersions[volumeName(volume)] === version)
  const isNeeded = uses.some((use) => versionOf(use) === stored?.version && !runsOnce(use.service.spec!))
  return stored && isEarlier && isNeeded ? { ...stored, labels } : VolumeSource.create({ version, labels })
}
