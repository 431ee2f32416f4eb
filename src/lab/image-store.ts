// The archives of `lab load` and of a lab file's `images`. They are kept for hosts that are off, or are added later.
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { replaceFile, writeSynced } from '../common/durable-file.js'
import { hostDir, type LabHost, type LabPlan } from './plan.js'

/** The store's directory in that of the lab. No host name begins with "_". */
export const IMAGES_DIR = '_images'
const INDEX = 'index.json'

/** An archive of images. */
export interface StoredArchive {
  readonly file: string
  /** What the user has called it. */
  readonly title: string
  /** The names of its images. One without a name has its ID. */
  readonly names: readonly string[]
}

/** What a host has been given. It is in the host's directory, so it is saved and deleted with the host. */
export interface LoadedImages {
  readonly files: readonly string[]
  /** The images' IDs, by name. */
  readonly ids: Readonly<Record<string, string>>
}

const readOr = <T>(file: string, absent: T): T =>
  existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as T) : absent

const loadedFile = (host: LabHost): string => join(hostDir(host), 'images.json')

export const readLoaded = (host: LabHost): LoadedImages => readOr(loadedFile(host), { files: [], ids: {} })

export const writeLoaded = (host: LabHost, loaded: LoadedImages): Promise<void> =>
  replaceFile(loadedFile(host), JSON.stringify(loaded))

/** Returns the path of a file in the store. */
export const archivePath = (plan: LabPlan, file: string): string => join(plan.dir, IMAGES_DIR, file)

/** Returns the archives in the order in which they were loaded. */
export const storedArchives = (plan: LabPlan): StoredArchive[] => readOr(archivePath(plan, INDEX), [])

/**
 * Adds an archive if `inspect` resolves with the names of its images. Earlier archives whose images all
 * have a later version are deleted.
 */
export async function storeArchive(
  plan: LabPlan,
  { title, data }: { readonly title: string; readonly data: AsyncIterable<Uint8Array> },
  inspect: (file: string) => Promise<string[]>,
): Promise<void> {
  const dir = join(plan.dir, IMAGES_DIR)
  await mkdir(dir, { recursive: true })
  try {
    const file = `${randomUUID()}.tar`
    await writeSynced(join(dir, file), data)
    const all = [...storedArchives(plan), { file, title, names: await inspect(file) }]
    const isReplaced = (name: string, i: number): boolean => all.slice(i + 1).some((a) => a.names.includes(name))
    const kept = all.filter((a, i) => a.names.some((name) => !isReplaced(name, i)))
    await replaceFile(join(dir, INDEX), JSON.stringify(kept))
  } finally {
    const used = [INDEX, ...storedArchives(plan).map((a) => a.file)]
    for (const file of await readdir(dir)) if (!used.includes(file)) await rm(join(dir, file))
  }
}
