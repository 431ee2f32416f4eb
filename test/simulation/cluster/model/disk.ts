import { Emitter, STANDBY_LABEL } from '../../../../src/common/index.js'
import { RESTORE_POINTS_LABEL } from '../../../../src/common/rules/restore-points.js'
import { retiredCopyId } from '../../../../src/common/rules/retired-copy.js'
import type { InactiveCopy, VolumeCopies, VolumeRecord } from '../../../../src/runtime/index.js'

/** The contents of all directories of all hosts, by path. A copy keeps its path when it changes its state. */
export type Directories = Map<string, number[]>

/** A copy of a directory and of the members of a group below it, by the rest of their paths: "" and "/MEMBER". */
export type Tree = Readonly<Record<string, readonly number[]>>

export const readTree = (directories: Directories, root: string): Tree =>
  Object.fromEntries(
    [...directories].flatMap(([path, contents]) =>
      isBelow(path, root) ? [[path.slice(root.length), [...contents]]] : [],
    ),
  )

export function writeTree(directories: Directories, root: string, tree: Tree): void {
  removeDirectory(directories, root)
  for (const [path, contents] of Object.entries(tree)) directories.set(root + path, [...contents])
}

export const copyDirectory = (directories: Directories, from: string, to: string): void =>
  writeTree(directories, to, readTree(directories, from))

export function removeDirectory(directories: Directories, root: string): void {
  for (const path of [...directories.keys()]) if (isBelow(path, root)) directories.delete(path)
}

const isBelow = (path: string, root: string): boolean => path === root || path.startsWith(`${root}/`)

/** A host's volumes. They outlive its daemons. */
export class SimulatedDisk {
  readonly active = new Map<string, VolumeRecord>()
  readonly inactive = new Map<string, InactiveCopy>()
  readonly partial = new Set<string>()
  changed = new Emitter<void>()
  /** What the node reports for volumes with a size; null for nothing. */
  freeBytes: number | null = null
  #ids = 0

  constructor(
    private readonly host: string,
    private readonly directories: Directories,
  ) {}

  create(name: string, path = `${this.host}/${++this.#ids}`): VolumeRecord {
    this.directories.set(path, this.directories.get(path) ?? [])
    return { name, driver: 'local', mountpoint: path, labels: null, options: null, createdMs: 0, anonymous: false }
  }

  member(name: string): VolumeRecord | null {
    const { members, ...group } = [...this.active.values()].find((record) => record.members?.[name]) ?? {}
    if (!members) return null
    const { name: groupName, mountpoint } = group as VolumeRecord
    return { ...(group as VolumeRecord), ...members[name], name, group: groupName, mountpoint: `${mountpoint}/${name}` }
  }

  /** What a container gets for the name. */
  resolve(name: string): VolumeRecord | null {
    return this.active.get(name) ?? this.member(name)
  }

  /** Deletes a volume, or a member's files. A group goes with its last member. */
  removeVolume(name: string): void {
    const { mountpoint, group = name } = this.resolve(name)!
    const record = this.active.get(group)!
    const { [name]: _, ...members } = record.members ?? {}
    removeDirectory(this.directories, mountpoint)
    if (Object.keys(members).length > 0) this.active.set(group, { ...record, members })
    else this.active.delete(group)
    this.changed.emit()
  }

  #membersIn(data: string): NonNullable<VolumeRecord['members']> {
    const names = [...this.directories.keys()].flatMap((path) =>
      path.startsWith(`${data}/`) ? [path.slice(data.length + 1)] : [],
    )
    return Object.fromEntries(names.map((name) => [name, { labels: {}, createdMs: 0 }]))
  }

  /** The disk as one daemon uses it. Each change is atomic, and comes after `io`, which never resolves if the daemon dies. */
  open(
    io: () => Promise<void>,
    mounts: (name: string) => readonly string[],
  ): Omit<VolumeCopies, 'sizes' | 'snapshots' | 'points'> {
    const { active, inactive, partial } = this
    this.changed = new Emitter()
    const change = async <T>(fn: () => T): Promise<T> => {
      await io()
      const result = fn()
      this.changed.emit()
      return result
    }
    const unsealed = ({ sealedBy: _, isOrphaned: __, ...record }: VolumeRecord): VolumeRecord => record
    const retire = (record: VolumeRecord): void => {
      const id = retiredCopyId(Date.now(), `${this.host}-${String(++this.#ids).padStart(6, '0')}`)
      inactive.set(id, { id, state: 'retired', record })
    }
    const unlessMounted = (name: string, fn: (record: VolumeRecord) => unknown): Promise<boolean> =>
      change(() => {
        if (mounts(name).length > 0) return false
        fn(active.get(name)!)
        return true
      })
    return {
      groups: {
        member: (name) => this.member(name),
        addMembers: (group, wanted, foreign = []) =>
          change(() => {
            const record = active.get(group)
            if (!record || record.sealedBy !== undefined) return
            const members = { ...this.#membersIn(record.mountpoint) }
            for (const name of foreign) delete members[name]
            const paths = Object.keys(wanted).map((name) => `${record.mountpoint}/${name}`)
            for (const path of paths) this.directories.set(path, this.directories.get(path) ?? [])
            const labelled = Object.entries(wanted).map(([name, labels]) => [name, { labels, createdMs: 0 }])
            active.set(group, { ...record, members: { ...members, ...Object.fromEntries(labelled) } })
          }),
        openIncoming: (data, member) => change(() => `${data}-incoming/${member}`),
        assemble: (data, { joining, leaving }) =>
          change(() => {
            for (const name of leaving) removeDirectory(this.directories, `${data}/${name}`)
            for (const name of joining) copyDirectory(this.directories, `${data}-incoming/${name}`, `${data}/${name}`)
            return this.#membersIn(data)
          }),
      },
      active: () => active.values(),
      get: (name) => active.get(name) ?? null,
      inactive: () => inactive.values(),
      mounts,
      onChange: (listener) => this.changed.on(listener),
      // Only a volume that asks for a standby or restore points gets its labels, and so its size.
      claim: (name, cluster, labels) =>
        change(
          () =>
            void active.set(name, {
              ...unsealed(
                active.get(name) ?? {
                  ...this.create(name),
                  labels: STANDBY_LABEL in labels || RESTORE_POINTS_LABEL in labels ? labels : null,
                },
              ),
              cluster,
            }),
        ),
      seal: (name, sealedBy) => unlessMounted(name, (record) => active.set(name, { ...record, sealedBy })),
      unseal: (name) => change(() => void active.set(name, unsealed(active.get(name)!))),
      retire: (name) =>
        unlessMounted(name, (record) => {
          active.delete(name)
          retire(record)
        }),
      activate: (id, cluster) =>
        change(() => {
          const { record } = inactive.get(id)!
          if (active.has(record.name)) throw new Error(`volume ${record.name} exists`)
          inactive.delete(id)
          const members = record.members && { members: this.#membersIn(record.mountpoint) }
          active.set(record.name, { ...unsealed(record), ...members, cluster })
        }),
      stage: (id) => change(() => `${this.host}/${id}`),
      partial: () => partial,
      openPartial: (key) =>
        change(() => {
          partial.add(key)
          return `${this.host}/partial-${key}`
        }),
      stagePartial: (key, id) =>
        change(() => {
          partial.delete(key)
          copyDirectory(this.directories, `${this.host}/partial-${key}`, `${this.host}/${id}`)
          removeDirectory(this.directories, `${this.host}/partial-${key}`)
        }),
      removePartial: (key) => change(() => void partial.delete(key)),
      complete: (id, given) =>
        change(
          () =>
            void inactive.set(id, {
              id,
              state: 'staged',
              record: { ...this.create(given.name, `${this.host}/${id}`), ...given },
            }),
        ),
      retireMember: async ({ group, name }, cluster) => {
        await io()
        const record = active.get(group)
        const source = `${record?.mountpoint}/${name}`
        const isMounted = this.resolve(name)?.group === group && mounts(name).length > 0
        if (!record || record.sealedBy !== undefined || isMounted || !this.directories.has(source)) return
        const copy = { ...this.create(name), cluster }
        copyDirectory(this.directories, source, copy.mountpoint)
        removeDirectory(this.directories, source)
        retire(copy)
        const { [name]: _, ...members } = record.members ?? {}
        active.set(group, { ...record, members })
        this.changed.emit()
      },
      retireStaged: (id, isOrphaned) =>
        change(() => {
          retire({ ...inactive.get(id)!.record, isOrphaned })
          inactive.delete(id)
        }),
      remove: (id) => change(() => void inactive.delete(id)),
      flush: io,
      allocatedBytes: async () => 0,
      freeBytes: async () => 0,
    }
  }
}
