// The manifest of a project: what the cluster stores about a deploy (docs/internals/projects.md).
import { relative } from 'node:path'
import { isUnknownRoute } from '../../common/api/engine-client.js'
import {
  type ManifestJson,
  PROJECT_RECORDS,
  type ProjectImageJson,
  type ProjectRecordJson,
} from '../../common/api/project.js'
import { versionNeededFor } from '../../common/rules/features.js'
import type { Project } from '../../compose/index.js'
import type { Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { stackPath } from '../stack/history.js'

/** Reads a project's record; null if it has none. @throws Exit if the manager is too old for `shoal deploy` */
export const fetchProjectRecord = (api: Api, stack: string): Promise<ProjectRecordJson | null> =>
  api.get<ProjectRecordJson>(`${stackPath(stack)}/project`).catch((error: unknown) => {
    if (isUnknownRoute(error))
      throw new Exit(
        1,
        `shoal deploy needs ${versionNeededFor(PROJECT_RECORDS)} on the managers: upgrade them with "shoal swarm upgrade", or use "shoal stack deploy"`,
      )
    if ((error as ApiError).status === 404) return null
    throw error
  })

/** Describes a project for its record. */
export const manifestOf = (project: Project, images: readonly ProjectImageJson[]): Partial<ManifestJson> => ({
  Files: project.files.map((path) => relative(project.directory, path)),
  Profiles: project.profiles,
  Settings: project.extensions['x-shoal'] ? JSON.stringify(project.extensions['x-shoal']) : '',
  Images: images,
})
