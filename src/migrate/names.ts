/** What is added to the name of an object if another one here has its name. */
export const RENAME_SUFFIX = '-docker'

/** The object's name or, if that is taken and `rename` is set, another one; null if neither is free. */
export function freeName(name: string, rename: boolean, isTaken: (name: string) => boolean): string | null {
  if (!isTaken(name)) return name
  const other = `${name}${RENAME_SUFFIX}`
  return rename && !isTaken(other) ? other : null
}

/** The note about a changed name; null if it is the same. */
export const renameNote = (before: string, after: string): string | null => (before === after ? null : `as ${after}`)
/** The reason why an object cannot be migrated under its name. */
export const nameConflict = (what: string, name: string): string =>
  `another ${what} is called ${name} here: remove or rename that one, or use --rename`

/** An image's name without its tag and digest. */
export const repositoryOf = (name: string): string => name.replace(/@.*/, '').replace(/:[^:/]*$/, '')

/** With the ID of a switch, the origin of the volumes that it has copied. */
export const SWITCH_ORIGIN_PREFIX = 'docker swarm '
