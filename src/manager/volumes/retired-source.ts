// A retired copy as the source of `volume restore --into` and `--as`. Pure.
import { CopyState, type RestoreFromPointRequest, RestorePoint, type Volume } from '#proto'
import { conflict, invalid, notFound } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { retirementMs } from '../../common/rules/retired-copy.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { findVolume, type NodeCopy, noSuchVolume, VolumeIndex } from '../volume-model/index.js'

/** Returns the copy that the request names, and a restore point that stands for it. @throws notFound; invalid; conflict */
export function retiredSource(
  view: ReadView,
  { name, point: id, destination }: RestoreFromPointRequest,
): { readonly volume: Volume; readonly point: RestorePoint; readonly retired: NodeCopy } {
  if (destination === '') throw invalid('noDestination', 'name the volume that gets the data of the retired copy')
  const volume = findVolume(view, name)
  if (!volume) throw noSuchVolume(name)
  const found = new VolumeIndex(view)
    .copiesContaining(name)
    .filter(({ copy }) => copy.state === CopyState.COPY_RETIRED && copy.id === id)
  // A host that has joined again is listed twice, and one of its nodes is down.
  const retired = found.find(({ node }) => !isLostNode(node)) ?? found[0]
  if (!retired)
    throw notFound(
      'noSuchCopy',
      `volume ${name} has no retired copy ${printable(id, 100)}: see \`shoal volume history ${name}\``,
    )
  const host = hostnameOf(retired.node)
  if (isLostNode(retired.node))
    throw conflict('nodeDown', `that copy of volume ${name} is on ${host}, which is down: bring ${host} back`)
  const point = RestorePoint.create({ id, createdMs: retirementMs(id) ?? 0, members: retired.copy.members })
  return { volume, point, retired }
}
