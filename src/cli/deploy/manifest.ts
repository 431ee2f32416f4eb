// The manifest of a project: what the cluster stores about a deploy (docs/internals/projects.md).

import { isUnknownRoute } from '../../common/api/engine-client.js'
import type { ManifestJson, ProjectImageJson, ProjectRecordJson } from '../../common/api/project.js'
import type { Project } from '../../compose/index.js'
import { serviceKey } from '../../compose/translate/index.js'
import type { Api, ApiError } from '../api.js'
import { stackPath } from '../stack/history.js'
import type { Definition } from './definition.js'
import { gitState } from './git.js'
import { settingsText } from './protection.js'

/** Reads a project's record; null if it has none. @throws Exit if the manager is too old for `shoal deploy` */
export const fetchProjectRecord = (api: Pick<Api, 'get'>, stack: string): Promise<ProjectRecordJson | null> =>
  api.get<ProjectRecordJson>(`${stackPath(stack)}/project`).catch((error: unknown) => {
    if ((error as ApiError).status === 404 && !isUnknownRoute(error)) return null
    throw error
  })

/** Returns a function that gives a service of the translated project its key in the Compose file. */
export function declaredNames(declared: Project): (service: string) => string {
  const names = new Map(Object.keys(declared.services).map((name) => [serviceKey(declared, name), name]))
  return (service) => names.get(service) ?? service
}

/** Describes a project for its record. The leader adds the paths. */
export function manifestOf(
  { project: declared, manifest }: Definition,
  translated: Project,
  images: readonly ProjectImageJson[],
): Partial<ManifestJson> {
  const { name, profiles, directory } = declared
  const nameOf = declaredNames(declared)
  return {
    ...manifest,
    Profiles: profiles,
    ...gitState(directory),
    Settings: settingsText(declared),
    Services: Object.entries(translated.services).map(([key, { depends_on: dependencies = {} }]) => ({
      Name: nameOf(key),
      Service: `${name}_${key}`,
      Profiles: declared.services[nameOf(key)]?.profiles ?? [],
      DependsOn: Object.entries(dependencies).map(([other, { condition = '', required = true }]) => ({
        Service: `${name}_${other}`,
        Condition: condition,
        IsOptional: !required,
      })),
    })),
    Images: images,
  }
}
