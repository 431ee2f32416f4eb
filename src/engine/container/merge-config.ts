import type { ImageConfig } from '../../runtime/index.js'
import type { ContainerConfig, HealthcheckConfig } from '../api-types.js'

const asList = (value: string[] | string | null | undefined): string[] | null =>
  value == null ? null : typeof value === 'string' ? (value === '' ? [] : [value]) : value

/**
 * Merges the user's configuration with the image's as docker does. If the user gives an entrypoint, the image's command
 * is dropped. Environment, labels, ports and volumes are joined. Everything else comes from the image if the user left
 * it out.
 */
export function mergeConfig(user: ContainerConfig, image: ImageConfig['config'] = {}): ContainerConfig {
  const userEntrypoint = asList(user.Entrypoint)
  const userCmd = asList(user.Cmd)
  let entrypoint = userEntrypoint
  let cmd = userCmd
  if (!userEntrypoint) entrypoint = image.Entrypoint?.length ? [...image.Entrypoint] : null
  if (!userEntrypoint?.length && !userCmd?.length) cmd = image.Cmd?.length ? [...image.Cmd] : userCmd
  // `--entrypoint ""` arrives as [""], and means no entrypoint at all.
  if (entrypoint?.length === 1 && entrypoint[0] === '') entrypoint = null
  // An image that was committed from a task has its labels, and the agent would manage a container with this one.
  const { 'com.docker.swarm.task.id': _, ...imageLabels } = image.Labels ?? {}
  return {
    ...user,
    User: user.User || image.User || '',
    ExposedPorts: nonEmpty({ ...image.ExposedPorts, ...user.ExposedPorts }),
    Env: joinEnvironment(user.Env ?? [], image.Env ?? []),
    Entrypoint: entrypoint,
    Cmd: cmd,
    Volumes: nonEmpty({ ...image.Volumes, ...user.Volumes }),
    WorkingDir: normalizeDir(user.WorkingDir || image.WorkingDir || ''),
    Labels: { ...imageLabels, ...user.Labels },
    StopSignal: user.StopSignal || image.StopSignal || undefined,
    Healthcheck: mergeHealthcheck(user.Healthcheck, image.Healthcheck),
    OnBuild: user.OnBuild ?? null,
    Shell: user.Shell ?? (image.Shell ? [...image.Shell] : undefined),
  }
}

/** A name without a value stays in the list, since it removes the variable. */
function joinEnvironment(user: readonly string[], image: readonly string[]): string[] {
  const names = new Set(user.map((entry) => entry.split('=', 1)[0]))
  return [...user, ...image.filter((entry) => !names.has(entry.split('=', 1)[0]))]
}

function normalizeDir(dir: string): string {
  if (dir === '' || dir === '/') return dir
  return dir.replace(/\/+/g, '/').replace(/\/$/, '')
}

/** Values that are zero, empty or null count as left out, and are not shown. */
function mergeHealthcheck(
  user: ContainerConfig['Healthcheck'],
  image: NonNullable<ImageConfig['config']>['Healthcheck'],
): ContainerConfig['Healthcheck'] {
  if (!user) return image ? { ...image } : undefined
  const merged: HealthcheckConfig = {
    Test: user.Test?.length ? user.Test : image?.Test,
    Interval: user.Interval || image?.Interval,
    Timeout: user.Timeout || image?.Timeout,
    StartPeriod: user.StartPeriod || image?.StartPeriod,
    StartInterval: user.StartInterval || image?.StartInterval,
    Retries: user.Retries || image?.Retries,
  }
  return Object.fromEntries(Object.entries(merged).filter(([, value]) => value))
}

const nonEmpty = <T>(o: Record<string, T>): Record<string, T> | undefined => (Object.keys(o).length > 0 ? o : undefined)

/** Entrypoint and command as one list of arguments. */
export const commandOf = (config: ContainerConfig): string[] => [
  ...(asList(config.Entrypoint) ?? []),
  ...(asList(config.Cmd) ?? []),
]
