// The data that tasks keep in writable bind mounts. Pure.
import { MountType, type TaskSpec } from '#proto'
import { hasLocalData } from './uses.js'

/** Paths of the kernel, of sockets and of a host's settings, which hold no data of a service. */
const WITHOUT_DATA =
  /^\/($|(dev|proc|sys|(var\/)?run(?!\/media\/)|(usr\/)?lib\/modules|etc\/(localtime|timezone|hostname|hosts|machine-id))(\/|$))/

/** The sources of the bind mounts in which a task may keep data. */
export function bindDataPaths(spec: TaskSpec | null | undefined): string[] {
  return (spec?.container?.mounts ?? [])
    .filter((mount) => mount.type === MountType.BIND && hasLocalData(mount) && !WITHOUT_DATA.test(mount.source))
    .map((mount) => mount.source)
}

export const hasBindData = (spec: TaskSpec | null | undefined): boolean => bindDataPaths(spec).length > 0
