import { millis } from '../objects/index.js'
import type { Commit, ReadView, StoreEvent } from '../store/index.js'
import { maintenanceChanges, nodeChange, nodeChanges } from './node-changes.js'
import type { Change, Occurrence } from './occurrence.js'
import { pointChanges, pointWarnings } from './point-changes.js'
import { deploymentChanges, serviceChanges, taskChanges } from './service-changes.js'
import { backupChanges, volumeChanges } from './volume-changes.js'
import { waiverChanges } from './waiver-changes.js'

/** What a commit adds to the timeline. `view` is the state after it. Pure. */
export function commitOccurrences({ version, events }: Commit, view: ReadView, nowMs: number): Occurrence[] {
  // The commit's own time, since a manager that starts applies old ones.
  const timeMs = millis(events.find((e) => e.action !== 'remove')?.object.meta?.updatedAt ?? null) || nowMs
  return events
    .flatMap((event) => [...changesOf(event, view)])
    .map((change, i) => ({ ...change, id: `${version}.${i}`, timeMs, storeVersion: version }))
}

function changesOf(event: StoreEvent, view: ReadView): Iterable<Change> {
  if (event.action === 'remove') return event.kind === 'node' ? [nodeChange(view, event.old, 'was removed')] : []
  switch (event.kind) {
    case 'task':
      return event.old && !event.object.oneOff ? taskChanges(view, event.old, event.object) : []
    case 'service':
      return serviceChanges(event.old, event.object)
    case 'deployment':
      return deploymentChanges(event.old, event.object)
    case 'node':
      return [
        ...nodeChanges(view, event.old, event.object),
        ...pointWarnings(view, event.old, event.object),
        ...waiverChanges(view, event.old, event.object),
      ]
    case 'cluster':
      return maintenanceChanges(event.old, event.object)
    case 'volume':
      return event.old
        ? [...volumeChanges(view, event.old, event.object), ...pointChanges(view, event.old, event.object)]
        : []
    case 'backupJob':
      return backupChanges(view, event.old, event.object)
    default:
      return []
  }
}
