import { type Node, NodeAvailability } from '#proto'
import { conflict } from '../../common/index.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { findVolume, HomePolicy, homeUses, isPerNode, isSoleUser, type ServiceUse } from '../volume-model/index.js'
import type { VolumeCatalog } from './volume-catalog.js'

/**
 * Checks that the volume's tasks can start on the node that it is restored on. A restore that would take the volume away
 * from a working node is refused if they cannot. Any other leaves them no worse off, and gets warnings. Pure.
 *
 * @throws conflict `restoreStrandsTasks`
 */
export function checkRestorePlacement(view: ReadView, catalog: VolumeCatalog, name: string, node: Node): string[] {
  const uses = catalog.index.services(name).filter(({ service, use }) => !isPerNode(service, use))
  const obstacles = [...new Set(uses.flatMap((use) => obstaclesTo(view, catalog, use, node)))]
  const current = catalog.dataNodes(name).map((id) => view.get('node', id))
  const working = current.find((n) => !isLostNode(n))
  if (obstacles.length === 0 || !working || current.some((n) => n?.id === node.id)) return obstacles
  const host = hostnameOf(node)
  const canRun = node.spec?.availability === NodeAvailability.ACTIVE && uses.every((use) => catalog.canRun(use, node))
  const otherwise = canRun
    ? `first run "shoal volume move ${name} ${host}", which moves all volumes of its tasks`
    : `first let its services run on ${host}`
  throw conflict(
    'restoreStrandsTasks',
    `cannot restore volume ${name} on ${host}: ${obstacles[0]}. Restore it on ${hostnameOf(working)}, or ${otherwise}`,
  )
}

function obstaclesTo(view: ReadView, catalog: VolumeCatalog, serviceUse: ServiceUse, node: Node): string[] {
  const { service, task, use } = serviceUse
  const subject = `service ${service.spec?.annotations?.name}`
  const host = hostnameOf(node)
  const obstacles: string[] = []
  const policy = new HomePolicy(view, catalog.index)
  for (const other of homeUses(view, task)) {
    if (other.name === use.name) continue
    // Without a home, the task would start, but on a new and empty volume.
    const isNeeded = findVolume(view, other.name) || (policy.prefersData(other) && isSoleUser(service, other))
    const place = catalog.placeOf(other.name)
    const nodeIds = place === '' ? catalog.dataNodes(other.name) : [place]
    if (!isNeeded || nodeIds.length === 0 || nodeIds.includes(node.id)) continue
    const there = view.get('node', nodeIds[0]!)
    const where = there && !isLostNode(there) ? `on ${hostnameOf(there)}` : 'on a node that is down: restore it too'
    obstacles.push(`${subject} also needs volume ${other.name}, which is ${where}`)
  }
  if (!catalog.canRun(serviceUse, node)) obstacles.push(`the placement of ${subject} does not allow ${host}`)
  if (node.spec?.availability !== NodeAvailability.ACTIVE)
    obstacles.push(`${subject} cannot start on ${host}, which is drained or paused`)
  return obstacles
}
