// What a project's mounts would contain on one host. It is a second copy of the project, with a directory for each volume.
import { createHash } from 'node:crypto'
import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'

/** A bind mount or a volume of a service. */
export interface ModelMount {
  readonly service: string
  /** The absolute path of a bind mount, or a name for the volume. */
  readonly source: string
  readonly target: string
  readonly isWritable: boolean
}

/** The MD5 sums of files, by their paths in a container. */
export type Listing = Record<string, string>

const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(`${directory}/`)

/** The regular files at or below a path. */
function filesAt(path: string): string[] {
  const stats = statSync(path, { throwIfNoEntry: false })
  if (stats?.isDirectory()) return readdirSync(path).flatMap((name) => filesAt(join(path, name)))
  return stats?.isFile() ? [path] : []
}

/** Lists the files at `path` as if it were mounted at `target`. Empty ones are left out, since mount points are such files. */
export function listFiles(path: string, target: string): Listing {
  const files = filesAt(path).filter((file) => statSync(file).size > 0)
  return Object.fromEntries(
    files.map((file) => [target + file.slice(path.length), createHash('md5').update(readFileSync(file)).digest('hex')]),
  )
}

export class OneHostModel {
  /** The local sources that a container has written to. */
  readonly #written = new Set<string>()

  /** @param paths `client` has the project and the home directory; `model` is created */
  constructor(
    readonly mounts: readonly ModelMount[],
    private readonly paths: { readonly client: string; readonly model: string },
  ) {
    cpSync(paths.client, this.#pathOf(paths.client), { recursive: true })
  }

  /** What a service must see in its mounts. */
  expected(service: string): Listing {
    const listing: Listing = {}
    const parentsFirst = this.mounts
      .filter((mount) => mount.service === service)
      .sort((a, b) => a.target.length - b.target.length)
    for (const { source, target } of parentsFirst) {
      for (const path of Object.keys(listing)) if (isWithin(path, target)) delete listing[path]
      Object.assign(listing, listFiles(this.#pathOf(source), target))
    }
    return listing
  }

  /** Writes through a mount, both in the container with the root directory `root` and in the model. */
  write({ service, source, target }: ModelMount, root: string): void {
    const path = this.#pathOf(source)
    const name = statSync(path, { throwIfNoEntry: false })?.isFile() ? '' : `written-by-${service}`
    if (name) mkdirSync(path, { recursive: true })
    for (const base of [path, root + target]) appendFileSync(join(base, name), `${service} ${target}\n`)
    for (const other of this.mounts)
      if (other.isWritable && isWithin(source, other.source)) this.#written.add(other.source)
  }

  /** Edits each mounted file of the project. The edit must arrive, unless a container has written to the file's source. */
  editProject(line: string): void {
    const sources = this.mounts.map((mount) => mount.source).filter((source) => isWithin(source, this.paths.client))
    for (const file of new Set(sources.flatMap(filesAt))) {
      appendFileSync(file, line)
      if (![...this.#written].some((source) => isWithin(file, source))) appendFileSync(this.#pathOf(file), line)
    }
  }

  #pathOf(source: string): string {
    return resolve(join(this.paths.model, source))
  }
}
