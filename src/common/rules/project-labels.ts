// The volume labels that `shoal deploy` sets for a project (docs/reference/projects.md, "Mounts").

/** The volume label with the local path, such as `./app.conf`. That of a directory ends with a slash. */
export const PATH_LABEL = 'shoal.path'
/** The volume label with the absolute path that was imported, in the same form. */
export const HOST_PATH_LABEL = 'shoal.host-path'
/** The value of the label shoal.group for all data of a project. */
export const DATA_GROUP = 'data'
/** The file with a project's settings for the swarm, which `shoal protect` writes. */
export const SHOAL_FILE = 'compose.shoal.yaml'

/** Whether a file has the name of an override file, which Compose reads without `-f`. */
export const isOverrideFile = (path: string): boolean => /(^|\/)(docker-)?compose\.override\.ya?ml$/.test(path)
