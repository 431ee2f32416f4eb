// A container's file system: a copy of its image, with its mounts.
import { posix } from 'node:path'
import { invalid } from '../../../../src/common/index.js'
import type { ContainerFiles } from '../operator/contract.js'
import type { Daemon } from './daemon.js'
import { Device, errno, type FileSystem, type Inode } from './file-system.js'
import type { Host } from './host.js'

export type ContainerMount = { readonly target: string; readonly isReadOnly?: boolean; readonly subpath?: string } & (
  | { readonly type: 'volume'; readonly name: string }
  /** `createsSource`: a missing source becomes a directory, as with `-v`. */
  | { readonly type: 'bind'; readonly source: string; readonly createsSource?: boolean }
  /** The directory of an image, or the file of a secret. */
  | { readonly type: 'inode'; readonly inode: Inode }
  | { readonly type: 'tmpfs' }
)

interface Attached {
  /** Without a slash at its end, so "" for the root. */
  readonly target: string
  readonly inode: Inode
  readonly isReadOnly: boolean
}

const normalized = (path: string): string => posix.resolve('/', path).replace(/\/$/, '')
const isAtOrBelow = (path: string, directory: string): boolean => `${path}/`.startsWith(`${directory}/`)

/**
 * Mounts the volumes of a container that starts, and returns its files. Call `unmount` when it has ended.
 * @param image the root directory of its image
 * @throws what keeps the engine or the runtime from starting it
 */
export async function mountAll(
  daemon: Daemon,
  containerId: string,
  mounts: readonly ContainerMount[],
  image?: Inode,
): Promise<MountedFiles> {
  const { host, storage } = daemon
  const { files } = host.sim
  const mounted = new MountedFiles(host, containerId, image)
  const sourceOf = async (mount: ContainerMount): Promise<Inode> => {
    if (mount.type === 'inode') return mount.inode
    if (mount.type === 'tmpfs') return new Device(files).root
    if (mount.type === 'volume') {
      const directory = files.get(await storage.volumes.mount(mount.name, containerId))
      mounted.volumes.set(mount.name, directory)
      return directory
    }
    const found = files.find(mount.source, true, host.disk.root)
    if (found || mount.createsSource) return found ?? files.makeDirectory(mount.source, host.disk.root)
    throw invalid('badMount', `invalid mount config for type "bind": bind source path does not exist: ${mount.source}`)
  }
  try {
    const attached: Attached[] = []
    for (const mount of mounts) {
      const { target, subpath = '', isReadOnly = false } = mount
      const inode = files.find(subpath, true, await sourceOf(mount))
      if (!inode) throw invalid('subpathMissing', `cannot access path ${subpath}: no such file or directory`)
      attached.push({ target: normalized(target), inode, isReadOnly })
    }
    for (const mount of attached.sort((a, b) => a.target.length - b.target.length)) mounted.attach(mount)
  } catch (error) {
    mounted.unmount()
    throw error
  }
  host.disk.mounted.add(mounted)
  return mounted
}

/** It keeps the directories that it got at the start, whatever happens to their names. A link stays within its mount. */
export class MountedFiles implements ContainerFiles {
  /** The root directories of its volumes, by name. */
  readonly volumes = new Map<string, Inode>()
  /** Its image with what it has written there. */
  readonly root: Inode
  /** Each before those that it hides. */
  readonly #mounts: Attached[]
  readonly #files: FileSystem

  constructor(
    private readonly host: Host,
    readonly containerId: string,
    image?: Inode,
  ) {
    this.#files = host.sim.files
    const { clock, otherBytes } = host.disk.root.device
    const device = new Device(this.#files, undefined, clock)
    this.root = image ? device.root.copyFrom(image) : device.root
    this.#mounts = [{ target: '', inode: this.root, isReadOnly: false }]
    device.otherBytes = () => (otherBytes() > 0 ? device.sizeBytes : 0)
  }

  /** Like the runtime, it creates a missing mount point in the mount above. @throws EROFS, ENOTDIR */
  attach(mount: Attached): void {
    const { target, inode } = mount
    const point = this.#find(target)
    if (point && !point.entries !== !inode.entries) throw errno('ENOTDIR', target)
    if (!point && inode.entries) this.#files.makeDirectory(...this.#writable(target))
    else if (!point) this.write(target, '')
    this.#mounts.unshift(mount)
  }

  /** Tells the daemon that the container no longer uses its volumes. */
  unmount(): void {
    const { daemon, disk } = this.host
    disk.mounted.delete(this)
    for (const name of this.volumes.keys())
      daemon?.process.after(0, () => void daemon.storage.volumes.unmount(name, this.containerId))
  }

  read(path: string): string | null {
    return this.readBytes(path)?.toString() ?? null
  }

  readBytes(path: string): Buffer | null {
    const file = this.#find(normalized(path))
    return file?.type === 'file' ? file.data : null
  }

  list(path: string): string[] {
    const below = (directory: string): string[] =>
      [...(this.#find(directory)?.entries ?? [])].flatMap(([name, { entries }]) =>
        entries ? below(`${directory}/${name}`).map((rest) => `${name}/${rest}`) : name,
      )
    return below(normalized(path)).sort()
  }

  write(path: string, content: string): void {
    const [rest, root] = this.#writable(normalized(path))
    if (rest === '') root.write(Buffer.from(content))
    else this.#files.writeFile(rest, content, root)
  }

  /** A mount point cannot be removed, so it is only emptied. */
  remove(given: string): void {
    const path = normalized(given)
    const inode = this.#find(path, false)
    if (!inode) return
    if (this.#mounts.some(({ target }) => isAtOrBelow(target, path))) {
      if (!inode.entries) this.write(path, '')
      for (const name of [...(inode.entries?.keys() ?? [])]) this.remove(`${path}/${name}`)
    } else if (this.#writable(path)) inode.remove()
  }

  #mountOf(path: string): Attached {
    return this.#mounts.find(({ target }) => isAtOrBelow(path, target))!
  }

  #find(path: string, follows = true): Inode | null {
    const { target, inode } = this.#mountOf(path)
    return this.#files.find(path.slice(target.length), follows, inode)
  }

  /** Returns the rest of the path, and the root of its mount. @throws EROFS */
  #writable(path: string): [string, Inode] {
    const { target, inode, isReadOnly } = this.#mountOf(path)
    if (isReadOnly) throw errno('EROFS', path)
    return [path.slice(target.length), inode]
  }
}
