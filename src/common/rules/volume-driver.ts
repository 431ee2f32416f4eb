/** The types of mounts of the local driver that cannot name a path or a device of the host. */
export const LOCAL_MOUNT_TYPES: readonly string[] = ['cifs', 'nfs', 'nfs4', 'tmpfs']

/** With these options the kernel ignores the type, and `device` is a path of the host. */
const HOST_MOUNT_OPTION = /(^|,)\s*(r?bind|remount|move)\s*(,|$)/i

/**
 * A volume's driver as `shoal stack allow --volume-driver` names it: a plugin, "local:nfs" and the like, or "local" for
 * any other options. Empty for the local driver without options.
 */
export function volumeDriverKind(driver: string, options: Readonly<Record<string, string>>): string {
  if (driver !== '' && driver !== 'local') return withoutLatest(driver)
  if (Object.keys(options).length === 0) return ''
  const { type = '', o = '' } = options
  return LOCAL_MOUNT_TYPES.includes(type) && !HOST_MOUNT_OPTION.test(o) ? `local:${type}` : 'local'
}

/** A plugin's name means the same with its default tag. */
export const withoutLatest = (plugin: string): string => plugin.replace(/:latest$/, '')
