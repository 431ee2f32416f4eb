// Finds the values that a deploy takes from this machine, and that would replace those of another checkout.
import { resolve } from 'node:path'
import { parseEnvFile } from '../../compose/index.js'
import type { Context } from '../compose/context.js'
import { isTrackedFile } from './git.js'
import { variablesOf } from './plan-output.js'
import type { PreparedDeploy } from './prepared-deploy.js'

/** Returns the changed variables, secrets and configs whose values are from the shell or from a file that git does not track. */
export function changedLocalValues({ deploy: { context }, definition, planned, plan }: PreparedDeploy): string[] {
  const { project, env, manifest, checkout } = definition
  const { lookup, fileVariables } = context.projectFiles()
  const isLocalFile = (path: string): boolean =>
    !(context.hasStoredVariables && context.isEnvFile(path)) && !isTrackedFile(path)
  const stored = new Map(env.Variables.map(({ Name, Value }) => [Name, Value]))
  const tracked = [...fileVariables].flatMap(([path, variables]) => (isTrackedFile(path) ? variables : []))
  const isLocalVariable = (name: string): boolean =>
    ![...(context.hasStoredVariables ? [stored] : []), ...tracked].some(
      (variables) => variables.get(name) === lookup(name),
    )
  const interpolated = [...manifest.Variables.map(({ Name }) => Name), ...checkout.UnsetVariables]
  const envFiles = manifest.OtherFiles.map((path) => resolve(project.directory, path)).filter(isLocalFile)
  const inEnvFiles = new Set(envFiles.flatMap((path) => variablesIn(context, path)))
  const variables = variablesOf(planned, plan).filter(
    ({ Name, Change }) =>
      inEnvFiles.has(Name) ||
      (Change === 'removed' && inEnvFiles.size > 0) ||
      (interpolated.includes(Name) && isLocalVariable(Name)),
  )
  const files = planned.files.filter(({ kind, key, isUpdate }) => {
    const { file } = (kind === 'secret' ? project.secrets : project.configs)[key] ?? {}
    return isUpdate && file !== undefined && isLocalFile(file)
  })
  return [...new Set(variables.map(({ Name }) => Name)), ...files.map(({ kind, name }) => `${kind} ${name}`)]
}

function variablesIn(context: Context, path: string): string[] {
  try {
    return [...parseEnvFile(context.files.read(path)!, path, context.projectFiles().lookup).keys()]
  } catch {
    // The project has read it as another kind of file, such as one that it includes.
    return []
  }
}
