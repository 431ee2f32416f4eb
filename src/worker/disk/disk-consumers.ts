// Finds what takes the space of a file system of the data root.
import { dirname, join } from 'node:path'
import { DiskConsumer, DiskConsumerKind as Kind } from '#proto'
import { inodesUsedPercent, usedPercent } from '../../common/disk-usage.js'
import { listIfPresent } from '../../common/index.js'
import type { ContainerView, Engine } from '../../engine/index.js'
import { defaultLayerTool } from '../../runtime/index.js'
import { SERVICE_LABEL } from '../task-label.js'
import { directorySizes } from './directory-sizes.js'
import { deviceOf, type FileSystem } from './file-systems.js'

/** How many consumers are reported, besides those that a prune would shrink. */
const LARGEST_COUNT = 4
/** Smaller shares of what is in use are not reported. */
const SHARE_MIN = 0.02
/** A prune that frees less than this is not proposed. */
const RECLAIMABLE_BYTES_MIN = 8 * 2 ** 20
const STATE_DIRECTORIES = [
  'swarm',
  'engine',
  'network',
  'plugins',
  'tmp',
  'build-history',
  'quarantine',
  'backup-cache',
  'backup-scratch',
  'kept-logs',
]

export interface ConsumerSources {
  readonly dataRoot: string
  /** The path of shoal-layer. By default, the one that is built with this package. */
  readonly layerTool?: string
  readonly engine: Pick<Engine, 'containers' | 'volumes' | 'images'>
  readonly buildCache: () => Promise<readonly { sizeBytes: number; isShared: boolean; isInUse: boolean }[]>
  /** The ids of the images that no prune removes. */
  readonly serviceImages: () => Promise<ReadonlySet<string>>
}

interface Candidate extends Partial<DiskConsumer> {
  readonly paths: readonly string[]
}

/** The largest consumers of the space, or of the inodes if those are scarcer, the largest first. */
export async function findConsumers(
  sources: ConsumerSources,
  fs: FileSystem,
  signal: AbortSignal,
): Promise<DiskConsumer[]> {
  const unit = inodesUsedPercent(fs) > usedPercent(fs) ? 'inodes' : 'bytes'
  const device = await deviceOf(fs.path)
  const candidates = await listCandidates(sources)
  const paths = new Set<string>()
  for (const path of candidates.flatMap((c) => c.paths)) if ((await deviceOf(path)) === device) paths.add(path)
  const sizes = await directorySizes([...paths], { unit, signal, layerTool: sources.layerTool ?? defaultLayerTool() })
  const consumers: DiskConsumer[] = []
  for (const { paths: all, ...fields } of candidates) {
    const own = all.filter((path) => paths.has(path))
    if (own.length === 0) continue
    const isIncomplete = own.some((path) => !sizes.has(path))
    const consumer = DiskConsumer.create({ ...fields, isIncomplete, [unit]: sum(own.map((p) => sizes.get(p) ?? 0)) })
    if (consumer.kind === Kind.CONSUMER_RETIRED_COPIES && consumer.bytes >= RECLAIMABLE_BYTES_MIN)
      consumers.push({ ...consumer, reclaimableBytes: consumer.bytes })
    else
      consumers.push(
        ...(consumer.kind === Kind.CONSUMER_IMAGES ? await splitImageStore(sources, consumer) : [consumer]),
      )
  }
  const used = unit === 'bytes' ? fs.usedBytes : fs.usedInodes
  // The remainder is known only if everything else is.
  if (!consumers.some((c) => c.isIncomplete))
    consumers.push(
      DiskConsumer.create({ kind: Kind.CONSUMER_OTHER, [unit]: used - sum(consumers.map((c) => c[unit])) }),
    )
  const largest = consumers.filter((c) => c[unit] >= SHARE_MIN * used).sort((a, b) => b[unit] - a[unit])
  const incomplete = consumers.filter((c) => c.isIncomplete).slice(0, 2)
  return [
    ...new Set([...largest.slice(0, LARGEST_COUNT), ...incomplete, ...consumers.filter((c) => c.reclaimableBytes > 0)]),
  ]
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, n) => total + n, 0)

const serviceOf = (container: ContainerView | undefined): string => container?.config.Labels?.[SERVICE_LABEL] ?? ''

/** No path is inside another. Those with few files come first, since the time is limited. */
async function listCandidates({ dataRoot, engine }: ConsumerSources): Promise<Candidate[]> {
  const containers = engine.containers.list()
  const { copies } = engine.volumes
  const users = new Map(containers.flatMap((c) => c.mounts.map((mount) => [mount.name, c] as const)))
  const ofContainers = (kind: Kind, pathOf: (c: ContainerView) => string): Candidate[] =>
    containers.map((c) => ({ kind, container: c.name, service: serviceOf(c), paths: [pathOf(c)].filter(Boolean) }))
  const sized = copies.sizes.statuses()
  const volumes = [...copies.active()]
    .filter(({ driver }) => driver === 'local')
    .map(({ name, members, mountpoint }): Candidate => {
      const user = [name, ...Object.keys(members ?? {})].map((n) => users.get(n)).find(Boolean)
      const kind = sized.has(name) ? Kind.CONSUMER_SIZED_VOLUME : Kind.CONSUMER_VOLUME
      return { kind, volume: name, container: user?.name ?? '', service: serviceOf(user), paths: [dirname(mountpoint)] }
    })
  const inactive = [...copies.inactive()]
  const retired = inactive.filter(({ state }) => state === 'retired')
  const incoming = inactive.filter(({ state }) => state !== 'retired')
  const imageStore = (await listIfPresent(join(dataRoot, 'image'))).map((name) => join(dataRoot, 'image', name))
  return [
    ...ofContainers(Kind.CONSUMER_LOG, (c) => join(dataRoot, 'containers', c.id)),
    { kind: Kind.CONSUMER_STATE, paths: STATE_DIRECTORIES.map((name) => join(dataRoot, name)) },
    ...volumes,
    ...incoming.map(({ record }) => ({
      kind: Kind.CONSUMER_VOLUME_COPY,
      volume: record.name,
      paths: [dirname(record.mountpoint)],
    })),
    { kind: Kind.CONSUMER_RETIRED_COPIES, paths: retired.map(({ record }) => dirname(record.mountpoint)) },
    ...ofContainers(Kind.CONSUMER_CONTAINER, (c) => c.upper),
    {
      kind: Kind.CONSUMER_IMAGES,
      paths: imageStore.filter((p) => !containers.some((c) => c.upper.startsWith(`${p}/`))),
    },
  ]
}

/** Images and the build cache share their directories, so their records tell them apart. */
async function splitImageStore(sources: ConsumerSources, store: DiskConsumer): Promise<DiskConsumer[]> {
  const { images, containers } = sources.engine
  const needed = new Set([...(await sources.serviceImages()), ...containers.list().map((c) => c.image)])
  const { sharedBytes } = await images.usage()
  const unused = (await images.list()).filter(({ id }) => !needed.has(id))
  const cache = (await sources.buildCache()).filter((record) => !record.isShared)
  const cacheBytes = Math.min(store.bytes, sum(cache.map((record) => record.sizeBytes)))
  const reclaimable = (sizes: readonly number[]): number => (sum(sizes) < RECLAIMABLE_BYTES_MIN ? 0 : sum(sizes))
  return [
    {
      ...store,
      bytes: store.bytes - cacheBytes,
      reclaimableBytes: reclaimable(unused.map(({ id, sizeBytes }) => sizeBytes - (sharedBytes.get(id) ?? 0))),
    },
    DiskConsumer.create({
      kind: Kind.CONSUMER_BUILD_CACHE,
      bytes: cacheBytes,
      reclaimableBytes: reclaimable(cache.map((record) => (record.isInUse ? 0 : record.sizeBytes))),
    }),
  ]
}
