import { readFileSync } from 'node:fs'
import type { Descriptor, ImagePlatform } from '../contract.js'
import { hostPlatform, isIndexType, type ManifestIndex, MEDIA, platformString } from './media-types.js'

/**
 * The CPU features that each level of x86-64 adds to the one below, by Linux's names (System V ABI, "Micro-Architecture
 * Levels").
 */
const AMD64_LEVELS: readonly (readonly string[])[] = [
  ['cx16', 'lahf_lm', 'popcnt', 'sse4_1', 'sse4_2', 'ssse3'],
  ['avx', 'avx2', 'bmi1', 'bmi2', 'f16c', 'fma', 'abm', 'movbe'],
  ['avx512f', 'avx512bw', 'avx512cd', 'avx512dq', 'avx512vl'],
]

/** The CPU variant from /proc/cpuinfo; "" for the lowest level or an architecture without variants. */
export function variantOf(architecture: string, cpuInfo: string): string {
  if (architecture === 'arm') {
    const level = Number(/^CPU architecture\s*:\s*(\d+)/m.exec(cpuInfo)?.[1] ?? 7)
    return `v${Math.min(level, 7)}`
  }
  if (architecture !== 'amd64') return ''
  const flags = new Set((/^flags\s*:(.*)$/m.exec(cpuInfo)?.[1] ?? '').split(' '))
  const missing = AMD64_LEVELS.findIndex((level) => !level.every((flag) => flags.has(flag)))
  const level = 1 + (missing < 0 ? AMD64_LEVELS.length : missing)
  return level === 1 ? '' : `v${level}`
}

let known: ImagePlatform | null = null

/** The best platform that this host can run. It is chosen from an index when the user asks for none. */
export function runnablePlatform(): ImagePlatform {
  if (known) return known
  const host = hostPlatform()
  const variant = variantOf(host.architecture, readFileSync('/proc/cpuinfo', 'latin1'))
  known = variant ? { ...host, variant } : host
  return known
}

const ALIASES: ReadonlyMap<string, readonly [string, string?]> = new Map([
  ['aarch64', ['arm64']],
  ['armel', ['arm', 'v6']],
  ['armhf', ['arm', 'v7']],
  ['i386', ['386']],
  ['x86-64', ['amd64']],
  ['x86_64', ['amd64']],
])
const DEFAULT_VARIANTS: ReadonlyMap<string, string> = new Map([
  ['amd64', 'v1'],
  ['arm', 'v7'],
  ['arm64', 'v8'],
])

/**
 * "ARCHITECTURE/VARIANT" in one form for all spellings. A missing variant is v8 for arm64, v7 for arm and v1 for amd64.
 */
function kindOf({ architecture, variant }: Partial<ImagePlatform>): string {
  const lower = String(architecture ?? '').toLowerCase()
  const [name, own] = ALIASES.get(lower) ?? [lower]
  const normalized = variant && /^\d/.test(variant) ? `v${variant}` : variant
  return `${name}/${own ?? (normalized || DEFAULT_VARIANTS.get(name) || '')}`
}

/**
 * Everything that runs on a platform, best first, in containerd's order. Each level runs the lower ones, amd64 runs
 * 386, and arm64 runs arm.
 */
function runnableOn(platform: ImagePlatform): string[] {
  const kind = kindOf(platform)
  const [name = '', variant = ''] = kind.split('/')
  const level = Number(/^v(\d+)/.exec(variant)?.[1] ?? 0)
  const down = (to: string, from: number, least: number): string[] =>
    Array.from({ length: Math.max(0, from - least + 1) }, (_, i) => `${to}/v${from - i}`)
  if (name === 'amd64') return [kind, ...down('amd64', level - 1, 1), '386/']
  if (name === 'arm64') return [kind, ...down('arm64', level - 1, 8), ...down('arm', 8, 5)]
  if (name === 'arm') return [kind, ...down('arm', level - 1, 5)]
  return [kind]
}

/** Whether an image for the platform `have` runs on `want`, such as 386 on amd64, or a lower level on a higher one. */
export const runsOn = (have: ImagePlatform, want: ImagePlatform): boolean =>
  have.os === want.os && runnableOn(want).includes(kindOf(have))

/** Whether both name the same platform, in any spelling. */
export const isSamePlatform = (a: ImagePlatform, b: ImagePlatform): boolean => a.os === b.os && kindOf(a) === kindOf(b)

/** dockerd's message for an image that only exists for other platforms. */
export const otherPlatform = (reference: string, have: ImagePlatform, wanted: ImagePlatform): string =>
  `image with reference ${reference} was found but its platform (${platformString(have)}) does not match the specified platform (${platformString(wanted)})`

/** Whether an entry can be an image. An index may also list signatures, SBOMs and the like. */
const mayBeImage = (d: Descriptor): boolean =>
  !('artifactType' in d) &&
  (isIndexType(d.mediaType) || d.mediaType === MEDIA.ociManifest || d.mediaType === MEDIA.dockerManifest)

/**
 * The best entry for a platform; null if there is none. As with dockerd, entries without a platform come last.
 * Attestations have the platform unknown/unknown and never match.
 */
export function choosePlatform(index: ManifestIndex, want: ImagePlatform): Descriptor | null {
  const wanted = runnableOn(want)
  let best: { readonly descriptor: Descriptor; readonly rank: number } | null = null
  for (const descriptor of index.manifests) {
    const { platform } = descriptor
    const rank = platform ? (platform.os === want.os ? wanted.indexOf(kindOf(platform)) : -1) : wanted.length
    if (rank < 0 || (!platform && !mayBeImage(descriptor))) continue
    if (best === null || rank < best.rank) best = { descriptor, rank }
  }
  return best?.descriptor ?? null
}
