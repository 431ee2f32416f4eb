import { parseWithChecksum } from '../../../../src/common/index.js'
import type { InactiveCopy, VolumeRecord } from '../../../../src/runtime/index.js'
import { Btrfs } from './btrfs.js'
import type { MountedFiles } from './container-files.js'
import { Device, type Inode } from './file-system.js'
import type { Host } from './host.js'

export const VOLUME_ROOT = '/var/lib/shoal/volumes'

/** A copy of a volume, or a member of one, as it is on disk. */
export interface StoredVolume extends Omit<VolumeRecord, 'mountpoint'> {
  /** The copy's directory. It stays the same when the copy changes its state. */
  readonly directory: Inode
  /** The directory with its files, also in an image that is not mounted; null if there is none. */
  readonly data: Inode | null
}

export interface StoredCopy extends Omit<InactiveCopy, 'record'> {
  readonly record: StoredVolume
}

/** By the contents of volume.json. */
const RECORDS = new WeakMap<Buffer, VolumeRecord>()

/** A host's root file system, with the data root. Checks read its volumes from the files, so they need no daemon. */
export class Disk {
  readonly root: Inode
  /** By mount point. */
  readonly loopMounts = new Map<Inode, Btrfs>()
  /** The containers whose volumes are mounted. */
  readonly mounted = new Set<MountedFiles>()
  readonly #path: string

  constructor(private readonly host: Host) {
    const { files, clock, directory } = host.sim
    const device = new Device(files, undefined, { now: () => clock.now() + host.clockOffsetMs })
    device.otherBytes = () => (host.raftDisk.full > 0 ? device.sizeBytes : 0)
    this.root = device.root
    this.#path = `${directory}/${host.name}/root`
    files.makeDirectory(this.#path).mounted = this.root
  }

  /** Where node:fs finds an absolute path of the host. */
  path(path: string): string {
    return this.#path + path
  }

  /** Resizes it so that this much is free now. */
  setFreeBytes(bytes: number): void {
    const { device } = this.root
    device.sizeBytes += bytes - device.freeBytes
  }

  unmount(point: Inode): void {
    point.mounted = null
    this.loopMounts.delete(point)
  }

  powerOff(): void {
    for (const point of this.loopMounts.keys()) this.unmount(point)
    this.mounted.clear()
  }

  /** By name, with groups in place of their members. */
  get active(): ReadonlyMap<string, StoredVolume> {
    return new Map(this.#copiesIn(VOLUME_ROOT))
  }

  /** By id. */
  get inactive(): ReadonlyMap<string, StoredCopy> {
    return new Map(
      (['retired', 'staged', 'standby'] as const).flatMap((state) =>
        this.#copiesIn(`${VOLUME_ROOT}/.${state}`).map(([id, record]) => [id, { id, state, record }] as const),
      ),
    )
  }

  member(name: string): StoredVolume | null {
    const found = [...this.active.values()].find((record) => record.members?.[name])
    if (!found) return null
    const { members, ...group } = found
    return { ...group, ...members![name], name, group: group.name, data: dataOf(found, name) }
  }

  /** What a container gets for the name. */
  resolve(name: string): StoredVolume | null {
    return this.active.get(name) ?? this.member(name)
  }

  #copiesIn(path: string): [string, StoredVolume][] {
    const copies: [string, StoredVolume][] = []
    for (const [name, directory] of this.host.sim.files.find(path, true, this.root)?.entries ?? []) {
      const json = !name.startsWith('.') && directory.entries?.get('volume.json')?.data
      if (!json) continue
      if (!RECORDS.has(json)) RECORDS.set(json, parseWithChecksum<VolumeRecord>(json))
      copies.push([name, { ...RECORDS.get(json)!, directory, data: this.#dataIn(directory) }])
    }
    return copies
  }

  /** A standby has its files only in its marked snapshot. */
  #dataIn({ entries }: Inode): Inode | null {
    const top = Btrfs.in(entries!.get('volume.img'))?.root
    if (!top) return entries!.get('_data') ?? null
    const find = (path: string): Inode | null => this.host.sim.files.find(path, true, top)
    const marked = (mark = find('snapshots/standby.json')): Inode | null =>
      mark && find(`snapshots/standby/${JSON.parse(mark.data.toString()).id}/_data`)
    return find('live/_data') ?? marked()
  }
}

/** The directory that a copy has for a volume: its own, or that of a member. */
export const dataOf = (copy: StoredVolume | null | undefined, volume: string): Inode | null =>
  (copy?.name === volume ? copy.data : copy?.data?.entries?.get(volume)) ?? null
