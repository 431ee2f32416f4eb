// Decides which version of its source a volume is to have (docs/internals/project-data.md). Pure.
import type { Volume, VolumeSource } from '#proto'
import { labelledVersion, SOURCE_LABEL } from '../../common/rules/source-label.js'
import { equal } from '../objects/index.js'
import type { Transaction } from '../store/contract.js'
import { restartUsers } from './homes.js'
import { volumeName, volumeObject } from './lookup.js'
import { VolumeIndex } from './volume-index.js'

/** Stores changed versions, and stops the tasks of those volumes so that their homes can install them. */
export function* planSources(index: VolumeIndex): Iterable<(tx: Transaction) => void> {
  for (const planned of index.view.list('volume')) {
    if (equal(wantedSource(index, planned), planned.source)) continue
    yield (tx) => {
      const volume = tx.get('volume', planned.id)
      if (volume === null) return
      const source = wantedSource(new VolumeIndex(tx), volume)
      tx.update('volume', { ...volume, source })
      if (source?.version !== volume.source?.version) restartUsers(tx, volume)
    }
  }
}

/** Whether the reconciler is about to change the volume's version, so that no task may get it yet. */
export function isChangingSource(index: VolumeIndex, name: string): boolean {
  const volume = volumeObject(index.view, name)
  return volume !== null && wantedSource(index, volume)?.version !== volume.source?.version
}

/** A deploy or a rollback changes one service after the other, so the label that has changed last decides. */
function wantedSource(index: VolumeIndex, volume: Volume): VolumeSource | null {
  const stored = volume.source
  const labels = index
    .services(volumeName(volume))
    .filter(({ use }) => labelledVersion(use.labels) !== null)
    .map(({ service, use }) => ({ serviceId: service.id, version: use.labels[SOURCE_LABEL]! }))
  const deciding =
    labels.find(({ serviceId, version }) => version !== stored?.version && version !== stored?.labels[serviceId]) ??
    labels.find(({ version }) => version === stored?.version) ??
    labels[0] ??
    stored
  return (
    deciding && {
      version: deciding.version,
      labels: Object.fromEntries(labels.map(({ serviceId, version }) => [serviceId, version])),
    }
  )
}
