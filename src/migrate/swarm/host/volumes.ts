import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readlink, realpath, rename, rm, stat, statfs } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Clock } from '../../../common/clock.js'
import { syncDirectory } from '../../../common/durable-file.js'
import { conflict, notFound } from '../../../common/errors.js'
import { humanSize } from '../../../common/size.js'
import { volumeBody } from '../../daemon-api.js'
import { readVolumes } from '../../docker/volumes.js'
import { listIfExists } from '../../files.js'
import { SWITCH_ORIGIN_PREFIX } from '../../names.js'
import { bytesOf } from '../../sizes.js'
import type { VolumeCopy } from '../contract.js'
import { type EngineApi, filterQuery } from '../engine-api.js'
import { type Container, type Info, TASK_LABEL, type Volume } from '../objects.js'
import { FREE_BYTES_MIN, STAGING_PREFIX } from '../options.js'
import { TreeCopy } from './tree-copy.js'

export interface VolumeCopierModules {
  readonly clock: Clock
  readonly shoal: EngineApi
  /** The path of shoal-layer. */
  readonly layerTool: string
}

/** One direction of a copy. */
interface Route {
  readonly source: string
  /** How the paths of staged copies begin. They are on the file system of the destination, and no engine reads them. */
  readonly stagingPrefix: string
  readonly isDone: boolean
  /** Makes a staged copy the volume. */
  commit(staged: string): Promise<void>
}

interface StagedCopy {
  readonly path: string
  readonly tree: TreeCopy
  /** The device and inode of the directory that the sender has open. */
  readonly sourceId: string
}

const DISCARDED = '.discarded'

/** Copies volumes between the two engines of this host. It deletes only its own staged copies. */
export class VolumeCopier {
  /** By staging prefix. */
  readonly #copies = new Map<string, StagedCopy>()

  constructor(private readonly modules: VolumeCopierModules) {}

  async precopy(copy: VolumeCopy): Promise<void> {
    const route = await this.#route(copy)
    if (route.isDone) return
    if (copy.to === 'docker' && !this.#copies.has(route.stagingPrefix)) await requireSpace(copy.name, route)
    await (await this.#begin(route)).tree.catchUp()
  }

  async finish(copy: VolumeCopy): Promise<void> {
    const route = await this.#route(copy)
    if (route.isDone) return
    if (copy.to === 'docker') await this.#requireUnused(copy.name)
    const { path, tree } = await this.#begin(route)
    await tree.finish()
    await route.commit(path)
    this.#copies.delete(route.stagingPrefix)
  }

  async close(): Promise<void> {
    for (const [prefix, { tree }] of this.#copies) {
      await tree.abort()
      await discardStaged(prefix)
    }
    this.#copies.clear()
  }

  async #begin({ source, stagingPrefix }: Route): Promise<StagedCopy> {
    const { dev, ino } = await stat(source, { bigint: true })
    const sourceId = `${dev}:${ino}`
    let copy = this.#copies.get(stagingPrefix)
    // The volume may have been created again, or restored by a rename, since the first copy.
    if (copy?.sourceId !== sourceId) {
      await copy?.tree.abort()
      await discardStaged(stagingPrefix)
      const path = await mkdtemp(stagingPrefix)
      const tree = new TreeCopy(this.modules.clock, { tool: this.modules.layerTool, from: source, to: path })
      copy = { path, tree, sourceId }
      this.#copies.set(stagingPrefix, copy)
    }
    return copy
  }

  #route(copy: VolumeCopy): Promise<Route> {
    return copy.to === 'shoal' ? this.#toShoal(copy) : this.#toDocker(copy)
  }

  /** The daemon renames the staged copy, and records the switch's ID with it in the same step. */
  async #toShoal({ name, dockerRoot, switchId, labels }: VolumeCopy): Promise<Route> {
    const { shoal } = this.modules
    const origin = SWITCH_ORIGIN_PREFIX + switchId
    const present = await shoal.find<Volume>(`/volumes/${name}`)
    const isDone = present?.Status?.InheritedFrom === origin
    if (present && !isDone) await this.#requireUnused(name)
    const { DockerRootDir } = await shoal.get<Info>('/info')
    const digest = hash('sha256', name)
    return {
      source: join(dockerRoot, 'volumes', name, '_data'),
      stagingPrefix: join(DockerRootDir, 'volumes', `${STAGING_PREFIX}${digest}-`),
      isDone,
      async commit(staged) {
        const volume = (await readVolumes(dockerRoot)).volumes.find((v) => v.name === name)
        if (!volume) throw notFound('noSuchVolume', `failed to read Docker's record of volume ${name}`)
        const Labels = labels ? { ...volume.labels, ...labels } : volume.labels
        await shoal.post('/shoal/volumes/create', { ...volumeBody(volume, origin), Labels, Data: staged, Staged: true })
      },
    }
  }

  /** Docker's data gets a name with the switch's ID. So the copy is done when both names exist. */
  async #toDocker({ name, dockerRoot, switchId }: VolumeCopy): Promise<Route> {
    const link = join(dockerRoot, 'volumes', name, '_data')
    const data = await resolveData(link)
    const old = `${data}.before-revert-${switchId}`
    // dockerd takes each directory with `_data` for a volume.
    if (!existsSync(old)) await mkdir(data, { recursive: true })
    if (existsSync(data) && (await stat(data)).dev !== (await stat(dirname(data))).dev)
      throw conflict(
        'mountPoint',
        `${data} is a mount point, and cannot be renamed: unmount it, or use --use-old-volumes`,
      )
    const isDone = existsSync(old) && existsSync(data)
    if (!isDone) await this.#requireUnused(name, { exceptByTasks: true })
    return {
      source: isDone ? '' : (await this.modules.shoal.get<Volume>(`/volumes/${name}`)).Mountpoint,
      stagingPrefix: `${data}.incomplete-`,
      isDone,
      async commit(staged) {
        if (!existsSync(old)) await rename(data, old)
        await rename(staged, data)
        for (const directory of [dirname(data), join(dockerRoot, 'volumes')]) await syncDirectory(directory)
      },
    }
  }

  async #requireUnused(name: string, { exceptByTasks = false } = {}): Promise<void> {
    const users = await this.modules.shoal.get<Container[]>(`/containers/json?${filterQuery({ volume: [name] })}`)
    const user = users.find(({ Labels }) => !exceptByTasks || !Labels?.[TASK_LABEL])
    if (user) throw conflict('volumeInUse', `Shoal's container ${user.Names[0]} uses volume ${name}: stop it first`)
  }
}

/**
 * The commit of an interrupted command may still be under way. Each copy is renamed before its files are removed, so
 * that commit either gets all of it or fails.
 */
async function discardStaged(prefix: string): Promise<void> {
  for (const name of await listIfExists(dirname(prefix))) {
    const path = join(dirname(prefix), name)
    if (!path.startsWith(prefix)) continue
    const discarded = path.endsWith(DISCARDED) ? path : path + DISCARDED
    await rename(path, discarded).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'ENOENT') throw caught
    })
    await rm(discarded, { recursive: true, force: true })
  }
}

/** `_data` may be a symbolic link to another disk. Its target is missing between the two renames of a commit. */
async function resolveData(link: string): Promise<string> {
  const target = await readlink(link).catch(() => null)
  return target === null ? link : realpath(link).catch(() => resolve(dirname(link), target))
}

/** For the other direction the plan has checked this, with the images. */
async function requireSpace(name: string, { source, stagingPrefix }: Route): Promise<void> {
  await discardStaged(stagingPrefix)
  const { bavail, bsize } = await statfs(dirname(stagingPrefix))
  const needed = (await bytesOf(source)) + FREE_BYTES_MIN
  if (needed > bavail * bsize)
    throw conflict(
      'noSpace',
      `not enough space: volume ${name} needs ${humanSize(needed)} in ${dirname(stagingPrefix)}, and ${humanSize(bavail * bsize)} are free`,
    )
}
