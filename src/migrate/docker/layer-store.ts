import { join } from 'node:path'
import { chainIds, digestOf } from '../../common/digest.js'
import { invalid } from '../../common/errors.js'
import { type ConfigFile, dockerArchive, type LayerFile } from '../archive.js'
import type { Digest, ImageSource, KnownLayer, LayerSource, Skipped } from '../contract.js'
import { listIfExists, parseJsonObject, readIfExists, readJson } from '../files.js'
import { assembleTar, tarBytes } from '../tar-split.js'
import type { ContainerLayers } from './containers.js'

const DRIVER = 'overlay2'
const hexOf = (digest: Digest): string => digest.slice('sha256:'.length)
const text = async (path: string): Promise<string | null> => (await readIfExists(path))?.toString('utf8').trim() ?? null

/**
 * Reads dockerd's own image store: imagedb/ has configurations by their digest, layerdb/ layers by chain id, each with
 * the name of its directory in overlay2/ and what that lacks of the layer's tar.
 */
export async function readLayerStore(root: string): Promise<ContainerLayers & { readonly left: readonly Skipped[] }> {
  const store = join(root, 'image', DRIVER)
  const names = await namesOf(store)
  const images = new Map<Digest, ImageSource>()
  const left: Skipped[] = []
  for (const hex of await listIfExists(join(store, 'imagedb/content/sha256'))) {
    const id = `sha256:${hex}`
    const own = names.get(id) ?? []
    try {
      images.set(id, await imageOf(root, store, id, own))
    } catch (e) {
      left.push({ kind: 'images', name: own[0] ?? hex.slice(0, 12), reason: (e as Error).message })
    }
  }
  return {
    images: [...images.values()],
    left,
    driver: DRIVER,
    imageOf: (id) => (images.has(id) ? id : null),
    async upperOf(containerId) {
      const mount = await text(join(store, 'layerdb/mounts', containerId, 'mount-id'))
      return mount && (await listIfExists(join(root, DRIVER, mount))).includes('diff')
        ? join(root, DRIVER, mount, 'diff')
        : null
    },
  }
}

/** The names of each image by its id, including those with a digest. */
async function namesOf(store: string): Promise<Map<Digest, string[]>> {
  const all = new Map<Digest, string[]>()
  const { Repositories = {} } = ((await readJson(join(store, 'repositories.json'))) ?? {}) as {
    Repositories?: Record<string, Record<string, Digest>>
  }
  for (const [name, id] of Object.values(Repositories).flatMap((r) => Object.entries(r)))
    all.getOrInsert(id, []).push(name)
  return all
}

async function imageOf(root: string, store: string, id: Digest, names: readonly string[]): Promise<ImageSource> {
  const { config, diffIds } = await configOf(store, id)
  const chain = chainIds(diffIds)
  const layers = await Promise.all(chain.map((c, i) => layerOf(root, store, c, diffIds[i]!)))
  const parent = await parentOf(store, id)
  return {
    id,
    tags: names.filter((n) => !n.includes('@')),
    digests: names.filter((n) => n.includes('@')),
    parent: parent?.id ?? null,
    layers,
    known: (await Promise.all([...new Set(diffIds)].map((d) => knownLayer(store, d)))).flat(),
    archive: (present) => dockerArchive({ image: { id, config }, names, parent, layers, present }),
  }
}

/** What dockerd recorded about pulls and pushes of a layer. Neither dockerd nor the migration depends on it. */
async function knownLayer(store: string, diffId: Digest): Promise<KnownLayer[]> {
  const data = await readIfExists(join(store, 'distribution/v2metadata-by-diffid/sha256', hexOf(diffId)))
  try {
    const seen = JSON.parse(data?.toString('utf8') ?? '[]') as { Digest: Digest; SourceRepository: string }[]
    return seen.map((s) => ({ diffId, digest: s.Digest, repository: s.SourceRepository }))
  } catch {
    return []
  }
}

/** The image's parent; null if it has none, or if that was removed. */
async function parentOf(store: string, id: Digest): Promise<(ConfigFile & { readonly layers: number }) | null> {
  const parent = await text(join(store, 'imagedb/metadata/sha256', hexOf(id), 'parent'))
  const found = parent ? await configOf(store, parent).catch(() => null) : null
  return found && { id: parent!, config: found.config, layers: found.diffIds.length }
}

async function configOf(store: string, id: Digest): Promise<{ config: Buffer; diffIds: readonly Digest[] }> {
  const path = join(store, 'imagedb/content/sha256', hexOf(id))
  const config = (await readIfExists(path)) ?? Buffer.alloc(0)
  if (digestOf(config) !== id) throw new Error(`${path} does not have the content of its digest: pull the image again`)
  const { rootfs } = parseJsonObject(config, path) as { rootfs?: { diff_ids?: readonly Digest[] | null } }
  return { config, diffIds: rootfs?.diff_ids ?? [] }
}

async function layerOf(root: string, store: string, chainId: Digest, diffId: Digest): Promise<LayerSource & LayerFile> {
  const path = join(store, 'layerdb/sha256', hexOf(chainId))
  const remedy = 'pull or load the image again, or take it from another host with docker save'
  const [diff, cache, size] = await Promise.all(['diff', 'cache-id', 'size'].map((f) => text(join(path, f))))
  if (!cache || diff !== diffId)
    throw invalid('noLayer', `its layer ${chainId} is missing or damaged in ${path}: ${remedy}`)
  const split = join(path, 'tar-split.json.gz')
  const files = join(root, DRIVER, cache, 'diff')
  const there = [...(await listIfExists(path)), ...(await listIfExists(join(root, DRIVER, cache)))]
  for (const [name, of] of [
    ['tar-split.json.gz', split],
    ['diff', files],
  ] as const)
    if (!there.includes(name)) throw invalid('noLayer', `its layer ${chainId} lacks ${of}: ${remedy}`)
  return {
    chainId,
    sizeBytes: Number(size) || 0,
    blob: null,
    bytes: () => tarBytes(split),
    tar: () => assembleTar(split, files),
  }
}
