import { chmod, chown, lstat, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { invalid } from '../../../common/index.js'
import { type LayerDraft, treePaths } from '../../../runtime/index.js'
import type { RunMount } from '../../graph.js'
import { selectionArgs } from '../content-hash.js'
import type { StepRun } from '../deps.js'
import type { Tree } from '../tree.js'
import { openCacheMount } from './cache-mounts.js'
import type { Inputs } from './copy.js'
import { openAgent } from './ssh-agent.js'

interface OciMount {
  readonly destination: string
  readonly type: string
  readonly source: string
  readonly options: readonly string[]
}

/** The mounts of a command, ready for use. */
export interface OpenMounts {
  readonly oci: readonly OciMount[]
  readonly env: readonly string[]
  /**
   * At most one directory, with the mount points that the tree lacks. It is used as a lower layer, so that they do not
   * count as changes.
   */
  readonly points: readonly string[]
  close(): Promise<void>
}

const bind = (source: string, destination: string, isWritable: boolean): OciMount => ({
  destination,
  type: 'bind',
  source,
  options: ['rbind', 'rprivate', ...(isWritable ? [] : ['ro'])],
})

/** Files that the engine mounts for every command. */
const MANAGED_FILES = ['etc/hosts', 'etc/hostname', 'etc/resolv.conf']

/** The managed files that are symbolic links in the tree. Their targets may have to be created. */
async function linkedFiles(base: readonly string[]): Promise<string[]> {
  const linked = await Promise.all(
    MANAGED_FILES.map(async (file) => {
      for (const layer of base) {
        const found = await lstat(join(layer, file)).catch(() => null)
        if (found) return found.isSymbolicLink() ? [`F:/${file}`] : []
      }
      return []
    }),
  )
  return linked.flat()
}

/** Prepares everything for a command's mounts. `close` removes all of it. */
export async function openMounts(
  o: StepRun,
  how: {
    readonly mounts: readonly RunMount[]
    readonly inputs: Inputs
    /** The directories of the tree in which the command runs, top layer first. */
    readonly base: readonly string[]
    /** The cache mounts that this build has started again; null if existing ones are used. */
    readonly newCaches: Set<string> | null
  },
): Promise<OpenMounts> {
  const linked = await linkedFiles(how.base)
  if (how.mounts.length === 0 && linked.length === 0) return { oci: [], env: [], points: [], close: async () => {} }
  const opener = new MountPreparer(o, linked)
  try {
    for (const mount of how.mounts) await opener.open(mount, how.inputs, how.newCaches)
    return await opener.finish(how.base)
  } catch (caught) {
    await opener.close()
    throw caught
  }
}

class MountPreparer {
  readonly #oci: OciMount[] = []
  readonly #env: string[] = []
  /** What `close` must undo, in reverse order. */
  readonly #undo: (() => Promise<unknown>)[] = []
  #secrets: Promise<string> | null = null
  #files = 0

  constructor(
    private readonly o: StepRun,
    /** The mount points in shoal-layer's form. */
    readonly points: string[],
  ) {}

  async open(mount: RunMount, inputs: Inputs, newCaches: Set<string> | null): Promise<void> {
    switch (mount.type) {
      case 'bind':
        return this.#bindTree(mount, inputs(mount.from))
      case 'cache': {
        const cache = await openCacheMount(this.o, mount, inputs(mount.from), newCaches)
        this.#undo.push(cache.close)
        this.#add(bind(cache.path, mount.target, mount.isWritable), true)
        return
      }
      case 'tmpfs': {
        const size = mount.sizeBytes === null ? [] : [`size=${mount.sizeBytes}`]
        const options = ['nosuid', 'mode=1777', ...size]
        this.#add({ destination: mount.target, type: 'tmpfs', source: 'tmpfs', options }, true)
        return
      }
      case 'secret':
        return this.#secret(mount)
      case 'ssh':
        return this.#agent(mount)
    }
  }

  #add(mount: OciMount, isDirectory: boolean): void {
    this.#oci.push(mount)
    this.points.push(`${isDirectory ? 'D' : 'F'}:${mount.destination}`)
  }

  async #draft(): Promise<LayerDraft> {
    const { layers } = this.o.parts.cache
    const draft = await layers.begin()
    this.#undo.push(() => layers.discard(draft))
    return draft
  }

  /** Mounts files of a tree. Changes to them are lost. */
  async #bindTree(mount: Extract<RunMount, { type: 'bind' }>, tree: Tree): Promise<void> {
    const { path, isDirectory } = await this.#plainTree(tree, mount.source)
    if (!mount.isWritable) return this.#add(bind(path, mount.target, false), isDirectory)
    if (!isDirectory) {
      const draft = await this.#draft()
      const { tool } = this.o.parts.store
      const name = posix.basename(path)
      await tool.run('copy', ['--root', draft.path, '--from', posix.dirname(path), '--', name])
      return this.#add(bind(join(draft.path, name), mount.target, true), false)
    }
    const { path: upperdir, work } = await this.#draft()
    const options = [`lowerdir=${path}`, `upperdir=${upperdir}`, `workdir=${work}`]
    this.#add({ destination: mount.target, type: 'overlay', source: 'overlay', options }, true)
  }

  /** A path on the host with exactly what the merged tree has at `source`. */
  async #plainTree(tree: Tree, source: string): Promise<{ readonly path: string; readonly isDirectory: boolean }> {
    const { store } = this.o.parts
    const paths = treePaths(store, tree.layers)
    const inside = posix.normalize(`/${source}`)
    if (paths.length === 1 && inside === '/') return { path: paths[0]!, isDirectory: true }
    // Hard links are enough, since nobody writes to these files.
    const draft = await this.#draft()
    const selection = selectionArgs(this.o.parts, tree, { hasWildcards: false, exclude: [] })
    await store.tool.run('copy', ['--root', draft.path, '--to', '/it', '--links', ...selection, '--', inside])
    const path = join(draft.path, 'it')
    return { path, isDirectory: (await lstat(path)).isDirectory() }
  }

  /** A directory in memory, for the secrets of this command. */
  #scratch(): Promise<string> {
    this.#secrets ??= mkdtemp(join(this.o.parts.secretsDir, 's-')).then((path) => {
      this.#undo.push(() => rm(path, { recursive: true, force: true }))
      return path
    })
    return this.#secrets
  }

  async #secret(mount: Extract<RunMount, { type: 'secret' }>): Promise<void> {
    const value = await this.o.client.secret(mount.id)
    if (value === null) {
      if (mount.isRequired) throw invalid('noSecret', `secret ${mount.id}: not found`, { id: mount.id })
      return
    }
    if (mount.env !== null) this.#env.push(`${mount.env}=${Buffer.from(value).toString('utf8')}`)
    if (mount.target === null) return
    const path = join(await this.#scratch(), `s${this.#files++}`)
    await writeFile(path, value, { mode: 0o600 })
    await chown(path, mount.uid, mount.gid)
    await chmod(path, mount.mode)
    this.#add(bind(path, mount.target, false), false)
  }

  async #agent(mount: Extract<RunMount, { type: 'ssh' }>): Promise<void> {
    const { client } = this.o
    if (!(await client.hasAgent(mount.id))) {
      if (mount.isRequired) throw invalid('noAgent', `unset ssh forward key ${mount.id}`, { id: mount.id })
      return
    }
    const { path, close } = await openAgent(this.o, mount.id)
    this.#undo.push(close)
    await chown(path, mount.uid, mount.gid)
    await chmod(path, mount.mode)
    if (!this.#env.some((e) => e.startsWith('SSH_AUTH_SOCK='))) this.#env.push(`SSH_AUTH_SOCK=${mount.target}`)
    this.#add(bind(path, mount.target, true), false)
  }

  async finish(base: readonly string[]): Promise<OpenMounts> {
    const close = (): Promise<void> => this.close()
    if (this.points.length === 0) return { oci: [], env: this.#env, points: [], close }
    const draft = await this.#draft()
    const lower = base.flatMap((path) => ['--lower', path])
    await this.o.parts.store.tool.run('mountpoints', ['--root', draft.path, ...lower, '--', ...this.points])
    // Mounts inside of others must come after them.
    const depth = (m: OciMount): number => posix.normalize(m.destination).split('/').length
    const oci = [...this.#oci].sort((a, b) => depth(a) - depth(b))
    return { oci, env: this.#env, points: [draft.path], close }
  }

  async close(): Promise<void> {
    for (const undo of this.#undo.splice(0).reverse()) await undo()
  }
}
