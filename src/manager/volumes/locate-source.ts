// Finds the node that a deploy asks about a volume's contents. Pure.
import { type Node, NodeState, type Volume, VolumeOrigin, VolumeState } from '#proto'
import { conflict, unavailable } from '../../common/index.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { ambiguousMessage, findVolume, unavailability, VolumeIndex, volumeObject } from '../volume-model/index.js'

/** A volume's own object, and the node with its data. Either is null if it does not exist yet. */
export interface SourceLocation {
  readonly volume: Volume | null
  readonly node: Node | null
}

/**
 * Finds the node that has the volume of a project's path. @throws conflict if the volume may have data that cannot be
 * reached now
 */
export function locateSource(view: ReadView, name: string): SourceLocation {
  const node = dataNode(new VolumeIndex(view), name)
  if (node && isLostNode(node))
    throw conflict('nodeDown', `volume ${name} is on ${hostnameOf(node)}, which is down: start that host`)
  return { volume: volumeObject(view, name), node }
}

/**
 * Locates a volume for a phase that a new leader continues. Its home is ready or down within seconds of the election.
 *
 * @throws unavailable until then, so that the phase is repeated; otherwise as `locateSource`
 */
export function locateSourceForPhase(view: ReadView, name: string): SourceLocation {
  const home = view.get('node', findVolume(view, name)?.home ?? '')
  if (home?.status?.state === NodeState.NODE_UNKNOWN)
    throw unavailable(
      'homeUnreported',
      `volume ${name} is on ${hostnameOf(home)}, which has not reported to the leader yet`,
    )
  return locateSource(view, name)
}

function dataNode(index: VolumeIndex, name: string): Node | null {
  const homed = findVolume(index.view, name)
  const nodes = [...new Set(index.dataCopies(name).map(({ node }) => node))]
  if (homed === null || homed.generation === 0) {
    if (nodes.length > 1) throw conflict('volumeAmbiguous', ambiguousMessage(name, nodes), { name })
    return nodes[0] ?? null
  }
  const isActivating = homed.state === VolumeState.VOLUME_PENDING && homed.origin === VolumeOrigin.ORIGIN_COPY
  const obstacle = unavailability(index, homed)
  if (obstacle || isActivating)
    throw conflict(
      'volumeUnavailable',
      `volume ${name} ${obstacle?.cause ?? 'is switching to another copy'}: ${obstacle?.remedy || 'try again when that has ended'}`,
    )
  // The home is about to retire the copy that it reports.
  if (homed.state === VolumeState.VOLUME_PENDING && homed.origin === VolumeOrigin.ORIGIN_EMPTY) return null
  return nodes.find(({ id }) => id === homed.home) ?? null
}
