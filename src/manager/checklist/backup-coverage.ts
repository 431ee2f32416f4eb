// The data of projects that no backup has: paths of a host, unless `protect --exclude` has named them.
import type { CheckFinding } from '../../common/api/checklist.js'
import { BACKUP_EXCLUDE, isExcluded } from '../../common/rules/backup-exclusions.js'
import { isSystemMount } from '../../common/rules/mount-paths.js'
import { step } from '../../common/rules/remedy.js'
import { writtenHostPathsOf } from '../deploys/index.js'
import { inProject, projectOf } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import { type ChecklistFacts, failed } from './contract.js'

/** Returns the paths and volumes that a project has excluded from its backups. */
export function exclusionsOf(view: ReadView, project: string): string[] {
  try {
    const list: unknown = JSON.parse(view.get('projectRecord', project)?.manifest?.settings || '{}')[BACKUP_EXCLUDE]
    return Array.isArray(list) ? list.filter((entry) => typeof entry === 'string') : []
  } catch {
    // Any client can write the settings. What cannot be read excludes nothing.
    return []
  }
}

/** Returns a finding for each path of a host that a project writes to, and has not excluded. */
export function hostPathFindings({ view, services }: ChecklistFacts): CheckFinding[] {
  return [...new Set(services.map(projectOf))].filter(Boolean).flatMap((project) => {
    const excluded = exclusionsOf(view, project)
    const own = services.filter((service) => projectOf(service) === project)
    const paths = new Set(own.flatMap(({ spec }) => writtenHostPathsOf(spec)))
    return [...paths]
      .filter((path) => !isSystemMount(path) && !isExcluded(path, excluded))
      .map((path) =>
        failed(
          `${project} writes to ${path}, which is a path of one host and in no backup`,
          inProject(step`run \`shoal protect --import ${path}\` (or use --exclude if it needs no backup)`),
        ),
      )
  })
}
