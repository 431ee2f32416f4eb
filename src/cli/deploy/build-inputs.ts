// The digest of a build's inputs (docs/internals/image-distribution.md, "Builds of a project"). It is the same for two
// clones of a project, wherever they are and whatever times and owners their files have.
import { createHash, type Hash } from 'node:crypto'
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { FileStat } from '#proto/buildkit'
import { kindOf } from '../../buildkit/wire/file-mode.js'
import { readFileText } from '../../common/file-text.js'
import { ignoreMatcher, isIgnored, readIgnoreFile } from '../../common/path-patterns.js'
import { contextService, imageOf, type Project } from '../../compose/index.js'
import { excludePatterns } from '../build/exclude-patterns.js'
import { walkDirectory } from '../build/send-directory.js'
import { contextSourcesOf, imagesOfDockerfile } from '../compose/dockerfile-images.js'
import { SHOAL_FILE_PATTERNS } from './load.js'
import type { SourceRoot } from './source-migrations.js'

/** A larger context gets no digest. The build reads only what it copies, which may be far less. */
const CONTEXT_BYTES_MAX = 2 * 1024 ** 3
const CONTEXT_ENTRIES_MAX = 500_000

export type Build = NonNullable<Project['services'][string]['build']>

/** Returns the digest of the image that a build would use for this name. `pulls`: whether it ignores local images. */
export type ResolveBase = (name: string, pulls: boolean) => Promise<string>

/** Returns the digest of the inputs of a service's build; "" if only the builder can tell whether they have changed. `omitted` are the absolute paths of the files that the build does not get. */
export async function buildInputsDigest(
  p: Project,
  service: string,
  resolveBase: ResolveBase,
  onBackupKey?: (path: string) => void,
  omitted: readonly string[] = [],
): Promise<string> {
  const { build, platform = p.platform } = p.services[service]!
  const { context = '', dockerfile = 'Dockerfile', additional_contexts: named = {}, ...options } = build!
  if (!context.startsWith('/') || options.no_cache || options.no_cache_filter?.length) return ''
  const args = Object.fromEntries(Object.entries(options.args ?? {}).map(([k, v]) => [k, v ?? process.env[k]]))
  const hash = createHash('sha256')
  // As for the build cache, credentials and the locations of caches do not count.
  addValue(hash, { ...options, args, platform, ssh: null, cache_from: null, cache_to: null })
  try {
    const path = resolve(context, dockerfile)
    const text = options.dockerfile_inline ?? readFileText(path)
    const bases = imagesOfDockerfile(text, args)
    if (!bases) return ''
    addValue(hash, text)
    addDirectory(hash, context, ownPatternsOf(build!), { onBackupKey, omitted })
    const images = bases.filter((name) => !Object.hasOwn(named, name))
    for (const [name, source] of Object.entries(named).sort()) {
      addValue(hash, name)
      const base = contextService(source)
      if (source.startsWith('/')) addDirectory(hash, source, null, { onBackupKey, omitted })
      else if (base !== null) images.push(imageOf(p, base))
      else if (source.startsWith('docker-image://')) images.push(source.slice('docker-image://'.length))
      else return ''
    }
    for (const name of images)
      addValue(hash, [name, name.includes('@') ? '' : await resolveBase(name, Boolean(options.pull))])
  } catch {
    // The build reports the error, if it needs that file or image.
    return ''
  }
  return `sha256:${hash.digest('hex')}`
}

function addValue(hash: Hash, value: unknown): void {
  const sorted = (_: string, item: unknown): unknown => {
    if (typeof item === 'bigint') return String(item)
    const isObject = item !== null && typeof item === 'object' && !Array.isArray(item)
    return isObject ? Object.fromEntries(Object.entries(item).sort(([a], [b]) => (a < b ? -1 : 1))) : item
  }
  hash.update(`${JSON.stringify(value, sorted)}\n`)
}

const patternsIn = (path: string): string[] | null => (existsSync(path) ? readIgnoreFile(readFileText(path)) : null)

/** Returns the patterns of a Dockerfile's own ignore file, which the classic builder does not read. */
const ownPatternsOf = ({ context = '', dockerfile = 'Dockerfile', dockerfile_inline }: Build): string[] | null =>
  dockerfile_inline || process.env.DOCKER_BUILDKIT === '0'
    ? null
    : patternsIn(`${resolve(context, dockerfile)}.dockerignore`)

const ignorePatterns = (root: string, ownPatterns: readonly string[] | null): readonly string[] =>
  ownPatterns ?? patternsIn(join(root, '.dockerignore')) ?? []

/** Returns a directory with the patterns of the files that a build does not get from it. */
export const contextRoot = (path: string, ownPatterns: readonly string[] | null = null): SourceRoot => ({
  path,
  exclude: [...ignorePatterns(path, ownPatterns), '.git', ...SHOAL_FILE_PATTERNS],
})

/** Returns the directories of the checkout that a build gets. */
export const localContexts = (build: Build): SourceRoot[] => [
  ...(build.context?.startsWith('/') ? [contextRoot(build.context, ownPatternsOf(build))] : []),
  ...Object.values(build.additional_contexts ?? {}).flatMap((source) =>
    source.startsWith('/') ? contextRoot(source) : [],
  ),
]

/**
 * Returns a test for the relative paths of a build's context `root` that its Dockerfile may copy, or below which it may copy
 * something. All may be copied of an additional context, and if the Dockerfile cannot be read.
 */
export function copiedPaths(build: Build, root: string): (name: string) => boolean {
  const { context = '', dockerfile = 'Dockerfile', dockerfile_inline } = build
  try {
    const sources =
      root === context ? contextSourcesOf(dockerfile_inline ?? readFileText(resolve(context, dockerfile))) : ['.']
    const patterns = sources.map((source) => resolve('/', source).slice(1) || '**')
    const isCopied = ignoreMatcher(patterns)
    return (name) => name === '' || isCopied(name) || patterns.some((pattern) => pattern.startsWith(`${name}/`))
  } catch {
    return () => true
  }
}

/** Adds the names, modes, link targets and contents of what a build can copy. @throws if not all of that can be read */
function addDirectory(
  hash: Hash,
  root: string,
  ownPatterns: readonly string[] | null,
  {
    onBackupKey,
    omitted,
  }: { readonly onBackupKey: ((path: string) => void) | undefined; readonly omitted: readonly string[] },
): void {
  const exclude = [...contextRoot(root, ownPatterns).exclude, ...excludePatterns(root, omitted)]
  const files = walkDirectory(root, { include: [], exclude, follow: [] }, onBackupKey)
  const total = { entries: 0, bytes: 0 }
  for (const { path, mode, link } of files.entries as Iterable<FileStat>) {
    const name = Buffer.from(path).toString('latin1')
    const kind = kindOf(mode)
    // Of the names of a hard link, only the first has its size in the list.
    const stats = kind === 'file' ? statSync(Buffer.concat([Buffer.from(`${root}/`), path])) : null
    const size = stats?.isFile() ? stats.size : 0
    total.bytes += size
    if (++total.entries > CONTEXT_ENTRIES_MAX || total.bytes > CONTEXT_BYTES_MAX) throw new Error('too large')
    addValue(hash, kind === 'link' ? [name, Buffer.from(link).toString('latin1')] : [name, mode, size])
    let unread = size
    for (const chunk of size > 0 ? (files.read(name) as Iterable<Uint8Array>) : []) {
      hash.update(chunk)
      unread -= chunk.length
    }
    if (unread !== 0) throw new Error(`failed to read ${name}`)
  }
  addValue(hash, isIgnored('.git/HEAD', ignorePatterns(root, ownPatterns)) ? null : gitState(join(root, '.git')))
}

/** The commit and the names of the tags, from which builds derive versions. The files of two clones always differ. */
function gitState(directory: string): string[] | null {
  const read = (name: string): string => (existsSync(join(directory, name)) ? readFileText(join(directory, name)) : '')
  const head = read('HEAD').trim()
  if (head === '') return null
  const packed = read('packed-refs')
    .split('\n')
    .map((line) => line.split(' '))
  const branch = /^ref: (.*)/.exec(head)?.[1]
  const commit = branch ? read(branch).trim() || packed.find(([, name]) => name === branch)?.[0] : head
  if (!commit) throw new Error('the commit is unknown')
  const tagsDirectory = join(directory, 'refs/tags')
  const tags = [
    ...(existsSync(tagsDirectory) ? readdirSync(tagsDirectory) : []),
    ...packed.flatMap(([, name = '']) => /^refs\/tags\/([^/]*)/.exec(name)?.[1] ?? []),
  ]
  return [commit, ...[...new Set(tags)].sort()]
}
