import type { DocumentPath, Tree } from './tree.js'

/** The largest size of a file, in bytes. Nobody writes such a project by hand. */
export const MAX_FILE_BYTES = 2 * 1024 * 1024
/** The most values in a file, counting each use of an anchor. */
export const MAX_NODES = 100_000
/** The most levels of nested lists, mappings, variables, `extends` and `include`. */
export const MAX_DEPTH = 200
/** The most characters that anchors, or variables, may expand to. */
export const MAX_TEXT_LENGTH = 16 * 1024 * 1024
/** The longest chain of `depends_on`. */
export const MAX_DEPENDENCY_DEPTH = 1000
/** The most values in a project, counting each copy that `extends`, `include`, `env_file` and port ranges make. */
const MAX_PROJECT_NODES = 400_000
const MAX_PROJECT_TEXT_LENGTH = 2 * MAX_TEXT_LENGTH

/** Tracks the size of a project while it is read. Small files can multiply each other's content. */
export class ProjectSize {
  #nodes = 0
  #textLength = 0

  /** Call it before the values are created. @throws invalid `composeFile` above a limit */
  add(nodes: number, textLength: number, at: Pick<DocumentPath, 'fail'>): void {
    this.#nodes += nodes
    this.#textLength += textLength
    const exceeded =
      this.#nodes > MAX_PROJECT_NODES
        ? `${MAX_PROJECT_NODES} values`
        : this.#textLength > MAX_PROJECT_TEXT_LENGTH && `${MAX_PROJECT_TEXT_LENGTH / 1024 / 1024} MiB of text`
    if (exceeded)
      at.fail(`the project has more than ${exceeded}, counting each use of extends, include, env_file and port ranges`)
  }

  /** Counts a copy of a value. */
  addCopy(value: Tree, at: Pick<DocumentPath, 'fail'>): void {
    this.add(1, typeof value === 'string' ? value.length : 0, at)
    if (typeof value !== 'object' || value === null) return
    for (const [key, inner] of Object.entries(value)) {
      this.#textLength += key.length
      this.addCopy(inner, at)
    }
  }
}
