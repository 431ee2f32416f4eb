import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  conflict,
  Emitter,
  invalid,
  type KeyedMutex,
  notFound,
  parseWithChecksum,
  replaceFile,
  stringifyWithChecksum,
  syncDirectory,
  withoutInvalidSize,
  withSizeLabel,
} from '../../common/index.js'
import { retiredCopyId } from '../../common/rules/retired-copy.js'
import { memberLabels } from '../../common/rules/volume-group.js'
import type { VolumeRecord } from '../contract.js'
import { copyTree } from '../copy-tree.js'
import type { RuntimeModules } from '../options.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import { FileOperations } from './file-operations.js'
import { filesLeft } from './files-left.js'
import { LocalVolumeGroups, type VolumeGroups } from './groups.js'
import { requireSpaceForCopy, uncommittedBytes } from './host-space.js'
import { ImageMonitor } from './image-monitor.js'
import { ImageSnapshots } from './image-snapshots.js'
import { convertToNocow } from './nocow-conversion.js'
import { LocalVolumePoints } from './points.js'
import type { VolumePoints } from './points-contract.js'
import { LocalRetiredCopies, type RetiredCopies } from './retired-copies.js'
import { LocalVolumeSizes, type VolumeSizes } from './sizes.js'
import { type Boot, LocalVolumeSnapshots } from './snapshots.js'
import type { VolumeSnapshots } from './standby-contract.js'
import { hasVolumeImage, VolumeImage, type WithWriters } from './volume-image.js'

/** Which generation of which of the swarm's volumes a copy is. */
export interface CopyIdentity {
  readonly volumeId: string
  readonly generation: number
  readonly copyId: string
}

/** A copy of a volume that no container can mount. */
export interface InactiveCopy {
  readonly id: string
  readonly state: 'staged' | 'retired' | 'standby'
  /** Its `mountpoint` is the directory with the data. */
  readonly record: VolumeRecord
}

/** The copies of this host's local volumes, for volumes that have a home in a swarm. Each change is atomic and durable. */
export interface VolumeCopies {
  readonly sizes: VolumeSizes
  readonly snapshots: VolumeSnapshots
  readonly groups: VolumeGroups
  readonly points: VolumePoints
  readonly retired: RetiredCopies
  /** The volumes that containers can name, with groups in place of their members. No plugin is asked. */
  active(): Iterable<VolumeRecord>
  get(name: string): VolumeRecord | null
  inactive(): Iterable<InactiveCopy>
  /** Who has the volume, or a member of it, mounted: container ids, some with a suffix. File operations are left out. */
  mounts(name: string): readonly string[]
  /** Sets the function that may refuse a container's mount of a volume or group, by throwing. */
  setMountCheck(check: (name: string, user: string) => void): void
  /** Calls the listener after a change of copies or mounts. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void
  /** Gives the volume an identity. It is created if it does not exist. A new or rebuilt record gets the labels. */
  claim(name: string, identity: CopyIdentity, labels: Readonly<Record<string, string>>): Promise<void>
  /** Refuses all mounts from now on, for this move. Returns false, and does nothing, while the volume is mounted. */
  seal(name: string, moveId: string): Promise<boolean>
  unseal(name: string): Promise<void>
  /** Makes the volume a retired copy. Returns false, and does nothing, while it is mounted. */
  retire(name: string): Promise<boolean>
  /** Makes an inactive copy the volume of its name, of which there must be none. */
  activate(id: string, identity: CopyIdentity): Promise<void>
  /**
   * Creates the empty directory of a staged copy. Until `complete`, it is not listed, and a restart removes it.
   *
   * @param dataBytes the data that its file system, or else the data root, has to have space for
   */
  stage(id: string, sizeBytes?: number, dataBytes?: number): Promise<string>
  /** The keys of the partial copies. Unlike an incomplete staged copy, these outlast a restart. */
  partial(): Iterable<string>
  /** Returns the directory of a partial copy, which is created if it does not exist. */
  openPartial(key: string, sizeBytes?: number): Promise<string>
  /** Makes a partial copy what `stage` would have created. */
  stagePartial(key: string, id: string): Promise<void>
  removePartial(key: string): Promise<void>
  /** Records a staged copy whose data is on disk. */
  complete(
    id: string,
    record: Pick<VolumeRecord, 'name' | 'labels' | 'createdMs' | 'cluster' | 'members'>,
  ): Promise<void>
  /** Also for a standby copy. `isOrphaned`: the managers do not know its volume. */
  retireStaged(id: string, isOrphaned?: boolean): Promise<void>
  /** Makes a directory of a group's active copy a retired copy of its own. Does nothing while it is mounted or sealed. */
  retireMember(member: { readonly group: string; readonly name: string }, identity: CopyIdentity): Promise<void>
  /** @throws conflict `noSpace` if the data root cannot take a retired copy of the directory */
  requireSpaceToRetire(directory: string, name: string): Promise<void>
  /** Copies a directory of an active copy to a new retired copy, or leaves nothing. @throws conflict `noSpace` */
  copyToRetired(directory: string, record: Parameters<VolumeCopies['complete']>[1]): Promise<void>
  /** Deletes an inactive or incomplete copy. */
  remove(id: string): Promise<void>
  /** Flushes the file system that has the volumes. */
  flush(): Promise<void>
  /** The space that a copy's files take, in bytes. Of an image that is not mounted, that of its file. */
  allocatedBytes(record: Pick<VolumeRecord, 'mountpoint'>): Promise<number>
  freeBytes(): Promise<number>
}

/** What the copies share with the volume service. */
export interface VolumeTable extends Pick<RuntimeModules, 'clock' | 'logger'> {
  readonly boot: Boot
  readonly root: string
  readonly tool: LayerTool
  readonly records: Map<string, VolumeRecord>
  readonly locks: KeyedMutex
  readonly users: (name: string) => readonly string[]
  /** Whether the member's directory in that group is mounted. */
  readonly isMemberMounted: (group: string, name: string) => boolean
  readonly writersOf: (name: string) => WithWriters
  readonly create: (name: string, labels: Readonly<Record<string, string>>) => Promise<unknown>
}

const DIRECTORIES = { staged: '.staged', retired: '.retired', standby: '.standby' } as const
/** Partial copies are among the staged ones, under this prefix and their key. */
const PARTIAL = 'partial-'
const ID = /^[a-zA-Z0-9-]{1,100}$/

/** Whether an entry of the volume root belongs to the inactive copies. */
export const isCopyDirectory = (entry: string): boolean => Object.values<string>(DIRECTORIES).includes(entry)

/** An inactive copy is a volume's directory below `.staged`, `.standby` or `.retired`. It changes its state by one rename. */
export class LocalVolumeCopies implements VolumeCopies {
  readonly #inactive = new Map<string, InactiveCopy>()
  readonly #partial = new Set<string>()
  readonly changed = new Emitter<void>()
  checkMount: (name: string, user: string) => void = () => {}

  readonly monitor: ImageMonitor
  readonly sizes: LocalVolumeSizes
  readonly snapshots: LocalVolumeSnapshots
  readonly groups: LocalVolumeGroups
  readonly points: LocalVolumePoints
  readonly retired: LocalRetiredCopies
  readonly operations: FileOperations

  constructor(private readonly table: VolumeTable) {
    const onGrown = (name: string, sizeBytes: number): Promise<void> => {
      const record = this.#plain(name)
      return this.#save({ ...record, labels: withSizeLabel(record.labels ?? {}, sizeBytes) })
    }
    this.operations = new FileOperations(table.users)
    this.monitor = new ImageMonitor(table)
    const writersOf = (name: string): WithWriters =>
      Object.assign(this.monitor.pauses.recording(name, table.writersOf(name)), {
        isUnused: table.users(name).length === 0,
      })
    this.sizes = new LocalVolumeSizes({ ...table, writersOf, monitor: this.monitor, onGrown })
    this.snapshots = new LocalVolumeSnapshots({ ...table, writersOf, monitor: this.monitor, copies: this })
    this.groups = new LocalVolumeGroups({ ...table, save: (record) => this.#save(record) })
    this.points = new LocalVolumePoints({ ...table, writersOf, operations: this.operations })
    this.retired = new LocalRetiredCopies({ ...table, inactive: this.#inactive })
  }

  setMountCheck(check: (name: string, user: string) => void): void {
    this.checkMount = check
  }

  /** Before any image is mounted. */
  convertImages(): Promise<void> {
    return convertToNocow([this.table.root, join(this.table.root, DIRECTORIES.standby)], this.table)
  }

  async start(): Promise<void> {
    for (const state of ['staged', 'retired', 'standby'] as const)
      for (const id of await readdir(join(this.table.root, DIRECTORIES[state])).catch(() => [])) {
        if (state === 'staged' && id.startsWith(PARTIAL)) {
          this.#partial.add(id.slice(PARTIAL.length))
          continue
        }
        const directory = this.#directory(state, id)
        try {
          this.#add(state, id, parseWithChecksum<VolumeRecord>(await readFile(join(directory, 'volume.json'))))
          if (state === 'standby') await this.snapshots.load(id)
        } catch (caught) {
          const isIncomplete = state === 'staged' && (caught as NodeJS.ErrnoException).code === 'ENOENT'
          if (isIncomplete) await this.remove(id)
          else this.table.logger.error('ignoring invalid volume copy', { directory, reason: (caught as Error).message })
        }
      }
  }

  active = (): Iterable<VolumeRecord> => this.table.records.values()
  get = (name: string): VolumeRecord | null => this.table.records.get(name) ?? null
  inactive = (): Iterable<InactiveCopy> => this.#inactive.values()
  partial = (): Iterable<string> => this.#partial
  mounts = (name: string): readonly string[] => this.table.users(name).filter((user) => !this.operations.hasUser(user))
  onChange = (listener: () => void): (() => void) => this.changed.on(listener)

  async claim(name: string, cluster: CopyIdentity, labels: Readonly<Record<string, string>>): Promise<void> {
    if (this.get(name) === null) await this.table.create(name, withoutInvalidSize(labels))
    await this.table.locks.run(name, () => {
      const { sealedBy: _, isRebuilt, ...record } = this.#plain(name)
      return this.#save({ ...record, cluster, labels: isRebuilt ? labels : record.labels })
    })
  }

  seal(name: string, moveId: string): Promise<boolean> {
    return this.#unlessMounted(name, (record) => this.#save({ ...record, sealedBy: moveId }))
  }

  unseal(name: string): Promise<void> {
    return this.table.locks.run(name, () => {
      const { sealedBy: _, ...record } = this.#plain(name)
      return this.#save(record)
    })
  }

  retire(name: string): Promise<boolean> {
    return this.#unlessMounted(name, async (record) =>
      this.#retire(await this.#withAllMembers(record), () => {
        this.table.records.delete(name)
        this.sizes.delete(name)
      }),
    )
  }

  /** Records the directories of a group that are no members, so that commands find them in its retired copy. */
  async #withAllMembers(record: VolumeRecord): Promise<VolumeRecord> {
    if (!record.members) return record
    try {
      const members = { ...(await this.groups.membersIn(record.mountpoint, record)), ...record.members }
      if (Object.keys(members).length === Object.keys(record.members).length) return record
      await replaceFile(join(dirname(record.mountpoint), 'volume.json'), stringifyWithChecksum({ ...record, members }))
      return { ...record, members }
    } catch {
      // A copy on a failed or full file system has to be retired too.
      return record
    }
  }

  async retireStaged(id: string, isOrphaned = false): Promise<void> {
    const record = { ...this.#require(id).record, ...(isOrphaned && { isOrphaned }) }
    if (isOrphaned) await replaceFile(join(dirname(record.mountpoint), 'volume.json'), stringifyWithChecksum(record))
    await this.#retire(record, () => this.#inactive.delete(id))
  }

  /** The files are copied, since a sized group is another file system. A crash can leave them in both places. */
  retireMember(
    { group, name }: { readonly group: string; readonly name: string },
    cluster: CopyIdentity,
  ): Promise<void> {
    const { clock, locks, isMemberMounted } = this.table
    const known = this.get(group)?.members?.[name]
    const labels = memberLabels(known?.labels ?? {})
    return this.readActive({ name: group, member: name }, (source, signal) =>
      this.groups.withoutMounts({ group, name }, async () => {
        const isBusy = await locks.run(
          group,
          async () => isMemberMounted(group, name) || this.#plain(group).sealedBy !== undefined,
        )
        if (isBusy) return
        await this.copyToRetired(source, { name, labels, createdMs: known?.createdMs ?? clock.now(), cluster }, signal)
        await locks.run(group, () => this.groups.remove({ name, group }))
      }),
    )
  }

  async requireSpaceToRetire(directory: string, name: string): Promise<void> {
    const bytes = await this.allocatedBytes({ mountpoint: directory })
    requireSpaceForCopy({ what: `a retired copy of volume ${name}`, bytes, freeBytes: await this.freeBytes() })
  }

  async copyToRetired(
    directory: string,
    record: Parameters<VolumeCopies['complete']>[1],
    signal?: AbortSignal,
  ): Promise<void> {
    await this.requireSpaceToRetire(directory, record.name)
    const id = `member-${randomBytes(12).toString('hex')}`
    try {
      await copyTree(directory, await this.stage(id), { clock: this.table.clock, ...(signal && { signal }) })
      await this.completeRetired(id, record)
    } catch (caught) {
      await this.remove(id)
      throw caught
    }
  }

  /** Calls `read` with the directory of an active copy, or with that of its member unless `member` is empty. */
  readActive<T>(
    { name, member }: { readonly name: string; readonly member: string },
    read: (root: string, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    return this.operations.run({ copy: name }, async (signal) => {
      const data = await this.table.locks.run(name, async () =>
        this.sizes.statuses().has(name) ? this.sizes.mount(name) : this.#plain(name).mountpoint,
      )
      return read(member === '' ? data : await this.groups.directory(data, { name: member, group: name }), signal)
    })
  }

  activate = (id: string, cluster: CopyIdentity): Promise<void> =>
    this.retired.adopt(id, () => this.#activate(id, cluster))

  async #activate(id: string, cluster: CopyIdentity): Promise<void> {
    const { sealedBy: _, isRebuilt: __, isOrphaned: ___, ...stored } = this.#require(id).record
    const { name } = stored
    await this.table.locks.run(name, async () => {
      if (this.get(name) !== null) throw conflict('volumeExists', `a volume named ${name} already exists`, { name })
      const [from, to] = [dirname(stored.mountpoint), join(this.table.root, name)]
      const image = await this.#imageIn(from)
      await image?.mount()
      if (image) await new ImageSnapshots(image).promote()
      // A standby grows with its home.
      const labels = image ? withSizeLabel(stored.labels ?? {}, await image.fileBytes()) : stored.labels
      // A standby has received members since its record was written.
      const members = stored.members && { members: await this.groups.membersIn(stored.mountpoint, stored) }
      const record = { ...stored, ...members, labels, cluster, mountpoint: join(to, '_data') }
      await replaceFile(join(from, 'volume.json'), stringifyWithChecksum(record))
      await this.#rename(from, to, async () => {
        await this.sizes.add(name)
        this.#inactive.delete(id)
        this.table.records.set(name, record)
      })
    })
  }

  async stage(id: string, sizeBytes = 0, dataBytes = 0): Promise<string> {
    const data = join(this.#directory('staged', id), '_data')
    if (sizeBytes === 0 && dataBytes > 0)
      requireSpaceForCopy({
        what: "the copy in this node's data root",
        bytes: dataBytes,
        freeBytes: await this.freeBytes(),
        reserveBytes: 0,
        remedy: 'free some, or use another node',
      })
    await this.#makeDirectory('staged')
    await mkdir(dirname(data), { mode: 0o755 })
    if (sizeBytes === 0) {
      await mkdir(data, { mode: 0o755 })
      return data
    }
    const image = new VolumeImage(dirname(data), this.table.tool)
    await image.create(sizeBytes, dataBytes).catch(async (caught: unknown) => {
      await this.remove(id)
      throw caught
    })
    await this.monitor.check()
    return image.data
  }

  async openPartial(key: string, sizeBytes = 0): Promise<string> {
    const data = join(this.#directory('staged', PARTIAL + key), '_data')
    this.#partial.add(key)
    const image = await this.#imageIn(dirname(data))
    await image?.mount()
    if (image) await this.monitor.check()
    if (existsSync(data)) return image?.data ?? data
    await this.remove(PARTIAL + key)
    return this.stage(PARTIAL + key, sizeBytes)
  }

  async stagePartial(key: string, id: string): Promise<void> {
    const [from, to] = [this.#directory('staged', PARTIAL + key), this.#directory('staged', id)]
    await this.#rename(from, to, () => this.#partial.delete(key))
  }

  async removePartial(key: string): Promise<void> {
    await this.remove(PARTIAL + key)
    this.#partial.delete(key)
  }

  async complete(id: string, given: Parameters<VolumeCopies['complete']>[1]): Promise<void> {
    this.#add('staged', id, await this.#writeRecord(this.#directory('staged', id), given))
    this.changed.emit()
  }

  async completeRetired(id: string, given: Parameters<VolumeCopies['complete']>[1]): Promise<void> {
    const directory = this.#directory('staged', id)
    const record = await this.#writeRecord(directory, given)
    await this.#retire({ ...record, mountpoint: join(directory, '_data') }, () => {})
  }

  standbyDirectory(id: string): string | null {
    return this.#inactive.get(id)?.state === 'standby' ? this.#directory('standby', id) : null
  }

  async addStandby(id: string, directory: string, given: Parameters<VolumeCopies['complete']>[1]): Promise<void> {
    const record = await this.#writeRecord(directory, given)
    await this.#makeDirectory('standby')
    await this.#rename(directory, this.#directory('standby', id), () => this.#add('standby', id, record))
  }

  /** The managers go by these if the copy is retired and adopted. */
  async setStandbyMembers(id: string, members: NonNullable<VolumeRecord['members']>): Promise<void> {
    const { record } = this.#require(id)
    if (
      Object.keys(record.members ?? {})
        .sort()
        .join() === Object.keys(members).sort().join()
    )
      return
    const next = { ...record, members }
    await replaceFile(join(this.#directory('standby', id), 'volume.json'), stringifyWithChecksum(next))
    this.#add('standby', id, next)
    this.changed.emit()
  }

  demote(name: string, id: string): Promise<void> {
    return this.table.locks.run(name, async () => {
      const record = this.#plain(name)
      if (record.sealedBy === undefined) throw conflict('volumeInUse', `volume ${name} is not sealed`, { name })
      await this.#makeDirectory('standby')
      await this.#rename(dirname(record.mountpoint), this.#directory('standby', id), () => {
        this.table.records.delete(name)
        this.sizes.delete(name)
        this.#add('standby', id, record)
      })
    })
  }

  async #writeRecord(directory: string, given: Parameters<VolumeCopies['complete']>[1]): Promise<VolumeRecord> {
    if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/.test(given.name))
      throw invalid('badVolumeName', `"${given.name}" is not a valid name for a local volume`, { name: given.name })
    const image = await this.#imageIn(directory)
    await image?.flush()
    const labels = image || given.labels ? withSizeLabel(given.labels ?? {}, (await image?.fileBytes()) ?? 0) : null
    const record: VolumeRecord = { ...given, labels, driver: 'local', mountpoint: '', options: null, anonymous: false }
    await replaceFile(join(directory, 'volume.json'), stringifyWithChecksum(record))
    await syncDirectory(dirname(directory))
    return record
  }

  remove = (id: string): Promise<void> => this.retired.withoutReaders(id, () => this.#remove(id))

  async #remove(id: string): Promise<void> {
    const directory = this.#directory(this.#inactive.get(id)?.state ?? 'staged', id)
    // The next start removes what is left under this name.
    const doomed = join(this.table.root, `.tmp-${randomBytes(12).toString('hex')}`)
    try {
      await this.#rename(directory, doomed, () => this.#inactive.delete(id))
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code !== 'ENOENT') throw caught
      if (this.#inactive.delete(id)) this.changed.emit()
      return
    }
    await this.sizes.unmount(doomed)
    await this.table.tool.run('remove', ['--root', doomed]).catch(filesLeft('the copy', doomed))
  }

  async flush(): Promise<void> {
    await this.table.tool.run('sync', ['--root', this.table.root])
  }

  async allocatedBytes({ mountpoint }: Pick<VolumeRecord, 'mountpoint'>): Promise<number> {
    const image = await this.#imageIn(dirname(mountpoint))
    if (image && !existsSync(image.data)) return image.allocatedBytes().catch(() => 0)
    const { bytes } = (await this.table.tool.run('allocated', [image?.data ?? mountpoint])) as {
      bytes: (number | null)[]
    }
    return bytes[0] ?? 0
  }

  async freeBytes(): Promise<number> {
    return Math.max(0, uncommittedBytes(this.table.root))
  }

  async #imageIn(directory: string): Promise<VolumeImage | null> {
    return (await hasVolumeImage(directory)) ? new VolumeImage(directory, this.table.tool) : null
  }

  #directory(state: InactiveCopy['state'], id: string): string {
    if (state !== 'retired' && !ID.test(id))
      throw invalid('badCopyId', `"${id}" is not a valid id for a copy of a volume`)
    return join(this.table.root, DIRECTORIES[state], id)
  }

  async #makeDirectory(state: InactiveCopy['state']): Promise<void> {
    if (await mkdir(join(this.table.root, DIRECTORIES[state]), { recursive: true, mode: 0o700 }))
      await syncDirectory(this.table.root)
  }

  #add(state: InactiveCopy['state'], id: string, record: VolumeRecord): void {
    this.#inactive.set(id, { id, state, record: { ...record, mountpoint: join(this.#directory(state, id), '_data') } })
    if (state === 'retired') void this.retired.trim(id)
  }

  #require(id: string): InactiveCopy {
    const copy = this.#inactive.get(id)
    if (!copy) throw notFound('noSuchCopy', `no staged or retired copy ${id}`)
    return copy
  }

  #plain(name: string): VolumeRecord {
    const record = this.get(name)
    if (record === null) throw notFound('noSuchVolume', `get ${name}: no such volume`, { name })
    if (record.driver !== 'local' || Object.keys(record.options ?? {}).length > 0)
      throw conflict('volumeExists', `volume ${name} on this node has a plugin or driver options: remove it`, { name })
    return record
  }

  /** Cancels the file operations first, outside the lock, which they need to unmount. */
  async #unlessMounted(name: string, fn: (record: VolumeRecord) => Promise<void>): Promise<boolean> {
    while (this.mounts(name).length === 0) {
      await this.operations.cancel(name)
      const isDone = await this.table.locks.run(name, async () => {
        if (this.mounts(name).length > 0 || this.operations.holds(name)) return false
        await fn(this.#plain(name))
        return true
      })
      if (isDone) return true
    }
    return false
  }

  async #save(record: VolumeRecord): Promise<void> {
    await replaceFile(join(dirname(record.mountpoint), 'volume.json'), stringifyWithChecksum(record))
    this.table.records.set(record.name, record)
    this.changed.emit()
  }

  async #retire(record: VolumeRecord, forget: () => void): Promise<void> {
    const id = retiredCopyId(this.table.clock.now(), randomBytes(6).toString('hex'))
    await this.#makeDirectory('retired')
    await this.sizes.unmount(dirname(record.mountpoint))
    await this.#rename(dirname(record.mountpoint), this.#directory('retired', id), () => {
      forget()
      this.#add('retired', id, record)
    })
  }

  async #rename(from: string, to: string, updateTables: () => unknown): Promise<void> {
    await rename(from, to)
    try {
      await Promise.all([syncDirectory(dirname(from)), syncDirectory(dirname(to))])
    } finally {
      await updateTables()
      this.changed.emit()
    }
  }
}
