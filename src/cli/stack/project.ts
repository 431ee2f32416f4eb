import { resolve } from 'node:path'
import { disk } from '../../compose/host-files.js'
import { findProject, imageOf, loadProject, type Project } from '../../compose/index.js'
import { checkForSwarm, STACK } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import { securityOption } from '../container/create-options.js'
import { unreadEnvWarning } from './unread-env.js'

/** The flags that choose the files of a stack. */
export interface FileFlags {
  readonly composeFile?: string[]
  readonly envFile?: string[]
  readonly profile?: string[]
}

/** Adds the label by which docker finds what belongs to a stack. */
export const stackLabels = (stack: string, own: Readonly<Record<string, string>> = {}): Record<string, string> => ({
  ...own,
  [STACK.namespace]: stack,
})

/**
 * Reads the files of a stack. As with docker's command, a .env beside them is only read if it is named: what a cluster
 * runs must not depend on the directory from which it was deployed.
 */
export function stackProject(
  name: string | undefined,
  f: FileFlags,
  warn: (text: string) => void,
  { addsNames = true } = {},
): Project {
  if (name !== undefined && !/^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/.test(name))
    throw new Exit(1, `invalid stack name: ${JSON.stringify(name)}: only letters, digits, - _ and . are allowed`)
  const found = findProject(
    disk,
    {
      files: f.composeFile ?? [],
      projectDirectory: null,
      name: name ?? null,
      envFiles: f.envFile ?? [],
      profiles: f.profile ?? [],
      workingDirectory: process.cwd(),
      environment: { ...process.env, ...(f.envFile ? {} : { COMPOSE_DISABLE_ENV_FILE: '1' }) },
    },
    warn,
  )
  if (found.files.length === 0) throw new Exit(1, 'Specify a Compose file (with --compose-file)')
  const unset = new Set(found.profiles.length === 0 ? ['COMPOSE_PROFILES'] : [])
  const lookup = (variable: string): string | undefined => {
    const value = found.lookup(variable)
    if (value === undefined) unset.add(variable)
    return value
  }
  let p: Project
  try {
    p = loadProject(disk, { ...found, lookup, isStack: true, addsNames, warn })
  } finally {
    // A missing variable is often the cause of an error in the file.
    const warning = found.envFiles.length === 0 && unreadEnvWarning(found.directory, unset)
    if (warning) warn(warning)
  }
  checkForSwarm(p, warn)
  if (!addsNames) return p
  const services = Object.entries(p.services).map(([n, s]) => [n, { ...s, image: imageOf(p, n) }])
  return { ...p, services: Object.fromEntries(services) }
}

/** Replaces the paths of seccomp profiles by their content, since the nodes do not have the files. */
export function withSeccompProfiles(p: Project): Project {
  const inline = (service: string, option: string): string => {
    const path = /^seccomp[=:](?!unconfined$|builtin$)(.*)$/.exec(option)?.[1]
    if (path === undefined) return option
    try {
      return securityOption(`seccomp=${resolve(p.directory, path)}`)
    } catch (e) {
      const why = `failed to read the seccomp profile ${path}: ${(e as Error).message}`
      throw new Exit(1, p.withLocation(['services', service, 'security_opt'], why))
    }
  }
  const services = Object.entries(p.services).map(([name, s]) => [
    name,
    { ...s, security_opt: s.security_opt?.map((option) => inline(name, option)) },
  ])
  return { ...p, services: Object.fromEntries(services) }
}
