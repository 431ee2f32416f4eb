// The data that tasks keep in writable bind mounts. Pure.
import { MountType, type TaskSpec } from '#proto'
import { isSystemPath } from '../../common/rules/mount-paths.js'
import { hasLocalData } from './uses.js'

/** The sources of the bind mounts in which a task may keep data. */
export function bindDataPaths(spec: TaskSpec | null | undefined): string[] {
  return (spec?.container?.mounts ?? [])
    .filter((mount) => mount.type === MountType.BIND && hasLocalData(mount) && !isSystemPath(mount.source))
    .map((mount) => mount.source)
}

export const hasBindData = (spec: TaskSpec | null | undefined): boolean => bindDataPaths(spec).length > 0
