// Reads a project with the variables that the cluster stores for it, in place of its .env (docs/reference/env.md). Pure.
import { isComposeVariable } from '../common/rules/stack-env.js'
import type { FoundProject, ProjectRequest } from './discover.js'
import { envFileText } from './dotenv.js'
import type { Files } from './loader.js'
import type { FileObject, Service } from './model.js'
import type { Project } from './project.js'

/** A project's stored variables. */
export interface StoredEnv {
  readonly variables: ReadonlyMap<string, string>
  /** Whether an absolute path is that of the project's .env. */
  readonly isEnvFile: (path: string) => boolean
}

/** The key of the secret that replaces a mount of .env. */
const SECRET_KEY = 'shoal-env'

/**
 * Replaces the variables of .env, except for those that configure Compose. `--env-file` takes precedence, and so does the shell,
 * unless it only repeats the local .env.
 */
export function withStoredVariables(
  found: FoundProject,
  stored: StoredEnv,
  environment: ProjectRequest['environment'],
): FoundProject {
  const others = found.namesEnvFiles ? [...found.fileVariables].filter(([path]) => !stored.isEnvFile(path)) : []
  const named = new Map(others.flatMap(([, variables]) => [...variables]))
  const inShell = (name: string): string | undefined => (found.repeatsDotEnv(name) ? undefined : environment[name])
  const lookup = (name: string): string | undefined =>
    isComposeVariable(name) ? found.lookup(name) : (inShell(name) ?? named.get(name) ?? stored.variables.get(name))
  return { ...found, lookup, envFiles: [found.dotEnvPaths[0]!, ...others.map(([path]) => path)] }
}

/** Returns files in which .env has the stored variables, whether it exists or not. */
export const withStoredFile = (files: Files, { variables, isEnvFile }: StoredEnv): Files => ({
  home: files.home,
  read: (path) => (isEnvFile(path) ? Buffer.from(envFileText(variables)) : files.read(path)),
  variablesOf: (path) => (isEnvFile(path) ? variables : undefined),
})

/** Gives the stored variables to the secrets and configs whose file is .env. A mount of that file becomes a secret. */
export function withStoredMounts(project: Project, { variables, isEnvFile }: StoredEnv): Project {
  const content = envFileText(variables)
  const withContent = (objects: Project['secrets']): Record<string, FileObject> =>
    mapValues(objects, ({ file, ...rest }) =>
      file && isEnvFile(file) ? { ...rest, content } : { ...rest, ...(file !== undefined && { file }) },
    )
  const secrets = withContent(project.secrets)
  const withSecret = (service: Service): Service => {
    const mounts = service.volumes?.filter(({ type, source }) => type === 'bind' && source && isEnvFile(source))
    if (!mounts?.length) return service
    secrets[SECRET_KEY] = { name: `${project.name}_${SECRET_KEY}`, content }
    return {
      ...service,
      volumes: service.volumes!.filter((mount) => !mounts.includes(mount)),
      secrets: [...(service.secrets ?? []), ...mounts.map(({ target }) => ({ source: SECRET_KEY, target }))],
    }
  }
  const services = mapValues(project.services, withSecret)
  const disabled = mapValues(project.disabled, withSecret)
  return { ...project, services, disabled, secrets, configs: withContent(project.configs) }
}

const mapValues = <T>(all: Readonly<Record<string, T>>, change: (value: T) => T): Record<string, T> =>
  Object.fromEntries(Object.entries(all).map(([key, value]) => [key, change(value)]))
