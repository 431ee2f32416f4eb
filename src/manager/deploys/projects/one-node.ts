// The refusal of a service whose data is on several nodes, so that none can run it. Pure.
import { type DeploymentStep, type Node, type PlannedConversion, StepAction, type Volume } from '#proto'
import { hostnameOf, matchesConstraints, requestedTasks } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { findVolume, sampleTask, VolumeIndex, volumeName, wantedHomeUses } from '../../volume-model/index.js'
import { refusal } from './contract.js'
import { hostPathsOf, nodeNamed, pinnedName } from './record.js'

/** Checks the services that the steps start. @throws conflict with the move that brings their data together */
export function checkOneNode(
  view: ReadView,
  steps: readonly DeploymentStep[],
  conversions: readonly PlannedConversion[],
): void {
  const index = new VolumeIndex(view)
  const regrouped = conversions.flatMap((conversion) => conversion.regrouped)
  // Another constraint would refuse the move, so the service has to change first.
  const mayMove = (volume: Volume, node: Node): boolean =>
    index
      .services(volumeName(volume))
      .every(({ service }) => matchesConstraints(service.spec?.task?.placement?.constraints ?? [], node))
  for (const { name, action, stops, spec } of steps) {
    if (action === StepAction.STEP_KEEP || stops || !spec || spec.mode?.global || spec.mode?.globalJob) continue
    if (spec.mode?.replicated && requestedTasks(spec) === 0) continue
    const volumes = wantedHomeUses(view, sampleTask({ id: name, spec }))
      .flatMap((use) => (regrouped.includes(use.name) ? [] : (findVolume(view, use.name) ?? [])))
      .filter(({ home, move, queuedMove }) => view.get('node', home) && !move && !queuedMove)
    const [path] = hostPathsOf(spec)
    const pinned = path && pinnedName(spec.task?.placement?.constraints ?? [])
    const node = pinned ? nodeNamed(view, pinned) : view.get('node', volumes[0]?.home ?? '')
    const apart = node && volumes.find((volume) => volume.home !== node.id && mayMove(volume, node))
    if (!apart) continue
    const first = pinned ? path : `volume ${volumeName(volumes[0]!)}`
    throw refusal(
      `service ${name} cannot run, since ${first} is on ${hostnameOf(node)}, but volume ${volumeName(apart)} is on ${apart.homeHostname}: bring them together with \`shoal volume move ${volumeName(apart)} ${hostnameOf(node)}\``,
    )
  }
}
