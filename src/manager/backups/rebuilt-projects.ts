// Finds out whether the projects of a rebuilt swarm return by themselves (docs/reference/backups.md, "Rebuild the cluster"). Pure.
import { NodeState } from '#proto'
import { volumeJobId } from '../objects/index.js'
import { missingNodeProblems } from '../problems/missing-nodes.js'
import { projectOfVolume } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import { homeName, pathBindings, successorOf, volumeName } from '../volume-model/index.js'
import { activeRun } from './jobs.js'
import { VolumeCatalog } from './volume-catalog.js'

/** Whether the leader may be about to give the new node absolute paths or restores. */
export function isPlacementPending(view: ReadView): boolean {
  const catalog = new VolumeCatalog(view)
  const canBePlaced = (name: string): boolean =>
    activeRun(view.get('backupJob', volumeJobId(name)))?.nodeId === '' && catalog.chooseNode(name, '') !== null
  return (
    !view.list('node').some(({ status }) => status?.state === NodeState.NODE_READY) ||
    pathBindings(view).some((binding) => binding.services.length > 0 && successorOf(view, binding)) ||
    view.list('volume').map(volumeName).some(canBePlaced)
  )
}

/** Returns a line for each reason why a project stays down, with the step that brings it back. */
export function projectsLeftDown(view: ReadView, withoutBackup: readonly string[]): string[] {
  const problems = missingNodeProblems(view)
  const volumes = view.list('volume').flatMap((volume) => {
    const name = volumeName(volume)
    const project = homeName(view, name) === name && projectOfVolume(view, name)
    if (!project || !view.get('node', volume.home)?.status?.isLostInRebuild) return []
    const run = activeRun(view.get('backupJob', volumeJobId(name)))
    if (run && (run.nodeId !== '' || problems.some(({ subject }) => subject.name === project))) return []
    return withoutBackup.includes(name)
      ? `project ${project} is down, since volume ${name} has no backup: to start without its data, run "shoal volume abandon ${name}"`
      : `project ${project} is down, since volume ${name} is not restored: see "shoal status"`
  })
  return [
    ...problems.map(({ subject, cause, remedy }) => `project ${subject.name} is down: it ${cause}\n  ${remedy}`),
    ...volumes,
  ]
}
