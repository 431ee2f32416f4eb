// The variables that the first `shoal env set` stores beside its own (docs/reference/env.md, "The first variables").
import type { ServiceJson } from '../../common/api/service.js'
import { ENV_FILE, variableList } from '../../common/rules/stack-env.js'
import { disk } from '../../compose/host-files.js'
import { parseEnvFile } from '../../compose/index.js'
import { swarmServiceName } from '../../compose/translate/names.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { loadDeployedProject } from '../deploy/load.js'
import { fetchProjectRecord } from '../deploy/manifest.js'
import { stackFilter } from '../stack/queries.js'

/**
 * Returns the variables of the project's local .env; none outside its directory. `given` are those that the command sets.
 *
 * @throws Exit if an unset variable cuts a value short, or if a service has `env_file: .env`, and would lose a variable
 */
export async function localVariables(
  context: Context,
  given: ReadonlyMap<string, string>,
): Promise<Map<string, string>> {
  const { files, fileVariables, lookup } = context.projectFiles()
  const local = new Map(files.length > 0 ? [...fileVariables.values()].flatMap((variables) => [...variables]) : [])
  if (local.size === 0) return local
  const isImported = (key: string): boolean => !given.has(key)
  for (const path of fileVariables.keys())
    parseEnvFile(disk.read(path)!, path, lookup, undefined, undefined, isImported)
  const api = await context.api()
  const stack = context.projectName()
  // The managers check the values, and the variables of interpolation. They do not know which ones are from an `env_file`.
  if (!(await fetchProjectRecord(api, stack))?.Manifest.OtherFiles.includes(ENV_FILE)) return local
  context.useVariables(new Map([...local, ...given]))
  const project = loadDeployedProject(context)
  const services = await api.get<ServiceJson[]>('/services', { filters: stackFilter(stack) })
  const lost = Object.entries(project.services).flatMap(([key, { environment = {} }]) => {
    const deployed = services.find(({ Spec }) => Spec.Name === swarmServiceName(project, key))
    const names = (deployed?.Spec.TaskTemplate.ContainerSpec?.Env ?? []).map((entry) => entry.split('=', 1)[0]!)
    return names.filter((name) => !Object.hasOwn(environment, name) && !local.has(name))
  })
  if (lost.length === 0) return local
  throw new Exit(
    1,
    `stack ${stack} has no stored variables yet, and its services have ${variableList([...new Set(lost)])}, which the local ${ENV_FILE} lacks: first run "shoal env import FILE" with the file that has the deployed values`,
  )
}
