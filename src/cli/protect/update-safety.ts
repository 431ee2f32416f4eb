// Asks a manager what will protect the updates of a project, once its new settings are deployed.
import { isUnknownRoute } from '../../common/api/engine-client.js'
import type { UpdateSafetyJson } from '../../common/api/update-safety.js'
import { networkBody } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import { type FindFile, networksOf, serviceSpec } from '../../compose/stack/index.js'
import { translateProject, withLiteralText } from '../../compose/translate/index.js'
import { type Api, ApiError } from '../api.js'
import type { Context } from '../compose/context.js'
import { projectUpdates } from '../deploy/image-updates.js'
import { loadWithShoalText } from '../deploy/load.js'
import { classifyProject } from '../deploy/mounts.js'
import { withPortDefaults } from '../deploy/port-defaults.js'
import { projectRehearses, settingsText, withProtection } from '../deploy/protection.js'
import { gapLines } from '../deploy/safety-lines.js'
import { withStorableFiles } from '../deploy/secrets-configs.js'
import { stackPath } from '../stack/history.js'
import { stackNetwork } from '../stack/permissions.js'
import { withSeccompProfiles } from '../stack/project.js'

/**
 * Returns the assessment, or null if the settings ask for no rehearsals or the manager gives none. `text` is the new
 * compose.shoal.yaml.
 */
export async function assessUpdates(context: Context, text: string): Promise<UpdateSafetyJson | null> {
  const declared = loadWithShoalText(context, text)
  if (!projectRehearses(declared) && !projectUpdates(declared)?.schedule) return null
  const api = await context.api()
  const published = withPortDefaults(declared, { areDomainsServed: true, deployed: [] }).project
  const translated = translateProject(withStorableFiles(withSeccompProfiles(published))).project
  const { project } = await classifyProject(api, translated)
  try {
    return await fetchUpdateSafety(api, withLiteralText(withProtection(project, [])))
  } catch (error) {
    if (!(error instanceof ApiError)) throw error
    // The settings are valid without the assessment, and the deploy reports a mistake in a service with its line.
    const warning = `failed to check whether updates can be rehearsed: ${error.message}`
    if (!isUnknownRoute(error)) context.warn(warning)
    return null
  }
}

/** Whether an update that fails would be undone with its data. */
export const canUndo = ({ RestoresData }: UpdateSafetyJson): boolean => RestoresData

/** Returns the lines that say why a new size has not turned rehearsals on. */
export const noUndoLines = ({ Gaps }: UpdateSafetyJson): string[] => [
  'Deploys are not rehearsed, since a failed one could not be undone with its data:',
  ...Gaps.filter(({ Kind }) => Kind === 'rehearsal' || Kind === 'restore').flatMap(gapLines),
  '  Once that is corrected, run `shoal protect --rehearse`',
]

function fetchUpdateSafety(api: Api, project: Project): Promise<UpdateSafetyJson> {
  // The secrets and configs need not exist yet.
  const find: FindFile = (_, key) => ({ id: key, name: key })
  const networks = [...new Set(Object.values(project.services).flatMap(networksOf))]
  const body = {
    Services: Object.keys(project.services).map((name) => ({ Spec: serviceSpec(project, name, find) })),
    Networks: networks.flatMap((key) =>
      project.networks[key]?.external ? [] : networkBody(stackNetwork(project, key)),
    ),
    Manifest: { Settings: settingsText(project) },
  }
  return api.post<UpdateSafetyJson>(`${stackPath(project.name)}/update-safety`, { body })
}
