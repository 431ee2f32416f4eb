// Describes for the timeline when the responses to writes stop waiting for a standby, and when they wait again. Pure.
import type { Node } from '#proto'
import { isLostNode } from '../objects/index.js'
import { nodeName } from '../problems/index.js'
import type { ReadView } from '../store/index.js'
import { grantsByVolumeId, volumeName } from '../volume-model/index.js'
import { type Change, durationText, namedNode } from './occurrence.js'
import { volumeSubject } from './volume-changes.js'

/** Compares two reports of a node about the volumes whose standby it has. */
export function* waiverChanges(view: ReadView, old: Node | null, node: Node): Iterable<Change> {
  for (const { volumeId, barriers } of node.description?.volumeGrants ?? []) {
    const [volume, before] = [view.get('volume', volumeId), grantsByVolumeId(old, volumeId)[0]?.barriers]
    if (!barriers || volume?.standby?.nodeId !== node.id) continue
    const standby = `its standby on ${nodeName(node)}`
    const change = (repeatKey: string, message: string): Change => ({
      ...volumeSubject(view, volumeName(volume)),
      kind: 'move',
      nodes: [namedNode(view, node.id)],
      repeatKey,
      message,
    })
    if (barriers.isWaived && !before?.isWaived)
      yield {
        ...change('waiver', `writes do not wait for ${standby}, which gets no snapshots in time`),
        severity: 'warning',
      }
    // A standby that has restarted has no duration, and does not know whether it has caught up.
    if (before?.isWaived && !barriers.isWaived && barriers.lastWaiverMs > 0)
      yield change('waiver end', `writes wait for ${standby} again, after ${durationText(barriers.lastWaiverMs)}`)
    for (const id of barriers.silentGatewayIds) {
      const gateway = view.get('node', id)
      // A host that fails has entries of its own.
      if (!gateway || before?.silentGatewayIds.includes(id) || isLostNode(gateway) || gateway.status?.unresponsive)
        continue
      const message = `writes through ${nodeName(gateway)} may not wait for ${standby}, which does not hear that gateway`
      yield { ...change(`silent ${id}`, message), severity: 'warning' }
    }
  }
}
