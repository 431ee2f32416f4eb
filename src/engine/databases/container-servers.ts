import { readdir, readFile, readlink, stat } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { type LiveContainer, procDirectory } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { MountRecord } from '../container/record.js'
import { openInRoot, pathOf } from '../mounts/open-in-root.js'
import { resolveLinks } from '../mounts/resolve-in-root.js'
import { hostnameOf } from '../network/endpoints.js'
import { processEnvironment } from '../spec/environment.js'
import { cgroupPids } from '../stats/top.js'
import { type Expectation, expectedServers } from './entrypoint.js'
import { DEFAULT_APPEND_ONLY_FILE, POSTGRES_FILES, SERVERS, type ServerData } from './server-options.js'
import { UNKNOWN } from './shell-script.js'

/** Larger files are not read as scripts or configuration. The commented redis.conf has about 110 KB. */
const TEXT_BYTES_MAX = 256 * 1024

/** A directory in a writable volume or bind mount. */
export interface MountedDirectory {
  readonly mount: MountRecord
  /**
   * Two containers see the same directory if they have one of these in common, whatever their mounts and subpaths. Each is
   * the inode of an ancestor and the path from there, since the directory may not exist yet.
   */
  readonly ids: readonly string[]
}

/**
 * The database servers of a container that is created or runs, seen through /proc. Its processes and files may go at any
 * time, so what cannot be read counts as absent.
 */
export class ContainerServers {
  readonly hostname: string

  constructor(
    readonly container: Container,
    readonly live: LiveContainer,
  ) {
    this.hostname = hostnameOf(container.id, container.record.config)
  }

  get #root(): string {
    return `${procDirectory(this.live.pid)}/root`
  }

  /** By its command. */
  expected(hasRun = false): Promise<Expectation> {
    const { path, args, config, secretEnv = [] } = this.container.record
    // The result can be part of an error message, so it must not depend on a secret's value.
    const env = [...(config.Env ?? []), ...secretEnv.map(({ name }) => `${name}=${UNKNOWN}`)]
    return expectedServers({
      argv: [path, ...args],
      env: processEnvironment({ hostname: this.hostname, tty: false, links: [], env, home: '/' }),
      cwd: config.WorkingDir || '/',
      hasRun,
      read: (file) => this.#read(file).catch(() => null),
    })
  }

  /** By its processes. Both servers change to their data directory. */
  async running(): Promise<ServerData[]> {
    const found = new Map<string, ServerData>()
    for (const pid of await cgroupPids(this.live.cgroup)) {
      const kind = SERVERS.get((await readFile(`/proc/${pid}/comm`, 'utf8').catch(() => '')).trim())
      const directory = kind && (await readlink(`${procDirectory(pid)}/cwd`).catch(() => ''))
      if (!kind || !directory || found.has(kind + directory)) continue
      const files = kind === 'Redis' ? await this.#redisFiles(directory) : POSTGRES_FILES
      found.set(kind + directory, { kind, directory, files })
    }
    return [...found.values()]
  }

  /** Null unless the path is in a writable volume or bind mount. */
  async locate(path: string): Promise<MountedDirectory | null> {
    if (path.includes(UNKNOWN)) return null
    const resolve = (given: string): Promise<string> => resolveLinks(this.#root, given).catch(() => given)
    const mounts = new Map<string, MountRecord>()
    for (const mount of this.container.record.mounts) mounts.set(await resolve(mount.destination), mount)
    const directory = await resolve(path)
    const ids: string[] = []
    for (let ancestor = directory; ancestor !== '/'; ancestor = posix.dirname(ancestor)) {
      const inode = await stat(join(this.#root, ancestor), { bigint: true }).catch(() => null)
      if (inode) ids.push(`${inode.dev}:${inode.ino}/${posix.relative(ancestor, directory)}`)
      const mount = mounts.get(ancestor)
      if (mount) return mount.rw ? { mount, ids } : null
    }
    return null
  }

  /** Redis overwrites its command line, so its options are those of the container's command, or else its files tell. */
  async #redisFiles(directory: string): Promise<readonly string[]> {
    const expected = (await this.expected(true)).servers.filter((s) => s.kind === 'Redis')
    const own = expected.filter((s) => s.directory === directory)
    const candidates = own.length > 0 ? own : expected
    if (candidates.length === 1 && candidates[0]!.files) return candidates[0]!.files
    const names = await readdir(join(this.#root, directory)).catch(() => [])
    return names.flatMap((name) => {
      if (DEFAULT_APPEND_ONLY_FILE.split('/').includes(name)) return DEFAULT_APPEND_ONLY_FILE
      return /\.(rdb|aof)$/.test(name) ? name : []
    })
  }

  /** Returns a file's text or, for a path that ends with a slash, a name in each line. Null if it cannot be read as that. */
  async configuration(path: string): Promise<string | null> {
    try {
      if (!path.endsWith('/')) return await this.#read(path, null)
      await using handle = await openInRoot(this.#root, path)
      return (await readdir(pathOf(handle))).join('\n')
    } catch {
      return null
    }
  }

  /** @param unreadable the result for a binary or large file */
  async #read(path: string, unreadable: '' | null = ''): Promise<string | null> {
    await using handle = await openInRoot(this.#root, path)
    const stats = await handle.stat()
    if (!stats.isFile()) return null
    // Files of /proc have no size, and may have no end.
    if (stats.size === 0) return ''
    if (stats.size > TEXT_BYTES_MAX) return unreadable
    const bytes = await readFile(pathOf(handle))
    return bytes.includes(0) ? unreadable : bytes.toString('utf8')
  }
}
