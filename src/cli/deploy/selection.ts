// The services of `shoal deploy SERVICE...`. The whole project is translated first, since a service's form depends on the others. Pure.
import { type Project, selectServices, withoutUnused } from '../../compose/index.js'
import { serviceKey } from '../../compose/translate/index.js'
import { stableName } from '../compose/stable-name.js'
import type { Classification } from './classify-mounts.js'
import { withUsedFiles } from './secrets-configs.js'

/**
 * Returns a translated project with only the named services of the file, their dependencies, and what those use.
 * Without names it has all.
 */
export function selected(project: Project, names: readonly string[]): Project {
  if (names.length === 0) return project
  const keys = names.map((name) => serviceKey(project, name))
  const part = selectServices(project, keys)
  const others = Object.entries(project.services).filter(([key]) => !(key in part.services))
  const { networks, volumes } = withoutUnused(part)
  return withUsedFiles({ ...part, networks, volumes, unselected: Object.fromEntries(others) })
}

/** Returns the mounts and paths of the selected services. */
export function selectedMounts(all: Classification, names: readonly string[]): Classification {
  if (names.length === 0) return all
  const project = selected(all.project, names)
  const mounts = all.mounts.filter(({ service }) => service in project.services)
  const used = new Set(mounts.map(({ mount }) => mount.source))
  return {
    project,
    mounts,
    sources: all.sources.filter(({ volumeKey }) => used.has(volumeKey)),
    files: all.files.filter(({ repository }) => used.has(repository)),
    imports: all.imports.filter((path) => used.has(stableName(path))),
  }
}
