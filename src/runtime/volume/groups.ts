// The members of a group's copy: one directory each in its `_data` (docs/internals/volume-groups.md).

import { lstat, mkdir, readdir, realpath, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { conflict, type KeyedMutex, syncDirectory } from '../../common/index.js'
import type { VolumeRecord } from '../contract.js'
import type { RuntimeModules } from '../options.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import { filesLeft } from './files-left.js'
import { versionsPath } from './source-directory.js'

/** The labels of volumes, by their names. */
export type MemberLabels = Readonly<Record<string, Readonly<Record<string, string>>>>

/** The members of this host's copies of groups. */
export interface VolumeGroups {
  /** The member of this name in an active copy. Containers get it unless a volume of its own has the name. */
  member(name: string): VolumeRecord | null
  /**
   * Makes the active copy a group that has at least these members. Those that it lacks are created empty. The `foreign` ones
   * belong to another group on this host: their directories stay, but are no members.
   */
  addMembers(group: string, members: MemberLabels, foreign?: readonly string[]): Promise<void>
  /** Returns the members whose directories are in `data`, also the foreign ones. */
  membersIn(data: string): Promise<NonNullable<VolumeRecord['members']>>
  /** Returns a directory for the files of a joining volume. `data` is the directory of a group's partial copy. */
  openIncoming(data: string, member: string): Promise<string>
  /** Gives the members of a partial copy, and their stored versions, new names that none of them has. All other members are deleted. */
  renameMembers(data: string, names: Readonly<Record<string, string>>): Promise<void>
  /** Makes those directories members, deletes the leaving ones, and flushes. Returns the members that the copy then has. */
  assemble(
    data: string,
    change: { readonly joining: readonly string[]; readonly leaving: readonly string[] },
  ): Promise<VolumeRecord['members']>
}

export interface GroupModules extends Pick<RuntimeModules, 'clock'> {
  readonly tool: LayerTool
  readonly locks: KeyedMutex
  readonly records: ReadonlyMap<string, VolumeRecord>
  /** Called with the group's lock. */
  readonly save: (record: VolumeRecord) => Promise<void>
}

type MemberName = Pick<VolumeRecord, 'name' | 'group'>

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/
/** Beside `_data`, so that backups leave them out, and in the same subvolume, so that a rename reaches them. */
const [INCOMING, REMOVED] = ['incoming', 'removed']

/** Only the group has a record on disk, so all members change their state with its one rename. */
export class LocalVolumeGroups implements VolumeGroups {
  /** The former members that are being retired, as GROUP/NAME. */
  readonly #retiring = new Set<string>()

  constructor(private readonly modules: GroupModules) {}

  member(name: string): VolumeRecord | null {
    for (const group of this.modules.records.values())
      if (group.members && Object.hasOwn(group.members, name)) return memberRecord(group, name)
    return null
  }

  /** The members that containers can name. */
  list(): VolumeRecord[] {
    const { records } = this.modules
    return [...records.values()].flatMap((group) =>
      Object.keys(group.members ?? {}).flatMap((name) => (records.has(name) ? [] : memberRecord(group, name))),
    )
  }

  addMembers(group: string, wanted: MemberLabels, foreign: readonly string[] = []): Promise<void> {
    const { locks, records, save } = this.modules
    return locks.run(group, async () => {
      const record = records.get(group)
      // A sealed copy may be in its final pass.
      if (!record || record.sealedBy !== undefined) return
      // A recorded member whose directory is gone is not replaced by an empty one.
      const added = Object.keys(wanted).filter((name) => !Object.hasOwn(record.members ?? {}, name))
      for (const name of added) await mkdir(memberPath(record.mountpoint, name), { recursive: true, mode: 0o755 })
      if (added.length > 0) await syncDirectory(record.mountpoint)
      const members = { ...(await this.membersIn(record.mountpoint, record)), ...record.members }
      for (const [name, labels] of Object.entries(wanted))
        members[name] = { labels, createdMs: members[name]?.createdMs ?? record.createdMs }
      for (const name of foreign) delete members[name]
      await save({ ...record, members })
    })
  }

  /** The members whose directories a copy has, with what its record knows about them. */
  async membersIn(data: string, record?: VolumeRecord): Promise<NonNullable<VolumeRecord['members']>> {
    const known = new Map(Object.entries(record?.members ?? {}))
    const entries = await readdir(data, { withFileTypes: true })
    return Object.fromEntries(
      entries
        .filter((entry) => entry.isDirectory() && NAME.test(entry.name))
        .map(({ name }) => [name, known.get(name) ?? { labels: {}, createdMs: this.modules.clock.now() }]),
    )
  }

  /** The directory to mount. Another node may have sent a link in its place. @throws conflict `memberMissing` */
  async directory(data: string, { name, group }: MemberName): Promise<string> {
    if (this.#retiring.has(`${group}/${name}`))
      throw conflict('volumeElsewhere', `volume ${name} has left group ${group}: use it on its home`, { name })
    const path = memberPath(data, name)
    if ((await lstat(path).catch(() => null))?.isDirectory()) return path
    throw conflict('memberMissing', `volume ${name} has no directory in its group ${group}: restore it from a backup`)
  }

  /** Refuses new mounts of the member while `run` runs. */
  withoutMounts({ name, group }: MemberName, run: () => Promise<void>): Promise<void> {
    const key = `${group}/${name}`
    this.#retiring.add(key)
    return run().finally(() => this.#retiring.delete(key))
  }

  /** Deletes a member with its files. Needs the group's lock. */
  async remove({ name, group }: MemberName): Promise<void> {
    const record = this.modules.records.get(group!)!
    if (record.sealedBy !== undefined)
      throw conflict('volumeSealed', `remove ${name}: its group ${group} is being moved to another node`, { name })
    const { [name]: _, ...members } = record.members ?? {}
    // The files go first, since the record needs space.
    await this.#discard(record.mountpoint, name).catch(async (caught: unknown) => {
      if ((caught as { code?: string }).code === 'filesLeft') await this.modules.save({ ...record, members })
      throw caught
    })
    await this.modules.save({ ...record, members })
  }

  async openIncoming(data: string, member: string): Promise<string> {
    const path = memberPath(await beside(data, INCOMING), member)
    await mkdir(path, { recursive: true, mode: 0o755 })
    return path
  }

  async renameMembers(data: string, names: Readonly<Record<string, string>>): Promise<void> {
    for (const name of Object.keys(await this.membersIn(data)))
      if (!Object.hasOwn(names, name)) await this.#discard(data, name)
    for (const [from, to] of Object.entries(names)) {
      await rename(memberPath(data, from), memberPath(data, to))
      const versions = versionsPath(data, from)
      if (await lstat(versions).catch(() => null)) await rename(versions, versionsPath(data, to))
    }
  }

  async assemble(
    data: string,
    { joining, leaving }: Parameters<VolumeGroups['assemble']>[1],
  ): Promise<VolumeRecord['members']> {
    const incoming = await beside(data, INCOMING)
    for (const name of [...leaving, ...joining]) await this.#discard(data, name)
    for (const name of joining) await rename(memberPath(incoming, name), memberPath(data, name))
    await this.modules.tool.run('sync', ['--root', await realpath(data)])
    return this.membersIn(data)
  }

  /** The rename comes first, so that a crash never leaves a member with a part of its files. */
  async #discard(data: string, member: string): Promise<void> {
    const removed = await beside(data, REMOVED)
    const purge = async (): Promise<unknown> =>
      (await lstat(removed).catch(() => null)) && this.modules.tool.run('remove', ['--root', removed])
    await purge()
    if (!(await lstat(memberPath(data, member)).catch(() => null))) return
    await mkdir(removed, { mode: 0o700 })
    await rename(memberPath(data, member), join(removed, member))
    const versions = versionsPath(data, member)
    if (await lstat(versions).catch(() => null)) await rename(versions, join(removed, '.versions'))
    await syncDirectory(data)
    await purge().catch(filesLeft(`volume ${member}`, removed))
  }
}

function memberRecord({ members, name: group, ...record }: VolumeRecord, name: string): VolumeRecord {
  return { ...record, ...members![name]!, name, group, mountpoint: join(record.mountpoint, name) }
}

function memberPath(parent: string, name: string): string {
  if (!NAME.test(name)) throw conflict('badVolumeName', `"${name}" is not a valid name for a local volume`, { name })
  return join(parent, name)
}

const beside = async (data: string, name: string): Promise<string> => join(dirname(await realpath(data)), name)
