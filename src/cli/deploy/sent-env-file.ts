// Keeps a checkout's own .env out of the images and mounts of a project with stored variables (docs/reference/env.md, "Deploys").
import { join, relative } from 'node:path'
import type { StackEnvJson } from '../../common/api/stack-env.js'
import { isIgnored } from '../../common/path-patterns.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { isComposeVariable, variableList } from '../../common/rules/stack-env.js'
import type { Project, Service } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { copiedPaths, localContexts } from './build-inputs.js'
import { isIgnoredFile, isTrackedFile } from './git.js'
import { isLocalSource } from './local-paths.js'

/**
 * Checks the services that are deployed. A .env that git tracks is part of the code, and the same in each checkout. One that git
 * ignores is left out (omitted-files.ts).
 *
 * @throws Exit if one would get a local .env that has other values than the cluster
 */
export function checkSentEnvFile(context: Context, env: StackEnvJson, project: Project): void {
  const stored = new Map(env.Variables.map(({ Name, Value }) => [Name, Value]))
  for (const [path, variables] of context.projectFiles().fileVariables) {
    const names = [...variables.keys()].filter(
      (name) => !isComposeVariable(name) && stored.get(name) !== variables.get(name),
    )
    if (names.length === 0 || !context.isEnvFile(path)) continue
    for (const [name, service] of Object.entries(project.services)) {
      const way = throughBuild(service, path) ?? throughMount(project, service, path)
      if (!way || isTrackedFile(path) || isIgnoredFile(path)) continue
      const shown = relative(context.workingDirectory, path)
      throw new Exit(
        1,
        `service ${name} would get the local ${shown} ${way.place}, and that file differs from the stored variables in ${variableList(names)}. To deploy the cluster's values, ${way.remedy}. To deploy the file's, store them first: shoal env import --force ${shown}`,
      )
    }
  }
}

interface Way {
  readonly place: string
  readonly remedy: string
}

function throughBuild({ build }: Service, path: string): Way | null {
  if (!build) return null
  const root = localContexts(build).find(
    (other) => isWithin(path, other.path) && !isIgnored(relative(other.path, path), other.exclude),
  )
  if (!root) return null
  const name = relative(root.path, path)
  if (!copiedPaths(build, root.path)(name)) return null
  return { place: 'in its image', remedy: `add the line "${name}" to ${join(root.path, '.dockerignore')}` }
}

function throughMount(project: Project, { volumes = [], secrets = [] }: Service, path: string): Way | null {
  for (const { type, source, target } of volumes) {
    if (type !== 'bind' || !source || !isWithin(path, source) || !isLocalSource(project, source)) continue
    const mounted = join(target!, relative(source, path))
    if (secrets.some((secret) => secret.target === mounted)) continue
    return { place: `as ${mounted}`, remedy: 'mount a directory without it, or move the file out of the project' }
  }
  return null
}
