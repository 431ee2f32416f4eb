import { randomBytes } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { mkdir, readdir, readFile, realpath, rename, rmdir, unlink, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { basename, dirname, isAbsolute, join } from 'node:path'
import {
  conflict,
  Emitter,
  internal,
  invalid,
  isKind,
  isOutOfSpace,
  KeyedMutex,
  newHexId,
  notFound,
  parseWithChecksum,
  replaceFile,
  ShoalError,
  SIZE_LABEL,
  stringifyWithChecksum,
  syncDirectory,
  volumeSizeBytes,
  writeSynced,
} from '../../common/index.js'
import { mountTable } from '../../common/mount-table.js'
import { labelsToValidate } from '../../common/rules/known-labels.js'
import type { VolumeRecord, VolumeService } from '../contract.js'
import { copyTree } from '../copy-tree.js'
import { Freezer } from '../freezer.js'
import { defaultLayerTool, type RuntimeModules } from '../options.js'
import type { Plugins } from '../plugin/registry.js'
import { LayerTool } from '../snapshot/layer-tool.js'
import { isCopyDirectory, LocalVolumeCopies } from './copies.js'
import { filesLeft } from './files-left.js'
import { PluginDriver, type PluginVolume, VOLUME_DRIVER } from './plugin-driver.js'
import { type Boot, hostBoot } from './snapshots.js'
import { VolumeSources } from './sources.js'
import { VolumeImage } from './volume-image.js'

/** Where volumes are kept. */
export interface VolumeOptions {
  /** The absolute path of our own directory. The data of a volume are in <root>/<name>/_data. */
  readonly root: string
  readonly layerTool?: string
}

/** What the service needs of the daemon. */
export interface VolumeModules extends RuntimeModules {
  /** Drivers other than `local`. Without this there are none. */
  readonly plugins?: Plugins
  /** By default the machine's. */
  readonly boot?: Boot
}

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/
const OPTION_NAMES = new Set(['type', 'o', 'device'])

/** @throws invalid, with docker's messages */
export function checkVolumeOptions(options: Readonly<Record<string, string>>): void {
  const names = Object.keys(options)
  if (names.length === 0) return
  for (const n of names)
    if (!OPTION_NAMES.has(n)) throw invalid('badVolumeOption', `invalid option: "${n}"`, { option: n })
  for (const n of ['device', 'type'])
    if (!options[n]) throw invalid('badVolumeOption', `missing required option: "${n}"`, { option: n })
}

/** Replaces a file of a volume. Several calls may do so at the same time. */
const writeDurable = (path: string, text: string): Promise<void> =>
  replaceFile(path, text, { temporary: `${path}.${randomBytes(6).toString('hex')}` })

const isMountPoint = (path: string): boolean => mountTable().some(({ target }) => target === path)

/** A file beside volume.json. It exists as long as the container that the volume was made for has no record. */
const UNCLAIMED = 'unclaimed'

/** The directory of a volume. Names of plugins' volumes need not be valid names of files. */
const directoryName = (name: string): string => encodeURIComponent(name)

/**
 * The volumes of this host. A volume is a directory that appears and disappears by one rename. volume.json describes
 * it, and _data contains its files. What `type`, `o` and `device` ask for is mounted on _data while a container uses
 * it. Of a plugin's volume, only volume.json is here.
 *
 * Users of a volume that has to be mounted are in users.json before it is. Such a mount outlives a crash of the daemon,
 * and the next one either uses it again (`mount`) or removes it (`settle`).
 */
class Volumes implements VolumeService {
  readonly copies: LocalVolumeCopies
  readonly freezer: Freezer
  readonly sources: VolumeSources
  readonly #root: string
  readonly #tool: LayerTool
  readonly #records = new Map<string, VolumeRecord>()
  /** From a volume and its user to the path that the user got. While a mount is under way, the path is empty. */
  readonly #users = new Map<string, Map<string, string>>()
  readonly #unclaimed = new Set<string>()
  readonly #drivers = new Map<string, PluginDriver>()
  readonly #locks = new KeyedMutex()
  readonly #created = new Emitter<VolumeRecord>()

  constructor(
    options: VolumeOptions,
    private readonly modules: VolumeModules,
  ) {
    if (!isAbsolute(options.root))
      throw invalid('badOptions', `the volume root must be an absolute path, not "${options.root}"`)
    this.#root = options.root
    this.#tool = new LayerTool(options.layerTool ?? defaultLayerTool())
    this.freezer = new Freezer(modules.logger)
    this.sources = new VolumeSources({
      clock: modules.clock,
      root: this.#root,
      tool: this.#tool,
      volumes: this,
      withMountLock: (name, change) => this.#withLock(name, change),
    })
    this.copies = new LocalVolumeCopies({
      ...{ clock: modules.clock, logger: modules.logger, root: this.#root, tool: this.#tool },
      boot: modules.boot ?? hostBoot,
      records: this.#records,
      locks: this.#locks,
      users: (name) => this.#usersOfCopy(name),
      isMemberMounted: (group, name) =>
        [...(this.#users.get(name)?.values() ?? [])].some((path) => path.startsWith(`${this.#directory(group)}/`)),
      writersOf: (name) => (device, snapshot) => this.freezer.withWriters(this.#usersOfCopy(name), device, snapshot),
      create: (name, labels) =>
        this.#create({ name, driver: 'local', ...(Object.keys(labels).length > 0 && { labels }) }),
    })
  }

  async start(): Promise<void> {
    await mkdir(this.#root, { recursive: true, mode: 0o701 })
    await this.copies.convertImages()
    for (const entry of await readdir(this.#root)) {
      if (entry.startsWith('.tmp-'))
        await this.#discard(join(this.#root, entry)).catch((e: unknown) =>
          this.modules.logger.error('failed to delete the files of a removed volume', { entry, error: String(e) }),
        )
      else if (!isCopyDirectory(entry)) await this.#read(entry)
    }
    await this.copies.start()
  }

  async #read(entry: string): Promise<void> {
    try {
      const found = parseWithChecksum<VolumeRecord>(await readFile(join(this.#root, entry, 'volume.json')))
      const name = found.driver === 'local' ? entry : found.name
      this.#records.set(name, found.driver === 'local' ? { ...found, mountpoint: this.#data(name) } : found)
      if (found.driver === 'local') await this.copies.sizes.add(name)
      const users = await readFile(join(this.#root, entry, 'users.json'), 'utf8').catch(() => '{}')
      this.#users.set(name, new Map(Object.entries(JSON.parse(users) as Record<string, string>)))
      if (found.anonymous && (await readdir(join(this.#root, entry))).includes(UNCLAIMED)) this.#unclaimed.add(name)
    } catch (e) {
      // A foreign directory or a corrupt record. Never removed automatically.
      this.modules.logger.error('ignoring invalid volume directory', {
        name: entry,
        reason: e instanceof Error ? e.message : String(e),
      })
    }
  }

  #directory(name: string): string {
    return join(this.#root, directoryName(name))
  }

  #data(name: string): string {
    return join(this.#directory(name), '_data')
  }

  #driver(name: string): PluginDriver {
    const { plugins } = this.modules
    if (!plugins)
      throw notFound('noVolumeDriver', `error looking up volume plugin ${name}: plugin "${name}" not found`, {
        driver: name,
      })
    return this.#drivers.getOrInsertComputed(name, () => new PluginDriver(name, plugins))
  }

  onCreate(listener: (volume: VolumeRecord) => void): () => void {
    return this.#created.on(listener)
  }

  /** Null if a volume of its own has the name. */
  #member(name: string): VolumeRecord | null {
    return this.#records.has(name) ? null : this.copies.groups.member(name)
  }

  /** A member is changed under its group's lock. `run` gets null for any other volume. */
  async #withLock<T>(name: string, run: (member: VolumeRecord | null) => Promise<T>): Promise<T> {
    for (;;) {
      const group = this.#member(name)?.group
      const done = await this.#locks.run(group ?? name, async () => {
        const member = this.#member(name)
        return member?.group === group ? { result: await run(member) } : null
      })
      if (done) return done.result
    }
  }

  /** For a group, the users of all its members. */
  #usersOfCopy(name: string): readonly string[] {
    if (!this.#records.get(name)?.members) return this.users(name)
    const mounts = [...this.#users.values()].flatMap((users) => [...users])
    return [...new Set(mounts.flatMap(([id, path]) => (path.startsWith(`${this.#directory(name)}/`) ? [id] : [])))]
  }

  async create(spec: Parameters<VolumeService['create']>[0]): Promise<VolumeRecord> {
    const { name = '', driver, inherited } = spec
    refuseGroup(this.#records.get(name), 'create')
    const member = this.#member(name)
    if (!member && !this.#records.has(name)) this.#refuseOnStandby(name)
    if (member && (inherited || (driver || 'local') !== 'local'))
      throw conflict('volumeExists', `create ${name}: a volume with this name already exists`, { name })
    return member ?? this.#create(spec)
  }

  /** An empty volume of a member's name would keep the group from failing over to this host. */
  #refuseOnStandby(name: string): void {
    for (const { state, record } of this.copies.inactive())
      if (state === 'standby' && Object.hasOwn(record.members ?? {}, name))
        throw conflict(
          'volumeElsewhere',
          `create ${name}: this host has only the standby of its group ${record.name}: use the volume on its home, which \`shoal volume ls --cluster\` shows`,
          { name },
        )
  }

  async #create(spec: Parameters<VolumeService['create']>[0]): Promise<VolumeRecord> {
    const driver = this.modules.plugins?.canonical(spec.driver || 'local') ?? (spec.driver || 'local')
    const anonymous = !spec.name
    const name = spec.name || newHexId()
    if (driver === 'local' && !this.#records.has(name)) {
      if (name.length === 1)
        throw invalid(
          'badVolumeName',
          `create ${name}: volume name is too short, names should be at least two alphanumeric characters`,
          { name },
        )
      if (!NAME.test(name))
        throw invalid(
          'badVolumeName',
          `create ${name}: "${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, use absolute path`,
          { name },
        )
      checkVolumeOptions(spec.options ?? {})
    }
    if (directoryName(name).length > 255 || name.startsWith('.'))
      throw invalid('badVolumeName', `create ${name}: a volume name has at most 255 characters and no dot in front`, {
        name,
      })
    if (spec.inherited?.isStaged) await this.#retireForStaged(name, spec.inherited.data ?? '')
    return this.#locks.run(name, async () => {
      const existing = await this.#usable(name, spec.driver ? driver : null, spec.isHeld)
      if (existing && spec.inherited)
        throw conflict('volumeExists', `create ${name}: a volume with this name already exists`, { name })
      if (existing) return existing
      const sizeBytes = spec.inherited ? 0 : volumeSizeBytes(labelsToValidate(spec.labels))
      if (sizeBytes > 0 && (driver !== 'local' || Object.keys(spec.options ?? {}).length > 0))
        throw invalid('badVolumeSize', `create ${name}: ${SIZE_LABEL} needs a local volume without driver options`)
      const record: VolumeRecord = {
        name,
        driver,
        mountpoint: driver === 'local' ? this.#data(name) : '',
        labels: spec.labels ?? null,
        options: spec.options ?? null,
        createdMs: spec.inherited?.createdMs ?? this.modules.clock.now(),
        anonymous: spec.inherited?.isAnonymous ?? anonymous,
        ...(spec.inherited ? { status: { InheritedFrom: spec.inherited.engine } } : {}),
      }
      // The plugin comes first, since a record must not name a volume that was never made. Without a record, the plugin
      // still lists the volume.
      const created = driver === 'local' ? record : await this.#createInPlugin(record)
      const temporary = join(this.#root, `.tmp-${randomBytes(12).toString('hex')}`)
      await mkdir(driver === 'local' && sizeBytes === 0 ? join(temporary, '_data') : temporary, {
        recursive: true,
        mode: 0o755,
      })
      try {
        if (sizeBytes > 0) await new VolumeImage(temporary, this.#tool).create(sizeBytes)
        const { inherited } = spec
        if (inherited?.data && inherited.isStaged) await rename(inherited.data, join(temporary, '_data'))
        else if (inherited?.data)
          await copyTree(inherited.data, join(temporary, '_data'), { ...inherited, ...this.modules })
        if (spec.isUnclaimed) await writeFile(join(temporary, UNCLAIMED), '')
        await writeSynced(join(temporary, 'volume.json'), stringifyWithChecksum(record))
        await syncDirectory(temporary)
        await rename(temporary, this.#directory(name))
        await syncDirectory(this.#root)
      } catch (e) {
        await this.#discard(temporary)
        throw e
      }
      if (sizeBytes > 0) await this.copies.sizes.add(name)
      this.#records.set(name, record)
      if (spec.isUnclaimed) this.#unclaimed.add(name)
      this.#created.emit(created)
      this.copies.changed.emit()
      return created
    })
  }

  /** Frees the name for a staged copy. No other directory may be renamed: it could be somebody's only copy. */
  async #retireForStaged(name: string, data: string): Promise<void> {
    if (!basename(data).startsWith('.tmp-') || (await realpath(dirname(data))) !== (await realpath(this.#root)))
      throw invalid('notStaged', `create ${name}: "${data}" is not a directory .tmp-* in ${this.#root}`, { name })
    if (this.#records.has(name) && !(await this.copies.retire(name)))
      throw conflict('volumeInUse', `create ${name}: a container uses a volume of this name: stop it first`, { name })
  }

  async keep(name: string): Promise<void> {
    if (!this.#unclaimed.delete(name)) return
    // If this fails, the next `sweep` finds the container that has the volume.
    await unlink(join(this.#directory(name), UNCLAIMED)).catch(() => {})
  }

  async sweep(isUsed: (name: string) => boolean): Promise<void> {
    for (const name of this.#unclaimed)
      try {
        if (isUsed(name)) await this.keep(name)
        else await this.remove(name, { force: true })
      } catch (caught) {
        this.modules.logger.error('failed to remove orphaned volume', {
          name,
          reason: (caught as Error).message,
        })
      }
  }

  /**
   * The existing volume of this name, whatever its driver, unless a driver was asked for. If its plugin has lost it,
   * its record is removed.
   */
  async #usable(
    name: string,
    driver: string | null,
    isHeld: ((name: string) => boolean) | undefined,
  ): Promise<VolumeRecord | null> {
    const record = this.#records.get(name)
    if (!record) return null
    const clash = (why: string): ShoalError =>
      conflict('volumeExists', `create ${name}: ${why}: volume name must be unique`, { name })
    const found = await this.#refresh(record).catch((e: unknown) => {
      throw clash(
        `found reference to volume '${name}' in driver '${record.driver}', but got an error while checking the driver: ${(e as Error).message}`,
      )
    })
    if (found && driver !== null && driver !== record.driver)
      throw clash(`driver '${record.driver}' already has volume '${name}'`)
    if (found) return found
    if (this.users(name).length > 0 || isHeld?.(name))
      throw clash(
        `found references to volume '${name}' in driver '${record.driver}' but the volume was not found in the driver -- you may need to remove containers referencing this volume or force remove the volume to re-create it`,
      )
    await this.#deleteRecord(name)
    return null
  }

  async #createInPlugin(record: VolumeRecord): Promise<VolumeRecord> {
    const driver = this.#driver(record.driver)
    try {
      await driver.waitForPlugin()
      // If the plugin has the volume already, it is used as it is.
      if (!(await driver.get(record.name))) await driver.create(record.name, record.options ?? {})
      // The plugin's answer about the new volume decides nothing.
      return (await this.#refresh(record)) ?? { ...record, scope: await driver.scope() }
    } catch (caught) {
      throw withOperation(`create ${record.name}`, caught)
    }
  }

  /** A record with what its plugin says now; null if the plugin does not know the volume. */
  async #refresh(record: VolumeRecord): Promise<VolumeRecord | null> {
    if (record.driver === 'local') return record
    const driver = this.#driver(record.driver)
    const reported = await driver.get(record.name)
    return reported && merged(record, reported, await driver.scope())
  }

  async get(name: string): Promise<VolumeRecord> {
    const record = this.#records.get(name) ?? this.#member(name)
    if (record) {
      const known = await this.#refresh(record)
      if (known) return known
      throw notFound('noSuchVolume', `get ${name}: no such volume`, { name })
    }
    const found = await Promise.all(
      (await this.#plugins()).names.map(async (driver) => {
        // A plugin that cannot answer counts as one that does not know the volume.
        const reported = await this.#driver(driver)
          .get(name, true)
          .catch(() => null)
        return reported && merged(foreign(driver, name), reported, await this.#driver(driver).scope())
      }),
    )
    for (const volume of found) if (volume) return volume
    throw notFound('noSuchVolume', `get ${name}: no such volume`, { name })
  }

  async has(name: string): Promise<boolean> {
    return (
      this.#records.has(name) ||
      (await this.get(name).then(
        () => true,
        (caught: unknown) => {
          if (isKind(caught, 'notFound')) return false
          throw caught
        },
      ))
    )
  }

  async #plugins(): Promise<{ readonly names: readonly string[]; readonly warnings: readonly string[] }> {
    return (await this.modules.plugins?.list(VOLUME_DRIVER)) ?? { names: [], warnings: [] }
  }

  async list(onWarning: (text: string) => void = () => {}): Promise<readonly VolumeRecord[]> {
    const own = [...this.#records.values()].filter((r) => r.driver === 'local' && !r.members)
    const local = [...own, ...this.copies.groups.list()]
    const { names, warnings } = await this.#plugins()
    for (const w of warnings) onWarning(w)
    // Volumes of plugins that do not answer are not shown, but a warning says that some are missing.
    const known = [...this.#records.values()].map((r) => r.driver).filter((d) => d !== 'local')
    const lists = await Promise.all(
      [...new Set([...names, ...known])].map(async (name) => {
        const driver = this.#driver(name)
        try {
          const [volumes, scope] = [await driver.list(), await driver.scope()]
          return volumes.map((v) => merged(this.#recordOf(name, v.name), v, scope))
        } catch (caught) {
          onWarning(`list ${name}: ${(caught as Error).message}`)
          return []
        }
      }),
    )
    return [...local, ...lists.flat()]
  }

  #recordOf(driver: string, name: string): VolumeRecord {
    const known = this.#records.get(name)
    return known?.driver === driver ? known : foreign(driver, name)
  }

  async remove(name: string, options: Parameters<VolumeService['remove']>[1]): Promise<VolumeRecord | null> {
    return this.#withLock(name, async (member) => {
      const record = member ?? this.#records.get(name) ?? (await this.#unrecorded(name))
      if (!record) {
        if (options.force) return null
        throw notFound('noSuchVolume', `get ${name}: no such volume`, { name })
      }
      const users = options.users?.(name) ?? this.users(name)
      if (users.length > 0)
        throw conflict('volumeInUse', `remove ${name}: volume is in use - [${users.join(', ')}]`, { name, users })
      if (member) return this.#removeMember(member)
      if (Object.keys(record.members ?? {}).length > 0) refuseGroup(record, 'remove')
      if (record.driver === 'local') {
        // This comes before anything is removed: what is mounted there does not belong to us.
        if (await this.#staysMounted(this.#data(name)))
          throw internal(
            'volumeMounted',
            `the volume ${name} is still mounted on ${this.#data(name)}; unmount it first`,
          )
      } else
        try {
          await this.#driver(record.driver).remove(name)
        } catch (caught) {
          if (!options.force) throw withOperation(`remove ${name}`, caught)
          this.modules.logger.warn('plugin failed to remove volume; deleting its record anyway', {
            name,
            driver: record.driver,
            reason: (caught as Error).message,
          })
        }
      if (this.#records.has(name)) await this.#deleteRecord(name)
      return record
    })
  }

  /** A group goes with its last member. */
  async #removeMember(member: VolumeRecord): Promise<VolumeRecord> {
    await this.copies.groups.remove(member)
    if (Object.keys(this.#records.get(member.group!)?.members ?? {}).length === 0)
      await this.#deleteRecord(member.group!)
    return member
  }

  /** Removes a volume's directory with everything in it. */
  async #deleteRecord(name: string): Promise<void> {
    const doomed = join(this.#root, `.tmp-${randomBytes(12).toString('hex')}`)
    await rename(this.#directory(name), doomed).catch(async (caught) => {
      // The new name may need another block of the parent directory.
      if (isOutOfSpace(caught)) await this.#discard(this.#directory(name))
      else if (caught.code !== 'ENOENT') throw caught // somebody has removed it by hand
    })
    try {
      // Otherwise a power failure could bring the volume back with a part of its files.
      await syncDirectory(this.#root)
      await this.#discard(doomed).catch(filesLeft(`volume ${name}`, doomed))
    } finally {
      this.#records.delete(name)
      this.#users.delete(name)
      this.copies.sizes.delete(name)
      this.#unclaimed.delete(name)
      this.copies.changed.emit()
    }
  }

  /** A volume that a plugin has and that was not made here; null if there is none. */
  async #unrecorded(name: string): Promise<VolumeRecord | null> {
    return this.get(name).catch((caught: unknown) => {
      if (isKind(caught, 'notFound')) return null
      throw caught
    })
  }

  /** Unmounts what a daemon that died has left. Returns whether something is still mounted. */
  async #staysMounted(path: string): Promise<boolean> {
    // The table has no links in its paths, and the data root may be one.
    const real = await realpath(path).catch(() => path)
    if (!isMountPoint(real)) return false
    await this.#tool.run('umount', ['--root', real])
    return isMountPoint(real)
  }

  async #discard(path: string): Promise<void> {
    // Most removed volumes are empty. That needs no helper process.
    try {
      await rmdir(join(path, '_data'))
      await Promise.all(['volume.json', 'users.json', UNCLAIMED].map((f) => unlink(join(path, f)).catch(() => {})))
      return await rmdir(path)
    } catch {
      // Something is in the directory, or mounted on it.
    }
    await this.copies.sizes.unmount(path)
    await this.#staysMounted(join(path, '_data'))
    await this.#tool.run('remove', ['--root', path])
  }

  async mount(name: string, containerId: string): Promise<string> {
    return this.#withLock(name, async (member) => {
      const record = member ?? this.#records.get(name) ?? (await this.#adopted(name))
      refuseGroup(record, 'mount')
      if (record.sealedBy !== undefined)
        throw conflict(
          'volumeSealed',
          `volume ${name} is being moved to another node: see \`shoal volume ls --cluster\` on a manager`,
          { name },
        )
      this.copies.checkMount(member?.group ?? name, containerId)
      const users = this.#users.getOrInsertComputed(name, () => new Map<string, string>())
      if (!isMounted(record)) {
        const { sizes, groups } = this.copies
        const copy = member?.group ?? name
        const data = sizes.statuses().has(copy) ? await sizes.mount(copy) : this.#data(copy)
        const path = member ? await groups.directory(data, member) : data
        users.set(containerId, path)
        if (record.cluster) this.copies.changed.emit()
        return path
      }
      const known = users.get(containerId)
      // It is mounted for this user already, by this daemon or one that died.
      if (known && (record.driver !== 'local' || isMountPoint(known))) return known
      users.set(containerId, '')
      await this.#saveUsers(name)
      try {
        let path = record.mountpoint
        if (record.driver !== 'local')
          path = await this.#driver(record.driver).mount(name, containerId, record.options ?? {})
        else await this.#mountDevice(record)
        users.set(containerId, path)
        await this.#saveUsers(name)
        return path
      } catch (caught) {
        users.delete(containerId)
        await this.#saveUsers(name)
        throw record.driver === 'local' ? caught : withOperation(`mount ${name}`, caught)
      }
    })
  }

  /** Records a volume that only its plugin knew, for its first user. */
  async #adopted(name: string): Promise<VolumeRecord> {
    const { mountpoint: _, status: __, scope: ___, ...record } = await this.get(name)
    const stored: VolumeRecord = { ...record, mountpoint: '' }
    await mkdir(this.#directory(name), { recursive: true, mode: 0o755 })
    await writeDurable(join(this.#directory(name), 'volume.json'), stringifyWithChecksum(stored))
    await syncDirectory(this.#root)
    this.#records.set(name, stored)
    return stored
  }

  async #saveUsers(name: string): Promise<void> {
    await writeDurable(
      join(this.#directory(name), 'users.json'),
      JSON.stringify(Object.fromEntries(this.#users.get(name) ?? [])),
    )
  }

  async #mountDevice(record: VolumeRecord): Promise<void> {
    // Another container has mounted it, or a daemon that died has left it. Containers may be using it.
    if (isMountPoint(record.mountpoint)) return
    const { type = '', device = '', o = '' } = record.options ?? {}
    await this.#tool.run('mount', [
      '--root',
      record.mountpoint,
      '--type',
      type,
      '--source',
      device,
      '--options',
      type.startsWith('nfs') ? await resolveAddress(o) : o,
    ])
  }

  async unmount(name: string, containerId: string): Promise<void> {
    await this.#withLock(name, () => this.#unmount(name, containerId))
  }

  async #unmount(name: string, containerId: string): Promise<void> {
    const users = this.#users.get(name)
    const record = this.#records.get(name) ?? this.#member(name)
    if (!users?.delete(containerId)) return
    if (!record?.anonymous) this.copies.changed.emit()
    // A member has no record after it has left one group, until its next group's copy is active.
    if (!record || !isMounted(record)) return
    if (record.driver === 'local') {
      if (users.size === 0) await this.#tool.run('umount', ['--root', record.mountpoint])
    } else
      try {
        await this.#driver(record.driver).unmount(name, containerId)
      } catch (caught) {
        // The container has ended. The rest is left to the plugin.
        this.modules.logger.warn('plugin failed to unmount volume', {
          name,
          driver: record.driver,
          containerId,
          reason: (caught as Error).message,
        })
      }
    await this.#saveUsers(name).catch((caught: unknown) => {
      if (!isOutOfSpace(caught)) throw caught // `settle` drops the user at the next start
    })
  }

  settle(isLive: (containerId: string) => boolean): void {
    for (const [name, users] of this.#users)
      for (const id of [...users.keys()].filter((u) => !isLive(u)))
        void this.unmount(name, id).catch((caught: unknown) =>
          this.modules.logger.error('failed to unmount stale volume mount', {
            name,
            containerId: id,
            reason: (caught as Error).message,
          }),
        )
  }

  async usage(name: string): Promise<number> {
    const record = this.#records.get(name) ?? this.#member(name)
    if (record?.driver !== 'local') return -1
    return this.copies.sizes.statuses().get(name)?.sizeBytes ?? this.#tool.usage(record.mountpoint)
  }

  async drivers(): Promise<readonly string[]> {
    return ['local', ...(await this.#plugins()).names]
  }

  driversInUse(): ReadonlySet<string> {
    return new Set([...this.#records.values()].map((r) => r.driver))
  }

  users(name: string): readonly string[] {
    return [...(this.#users.get(name)?.keys() ?? [])]
  }
}

/** @throws conflict `volumeIsGroup`, since it would reach the files of all members, whatever their labels allow */
function refuseGroup(record: VolumeRecord | undefined, verb: string): void {
  if (!record?.members) return
  const { name, members } = record
  throw conflict(
    'volumeIsGroup',
    `${verb} ${name}: it is a group: name a member (${Object.keys(members).join(', ')})`,
    { name },
  )
}

/** Whether the volume has to be mounted before use and unmounted afterwards. */
const isMounted = (record: VolumeRecord): boolean => record.driver !== 'local' || Boolean(record.options?.device)

const foreign = (driver: string, name: string): VolumeRecord => ({
  name,
  driver,
  mountpoint: '',
  labels: {},
  options: {},
  createdMs: 0,
  anonymous: false,
})

const merged = (record: VolumeRecord, reported: PluginVolume, scope: 'local' | 'global'): VolumeRecord => ({
  ...record,
  mountpoint: reported.mountpoint,
  createdMs: record.createdMs || Date.parse(reported.createdAt) || 0,
  scope,
  ...(reported.status ? { status: reported.status } : {}),
})

/** Adds what was tried before the reason, as dockerd does. */
function withOperation(what: string, caught: unknown): ShoalError {
  const e = ShoalError.from(caught)
  return new ShoalError(e.kind, e.code, `${what}: ${e.message}`, e.fields, { cause: caught })
}

/** The kernel's nfs needs an address in addr=, but people write names. */
async function resolveAddress(o: string): Promise<string> {
  const host = /(?:^|,)addr=([^,]+)/.exec(o)?.[1]
  if (!host || isIP(host) !== 0) return o
  try {
    return o.replace(`addr=${host}`, `addr=${(await lookup(host)).address}`)
  } catch (cause) {
    throw new ShoalError('unavailable', 'noAddress', `cannot resolve the nfs server "${host}"`, { host }, { cause })
  }
}

/** Creates the service for volumes. */
export const createVolumeService = (options: VolumeOptions, modules: VolumeModules): VolumeService =>
  new Volumes(options, modules)
