import type { FastifyInstance } from 'fastify'
import { invalid } from '../../common/index.js'
import { summariesWithSize } from '../container-summaries.js'
import type { ApiModules } from '../contract.js'
import { cacheJson } from '../convert/build-cache.js'
import { imageSummary } from '../convert/image.js'
import { takesSpace, volumeJson } from '../convert/volume.js'
import { unlessGoneOrInUse } from '../prune.js'
import { bool, list, type Query } from '../query.js'
import { atLeast } from '../streams.js'
import { withoutIntermediate } from './images.js'

/** The disk usage of one type of object. Sizes are in bytes. */
interface Usage {
  readonly ActiveCount: number
  readonly TotalSize: number
  readonly Reclaimable: number
  readonly Items: readonly object[]
}

interface ObjectType {
  /** Its field in the response from API 1.52 on. */
  readonly field: string
  measure(m: ApiModules, apiVersion: string): Promise<Usage>
  /** Its fields before. */
  legacy(usage: Usage): object
}

/** By the values of the parameter `type`. */
const TYPES: Readonly<Record<string, ObjectType>> = {
  image: { field: 'ImageUsage', measure: imageUsage, legacy: (u) => ({ LayersSize: u.TotalSize, Images: u.Items }) },
  container: { field: 'ContainerUsage', measure: containerUsage, legacy: (u) => ({ Containers: u.Items }) },
  volume: { field: 'VolumeUsage', measure: volumeUsage, legacy: (u) => ({ Volumes: u.Items }) },
  'build-cache': {
    field: 'BuildCacheUsage',
    measure: cacheUsage,
    legacy: (u) => ({ BuildCache: u.Items, BuilderSize: u.TotalSize }),
  },
}

/** `GET /system/df`. From API 1.52 on it answers in both layouts, unless `verbose` shows that the client knows the new one. */
export function registerDiskUsage(app: FastifyInstance, m: ApiModules): void {
  app.get('/system/df', async ({ query, apiVersion }) => {
    const wanted = atLeast(apiVersion, '1.42') ? list(query as Query, 'type') : []
    const unknown = wanted.find((type) => !Object.hasOwn(TYPES, type))
    if (unknown !== undefined)
      throw invalid('badParameter', `unknown object type: ${unknown}: use ${Object.keys(TYPES).join(', ')}`)
    const hasSummaries = atLeast(apiVersion, '1.52')
    const isVerbose = hasSummaries && bool(query as Query, 'verbose')
    const response = {}
    for (const [name, type] of Object.entries(TYPES)) {
      if (wanted.length > 0 && !wanted.includes(name)) continue
      const usage = await type.measure(m, apiVersion)
      const { Items, ...totals } = usage
      const summary = { ...totals, TotalCount: Items.length, ...(isVerbose ? { Items } : {}) }
      Object.assign(response, isVerbose ? {} : type.legacy(usage), hasSummaries ? { [type.field]: summary } : {})
    }
    return response
  })
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, n) => total + n, 0)

function usageOf(
  objects: readonly { readonly item: object; readonly bytes: number; readonly isActive: boolean }[],
): Usage {
  return {
    ActiveCount: objects.filter((o) => o.isActive).length,
    TotalSize: sum(objects.map((o) => o.bytes)),
    Reclaimable: sum(objects.filter((o) => !o.isActive).map((o) => o.bytes)),
    Items: objects.map((o) => o.item),
  }
}

async function imageUsage({ engine }: ApiModules, apiVersion: string): Promise<Usage> {
  const containers = engine.containers.list()
  const images = withoutIntermediate(await engine.images.list())
  const { layersBytes, sharedBytes } = await engine.images.usage()
  const usage = usageOf(
    images.map((i) => {
      const SharedSize = sharedBytes.get(i.id) ?? 0
      const Containers = containers.filter((c) => c.image === i.id).length
      const item = { ...imageSummary(i, apiVersion), SharedSize, Containers }
      return { item, bytes: i.sizeBytes - SharedSize, isActive: Containers > 0 }
    }),
  )
  // As the docker command computes it for older versions: everything but the own layers of images in use.
  return {
    ...usage,
    TotalSize: layersBytes,
    Reclaimable: Math.max(0, layersBytes - (usage.TotalSize - usage.Reclaimable)),
  }
}

async function containerUsage(m: ApiModules): Promise<Usage> {
  const summaries = await summariesWithSize(m, m.engine.containers.list())
  return usageOf(
    summaries.map((item) => ({
      item,
      bytes: Number(item.SizeRw ?? 0),
      isActive: ['running', 'paused', 'restarting'].includes(item.State as string),
    })),
  )
}

async function volumeUsage({ engine: { volumes } }: ApiModules): Promise<Usage> {
  const measured = await Promise.all(
    (await volumes.list()).filter(takesSpace).map(async (v) => {
      const Size = await unlessGoneOrInUse(volumes.usage(v.name))
      if (Size === null) return []
      const RefCount = volumes.users(v.name).length
      return [{ item: { ...volumeJson(v), UsageData: { Size, RefCount } }, bytes: Size, isActive: RefCount > 0 }]
    }),
  )
  return usageOf(measured.flat())
}

async function cacheUsage(m: ApiModules, apiVersion: string): Promise<Usage> {
  const records = await m.buildkit.usage()
  // The files of a shared record belong to an image.
  return usageOf(
    records.map((r) => ({ item: cacheJson(r, apiVersion), bytes: r.isShared ? 0 : r.sizeBytes, isActive: r.isInUse })),
  )
}
