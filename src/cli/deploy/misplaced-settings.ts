// Finds Shoal's settings in extensions that it does not read. Compose allows any key with x- anywhere. Pure.
import { CLOSE_PORTS_KEY, OPEN_PORTS_KEY } from '../../common/rules/port-settings.js'
import { nearest } from '../../common/suggest.js'
import { isMapping, type Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { EXTENSION, FOLLOW_PATHS, IMPORT_PATHS } from './path-settings.js'
import { VOLUME_LABELS_PATH } from './protection.js'

/** The keys of x-shoal that no other tool's extension is likely to have. */
const OWN_KEYS = [VOLUME_LABELS_PATH[1], FOLLOW_PATHS, IMPORT_PATHS, OPEN_PORTS_KEY, CLOSE_PORTS_KEY]
const SECTIONS = ['services', 'volumes', 'networks', 'secrets', 'configs'] as const

/** Refuses an x-shoal that is misspelt, or not at the top level. @throws Exit with the line of each */
export function checkSettingsPlace(project: Project): void {
  const applied = project.extensions[EXTENSION]
  // A YAML anchor may have another name, and give its keys to x-shoal.
  const isApplied = (key: string): boolean => isMapping(applied) && key in applied
  const inExtensions = (extensions: object, path: readonly string[]): string[] =>
    Object.entries(extensions).flatMap(([key, value]) => {
      if (!isMapping(value) || (path.length === 0 && Object.keys(value).every(isApplied))) return []
      const name = key.toLowerCase()
      if (name !== EXTENSION && !nearest(name, [EXTENSION]) && !OWN_KEYS.some((own) => own in value)) return []
      const remedy = path.length > 0 ? `move it to the top level, as ${EXTENSION}` : `rename it to ${EXTENSION}`
      return project.withLocation([...path, key], `Shoal does not read settings here: ${remedy}`)
    })
  const search = (value: unknown, path: readonly string[]): string[] =>
    typeof value !== 'object' || value === null
      ? []
      : Object.entries(value).flatMap(([key, inner]) =>
          key === 'extensions' && path.length > 1 ? inExtensions(inner ?? {}, path) : search(inner, [...path, key]),
        )
  const errors = [...inExtensions(project.extensions, []), ...SECTIONS.flatMap((key) => search(project[key], [key]))]
  if (errors.length > 0) throw new Exit(1, errors.join('\n'))
}
