// Loads images into a lab's hosts. Each host gets its own copy, so that no image is lost with a host.
import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import type { ApiError, EngineClient } from '../common/api/engine-client.js'
import { conflict, notFound, unavailable } from '../common/errors.js'
import { call } from './api-client.js'
import {
  archivePath,
  readLoaded,
  type StoredArchive,
  storeArchive,
  storedArchives,
  writeLoaded,
} from './image-store.js'
import type { Lab } from './lab.js'
import type { LabHost } from './plan.js'
import { withFileLock } from './record.js'
import { settleAll } from './wait.js'
import { WEB_IMAGE, webArchive } from './web-image.js'

type Print = (line: string) => void
/** The engine of the machine. It is only asked if an image is given by its name. */
export type SourceEngine = () => Promise<EngineClient>
/** The part of a lab that images need. */
export type ImageLab = Pick<Lab, 'plan' | 'clock' | 'isResponsive' | 'reload'>

const LOAD_TIMEOUT_MS = 30 * 60_000
/** The number of hosts that load an archive at once. They all write to the machine's disk. */
const PARALLEL_LOADS = 8

/** Archives have absolute paths, which no image name is. */
const isArchive = (image: string): boolean => image.startsWith('/')

/** Whether a text has the form of an archive's path, and not of an image's name. */
export const looksLikeFile = (text: string): boolean => /^\.{0,2}\/|\.(tar|tgz|tar\.\w+)$/.test(text)

const imageIdOn = (host: LabHost, name: string): Promise<string | null> =>
  call<{ Id: string }>(host.socket, 'GET', `/images/${encodeURI(name)}/json`).then(
    (image) => image.Id,
    () => null,
  )

const responsiveHosts = (lab: ImageLab): LabHost[] => lab.plan.hosts.filter((h) => lab.isResponsive(h))

const hostsText = (hosts: readonly LabHost[]): string => (hosts.length === 1 ? hosts[0]!.name : `${hosts.length} hosts`)

/**
 * The named images that have to be copied to `hosts`, or to a new lab: those that one of them lacks, or has in another
 * version. An image that is not `isKept` is copied even if they all have it.
 * @throws notFound if one is on neither side
 */
export async function imagesToCopy(
  images: readonly string[],
  source: SourceEngine,
  hosts: readonly LabHost[] = [],
  isKept: (id: string) => boolean = () => true,
): Promise<string[]> {
  const names: string[] = []
  for (const name of images.filter((image) => !isArchive(image))) {
    const loaded = await Promise.all(hosts.map((host) => imageIdOn(host, name)))
    const engine = await source()
    try {
      const { Id } = await engine.get<{ Id: string }>(`/images/${name}/json`)
      if (loaded.some((id) => id !== Id) || !isKept(Id)) names.push(name)
    } catch (e) {
      if (loaded.some(Boolean)) continue
      const why =
        (e as ApiError).status === 404
          ? `the engine at ${engine.host} does not have it`
          : `the request for an image of that name failed: ${(e as Error).message}`
      throw notFound(
        'noSuchImage',
        `cannot load image ${name}: no such file, and ${why}\nBuild or pull it first, choose its engine with DOCKER_HOST, or give an archive from "shoal save"`,
      )
    }
  }
  return names
}

/** Returns the names of the loaded images. */
async function loadArchive(host: LabHost, title: string, stream: Readable): Promise<string[]> {
  const failed = new Promise<never>((_, reject) => stream.on('error', reject))
  const loaded = call(host.socket, 'POST', '/images/load?quiet=1', { stream, timeoutMs: LOAD_TIMEOUT_MS })
  const answer = await Promise.race([loaded, failed]).catch((e: Error) => {
    throw unavailable('loadFailed', `failed to load ${title} on ${host.name}: ${e.message}`)
  })
  // The answer is one JSON message, or the text of several.
  return [...JSON.stringify(answer).matchAll(/Loaded image(?: ID)?: ([^\s\\"]+)/g)].map(([, name]) => name!)
}

/** Loads the demonstration's web image into each of these hosts that has no image of its name. */
export async function loadWebImage(hosts: readonly LabHost[]): Promise<void> {
  const archive = await webArchive()
  await settleAll(
    hosts.map(async (host) => {
      if (!(await imageIdOn(host, WEB_IMAGE))) await loadArchive(host, WEB_IMAGE, Readable.from(archive))
    }),
  )
}

/** Loads an archive of the store, and records that. Returns the names of its images. */
async function loadStored(
  { plan }: ImageLab,
  host: LabHost,
  { file, title }: Omit<StoredArchive, 'names'>,
  replaced: readonly string[] = [],
): Promise<string[]> {
  const names = await loadArchive(host, title, createReadStream(archivePath(plan, file)))
  const before = readLoaded(host)
  const ids = { ...before.ids }
  for (const name of names) ids[name] = (await imageIdOn(host, name)) ?? ''
  for (const name of names.filter((n) => replaced.includes(n)))
    await call(host.socket, 'DELETE', `/images/${encodeURI(name)}?force=1`)
  await writeLoaded(host, { files: [...before.files, file], ids })
  return names
}

/**
 * The names of an archive that a manager has given to other images since, as by a build. A swarm takes the image that
 * was tagged last, so a host that loads the archive late must not keep them.
 */
async function replacedNames(lab: ImageLab, { file, names }: StoredArchive): Promise<string[]> {
  const replaced: string[] = []
  for (const manager of responsiveHosts(lab).filter((h) => h.role === 'manager')) {
    const { files, ids } = readLoaded(manager)
    for (const name of files.includes(file) ? names : [])
      if (((await imageIdOn(manager, name)) ?? ids[name]) !== ids[name]) replaced.push(name)
  }
  return replaced
}

/** Gives hosts the archives that they have not had, in their order. Returns a message for each host that fails. */
async function catchUp(lab: ImageLab, hosts: readonly LabHost[]): Promise<string[]> {
  const failures = new Map<LabHost, string>()
  for (const archive of storedArchives(lab.plan)) {
    const waiting = hosts.filter((h) => !failures.has(h) && !readLoaded(h).files.includes(archive.file))
    const replaced = waiting.length > 0 ? await replacedNames(lab, archive) : []
    const loadNext = async (): Promise<void> => {
      for (let host = waiting.shift(); host; host = waiting.shift())
        await loadStored(lab, host, archive, replaced).catch((e: Error) => failures.set(host, e.message))
    }
    await Promise.all(Array.from({ length: PARALLEL_LOADS }, loadNext))
  }
  return [...failures.values()]
}

const withStoreLock = <T>({ plan, clock }: ImageLab, work: () => Promise<T>): Promise<T> =>
  withFileLock(join(plan.dir, 'images.lock'), clock, work)

/** Gives those of these hosts that are up the images that were loaded without them. One that fails tries again the next time. */
export async function loadMissedImages(lab: ImageLab, hosts: readonly LabHost[], warn: Print): Promise<void> {
  if (storedArchives(lab.plan).length === 0) return
  const up = hosts.filter((h) => lab.isResponsive(h))
  for (const failure of await withStoreLock(lab, () => catchUp(lab, up))) warn(failure)
}

/** What `loadImages` needs from its caller. */
interface LoadOptions {
  readonly sourceEngine: SourceEngine
  readonly print: Print
  /** The only host that gets the images. The lab then keeps no copy. */
  readonly only?: LabHost
}

/** Loads archives, and images of the machine's engine, into all hosts that are up, and keeps them for the others. */
export async function loadImages(
  lab: ImageLab,
  images: readonly string[],
  { sourceEngine, print, only }: LoadOptions,
): Promise<void> {
  const hosts = only ? [only] : responsiveHosts(lab)
  const [first] = hosts
  if (!first) throw conflict('hostDown', `no host of lab "${lab.plan.name}" is up: start one`)
  if (!lab.isResponsive(first)) throw conflict('hostDown', `host ${first.name} is down`)
  const load = async (title: string, data: Readable): Promise<void> => {
    if (only) await loadArchive(only, title, data)
    else await withStoreLock(lab, () => loadEverywhere(lab, first, { title, data }))
    print(`loaded ${title} on ${hostsText(hosts)}`)
  }
  const isKept = (id: string): boolean => Boolean(only) || Object.values(readLoaded(first).ids).includes(id)
  for (const file of images.filter(isArchive)) await load(file, Readable.from(fileChunks(file)))
  const names = await imagesToCopy(images, sourceEngine, hosts, isKept)
  for (const name of images.filter((i) => !isArchive(i) && !names.includes(i)))
    print(`${only?.name ?? 'the lab'} has ${name} already`)
  // One archive has common layers once.
  if (names.length > 0)
    await load(names.join(', '), await (await sourceEngine()).stream('GET', '/images/get', { query: { names } }))
}

/** Opens the file at the first read, when its reader handles errors. */
async function* fileChunks(file: string): AsyncGenerator<Buffer> {
  yield* createReadStream(file)
}

/** The lab keeps an archive only if the first host accepts it. */
async function loadEverywhere(
  lab: ImageLab,
  first: LabHost,
  archive: { readonly title: string; readonly data: Readable },
): Promise<void> {
  await storeArchive(lab.plan, archive, (file) => loadStored(lab, first, { file, title: archive.title }))
  lab.reload() // a host may have started meanwhile
  const failures = await catchUp(lab, responsiveHosts(lab))
  if (failures.length > 0) throw unavailable('loadFailed', failures.join('\n'))
}
