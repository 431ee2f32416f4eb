import { tmpdir } from 'node:os'
import { isAbsolute } from 'node:path'
import { fileURLToPath } from 'node:url'
import {
  type Clock,
  invalid,
  type Logger,
  NO_PROXIES,
  type ProxySettings,
  type Quarantine,
  type Rng,
} from '../common/index.js'

/** How much the build cache may keep. */
export interface BuildCacheLimits {
  /** Whether the cache is never cleaned up by itself. */
  readonly isOff: boolean
  /** Null for a tenth of the disk. */
  readonly keepBytes: number | null
  /** The cache is never made smaller than this. */
  readonly reservedBytes?: number
  /** The cache shrinks while less of the disk is free. */
  readonly minFreeBytes?: number
  /** Rules for removing cached layers, applied in order. An empty list means the default rules. */
  readonly policies: readonly {
    readonly all: boolean
    readonly filters: Readonly<Record<string, readonly string[]>>
    readonly keepMs: number
    /** Null for the value above. */
    readonly keepBytes: number | null
    readonly reservedBytes?: number
    readonly minFreeBytes?: number
  }[]
}

/** What images and layers need to know. Only `root` has no default. */
export interface ImageOptions {
  /** The absolute path of our own directory, which is made if it does not exist. */
  readonly root: string
  /**
   * A directory in memory, for a copy of the database while the disk is full (RecordDatabase). By default it is the
   * system's for temporary files.
   */
  readonly scratchDir?: string
  /**
   * Registries ("host", "host:port", or a CIDR) that may be used without verified certificates, or without TLS. The
   * loopback always may.
   */
  readonly insecureRegistries?: readonly string[]
  /** Base URLs that are asked before Docker Hub, in order. Each may contain a login. */
  readonly mirrors?: readonly string[]
  /**
   * Directories with HOST/{*.crt,*.cert,*.key}, like docker's /etc/docker/certs.d. The first one that has the host
   * counts.
   */
  readonly certsDirs?: readonly string[]
  /** The absolute path of shoal-layer. By default it is where the build puts it. */
  readonly layerTool?: string
  /** How many layers are downloaded at one time, over all pulls. The default is docker's. Range 1-64. */
  readonly downloadsMax?: number
  /** How many layers are uploaded at one time. The default is docker's. Range 1-64. */
  readonly uploadsMax?: number
  /** After how many attempts without any progress a transfer is given up. Range 1-100. */
  readonly attemptsMax?: number
  /** The proxies for registries and URLs. */
  readonly proxies?: ProxySettings
  /** The chunk size in bytes for uploads, if a registry or its proxy rejects a whole layer. */
  readonly uploadChunkBytes?: number
  /** How long a registry may be silent, in ms, before the connection counts as broken. */
  readonly idleTimeoutMs?: number
  /** The size limit of an unpacked layer in bytes, against decompression bombs. Default: 256 GiB. */
  readonly layerBytesMax?: number
  /** How many entries the tar of one layer may have. The default is 10 million. */
  readonly layerEntriesMax?: number
  readonly buildCache?: BuildCacheLimits
  /** How long parts of interrupted downloads are kept for a later pull, in ms. The default is a day. */
  readonly partialKeepMs?: number
}

/** The options with their defaults. */
export type ResolvedImageOptions = Required<ImageOptions>

/** What images, layers and volumes need of the daemon. */
export interface RuntimeModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /** Where damaged blobs are moved. By default it is below the root of the images. */
  readonly quarantine?: Quarantine
}

/** The program that the build has made. */
export const defaultLayerTool = (): string => fileURLToPath(new URL('../../native/shoal-layer', import.meta.url))

/** Adds the defaults. @throws `badOptions`, which names the option */
export function resolveImageOptions(options: ImageOptions): ResolvedImageOptions {
  const r: ResolvedImageOptions = {
    root: options.root,
    scratchDir: options.scratchDir ?? tmpdir(),
    insecureRegistries: options.insecureRegistries ?? [],
    mirrors: options.mirrors ?? [],
    certsDirs: options.certsDirs ?? [],
    proxies: options.proxies ?? NO_PROXIES,
    layerTool: options.layerTool ?? defaultLayerTool(),
    downloadsMax: options.downloadsMax ?? 3,
    uploadsMax: options.uploadsMax ?? 5,
    attemptsMax: options.attemptsMax ?? 5,
    uploadChunkBytes: options.uploadChunkBytes ?? 64 * 1024 * 1024,
    idleTimeoutMs: options.idleTimeoutMs ?? 60_000,
    layerBytesMax: options.layerBytesMax ?? 256 * 2 ** 30,
    layerEntriesMax: options.layerEntriesMax ?? 10_000_000,
    buildCache: options.buildCache ?? { isOff: false, keepBytes: null, policies: [] },
    partialKeepMs: options.partialKeepMs ?? 24 * 3600 * 1000,
  }
  if (!isAbsolute(r.root)) throw invalid('badOptions', `the image root must be an absolute path, not "${r.root}"`)
  const ranges: [keyof ResolvedImageOptions, number, number][] = [
    ['downloadsMax', 1, 64],
    ['uploadsMax', 1, 64],
    ['attemptsMax', 1, 100],
    ['uploadChunkBytes', 1024, Number.MAX_SAFE_INTEGER],
    ['idleTimeoutMs', 100, 3_600_000],
    ['layerBytesMax', 1, Number.MAX_SAFE_INTEGER],
    ['layerEntriesMax', 1, Number.MAX_SAFE_INTEGER],
    ['partialKeepMs', 0, Number.MAX_SAFE_INTEGER],
  ]
  for (const [name, min, max] of ranges) {
    const value = r[name] as number
    if (!Number.isSafeInteger(value) || value < min || value > max)
      throw invalid('badOptions', `${name} is ${value}; it must be a whole number from ${min} to ${max}`)
  }
  for (const m of r.mirrors)
    if (!/^https?:\/\/[^/]/.test(m))
      throw invalid('badOptions', `the registry mirror "${m}" must be an http or https URL`)
  return r
}
