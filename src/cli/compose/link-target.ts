// Chooses between a working directory that is a symbolic link and its target, for the paths of a project that begin with `..`.
import { existsSync } from 'node:fs'
import { isAbsolute, relative } from 'node:path'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'

/**
 * Returns a path that the project names, and that exists only if it is resolved from the link's target. Null without any.
 * Both arguments are the same files, read from the link and from its target.
 *
 * @throws Exit if another path exists only from the link
 */
export function pathOnlyFromTarget(linked: Project, resolved: Project): string | null {
  const onlyIn = (project: Project, other: Project): string | undefined => {
    const others = localPaths(other)
    return [...localPaths(project)].find(([key, path]) => existsSync(path) && !existsSync(others.get(key) ?? path))?.[1]
  }
  const [fromTarget, fromLink] = [onlyIn(resolved, linked), onlyIn(linked, resolved)]
  if (fromTarget && fromLink)
    throw new Exit(
      1,
      `${relative(resolved.directory, fromTarget)} exists only relative to ${resolved.directory}, and ${relative(linked.directory, fromLink)} only relative to the symbolic link ${linked.directory}: write all paths relative to one of them`,
    )
  return fromTarget ? relative(resolved.directory, fromTarget) : null
}

/** The absolute paths on this machine that a project names, by their place in its files. */
function localPaths({ services, volumes, secrets, configs, localSources }: Project): Map<string, string> {
  const mounted = (path: string | undefined): string | undefined => (localSources?.has(path ?? '') ? path : undefined)
  const entries = [
    ...Object.entries(services).flatMap(([name, service]) => [
      [`${name} build`, service.build?.context],
      ...(service.volumes ?? []).map(({ source, target }) => [
        `${name} ${target}`,
        mounted(source?.replace(/\/$/, '')),
      ]),
    ]),
    ...Object.entries(volumes).map(([key, volume]) => [`volumes.${key}`, volume.driver_opts?.device]),
    ...Object.entries(secrets).map(([key, { file }]) => [`secrets.${key}`, file]),
    ...Object.entries(configs).map(([key, { file }]) => [`configs.${key}`, file]),
  ]
  return new Map(entries.flatMap(([key, path]) => (path && isAbsolute(path) ? [[key!, path] as const] : [])))
}
