import { addAbortListener } from 'node:events'
import { createReadStream } from 'node:fs'
import { chmod, lstat, open, readdir, writeFile } from 'node:fs/promises'
import { basename, join, posix, relative } from 'node:path'
import { internal, matchesPattern, ShoalError } from '../../../common/index.js'
import { resolveInRoot } from '../../../engine/index.js'
import { type LayerDraft, type Owner, openDetachedMount, treePaths } from '../../../runtime/index.js'
import type { CopyStep, StepIndex } from '../../graph.js'
import { findOwner, primaryGroupOf } from '../../owner.js'
import { contentDigest, type PathItem, parentsArgs, selectionArgs } from '../content-hash.js'
import type { SolverDeps, StepRun } from '../deps.js'
import { digestOfJson, EMPTY, type Tree } from '../tree.js'

/**
 * Files are hard-linked from this size on. Smaller ones are copied, as docker does, because some programs check the
 * link count: cron ignores a crontab with more than one, and `cp` refuses to copy a file onto a link to itself.
 */
const LINKS = `--links=${1024 * 1024}`

/** Finds the result of a step, by its position in the plan. */
export type Inputs = (index: StepIndex | null) => Tree

/** The cache key of a COPY: content, modes and names of the files, but not their source. */
export async function copyKey(parts: SolverDeps, step: CopyStep, inputs: Inputs): Promise<string> {
  const items = await Promise.all(
    step.items.map(async (item) =>
      item.type === 'content'
        ? item
        : { ...item, path: basename(item.path), from: await contentDigest(parts, inputs(item.from), item) },
    ),
  )
  const { destination, chown, chmod: mode } = step
  const base = inputs(step.base)
  if (!step.isLink) return digestOfJson(['copy', base.id, items, destination, chown, mode])
  // With --link, the base only matters in two ways: for the directories that the layer repeats, and for looking up
  // names of owners.
  const isNumeric = /^(?:\d+(?::\d+)?)?$/.test(chown ?? '')
  const place = await destinationKey(parts, base, destination)
  return digestOfJson(['link', place, isNumeric ? '' : base.id, items, destination.endsWith('/'), chown, mode])
}

async function destinationKey(parts: SolverDeps, base: Tree, destination: string): Promise<object> {
  if (base.layers.length === 0) return { path: posix.normalize(`/${destination}`).replace(/^\/|\/$/g, ''), like: '' }
  const { path, like } = await parts.store.tool.run('place', [...lowerArgs(parts, base), '--to', destination])
  return { path, like }
}

/** Executes a COPY or ADD into the draft. */
export async function copy(o: StepRun, step: CopyStep, inputs: Inputs, draft: LayerDraft): Promise<void> {
  const { parts } = o
  const base = inputs(step.base)
  const owner = step.chown === null ? null : await ownerOrRoot(o, base, step.chown)
  const below = lowerArgs(parts, base)
  const into = [
    ...['--root', draft.path, ...below, '--to', step.destination, LINKS],
    ...(owner ? ['--owner', `${owner.uid}:${owner.gid}`] : []),
    ...(step.chmod ? ['--mode', step.chmod] : []),
  ]
  for (const spec of step.items) {
    o.signal.throwIfAborted()
    if (spec.type === 'content') {
      await writeContent(parts, spec, into)
      continue
    }
    const tree = inputs(spec.from)
    for (const item of await splitArchives(parts, tree, spec))
      if (!item.unpacks || !(await unpack(o, { item, tree, base, step, owner, draft })))
        await copyItem(parts, tree, item, into)
  }
}

/** The arguments for the layers below a new one; empty for the first. */
const lowerArgs = (parts: SolverDeps, base: Tree): string[] =>
  base.layers.length === 0 ? [] : treePaths(parts.store, base.layers).flatMap((path) => ['--lower', path])

async function copyItem(parts: SolverDeps, tree: Tree, item: PathItem, into: readonly string[]): Promise<void> {
  const args = [...into, '--contents', ...selectionArgs(parts, tree, item), ...parentsArgs(item), '--', item.path]
  await parts.store.tool.run('copy', args)
}

/** Copies the file of a heredoc. For this it is written into a tree of its own. */
async function writeContent(
  parts: SolverDeps,
  item: { readonly name: string; readonly content: string },
  into: readonly string[],
): Promise<void> {
  const draft = await parts.cache.layers.begin()
  try {
    await writeFile(join(draft.path, item.name), item.content, { mode: 0o644 })
    await chmod(join(draft.path, item.name), 0o644)
    await parts.store.tool.run('copy', [...into, '--from', draft.path, '--', item.name])
  } finally {
    await parts.cache.layers.discard(draft)
  }
}

/** Resolves `--chown`. A single number is both uid and gid. A single name means the user with its primary group. */
async function ownerOf(parts: SolverDeps, base: Tree, text: string): Promise<Owner> {
  const [user = '', group] = text.split(':')
  const isNumeric = /^\d+$/.test(user)
  if (isNumeric && /^\d*$/.test(group ?? '')) return { uid: Number(user), gid: Number(group || user) }
  return withView(parts, base, async (root) =>
    group ? findOwner(root, `${user || 0}:${group}`) : findOwner(root, `${user}:${await primaryGroupOf(root, user)}`),
  )
}

/** The same for COPY, where names that the image lacks mean root, as with docker. A warning is printed. */
async function ownerOrRoot(o: StepRun, base: Tree, text: string): Promise<Owner> {
  try {
    return await ownerOf(o.parts, base, text)
  } catch (caught) {
    const { code, fields } = ShoalError.from(caught)
    if (code !== 'unknownOwner') throw caught
    o.onOutput('stderr', Buffer.from(`--chown: ${fields.name} not found in the image, using root (0)\n`))
    const known = text.split(':').map((name) => (name === fields.name ? '0' : name))
    return ownerOrRoot(o, base, known.join(':'))
  }
}

/** Calls `fn` with a read-only directory that has the merged tree. */
export async function withView<T>(parts: SolverDeps, tree: Tree, fn: (root: string) => Promise<T>): Promise<T> {
  const paths = treePaths(parts.store, tree.layers)
  if (paths.length === 1) return fn(paths[0]!)
  const lower = paths.flatMap((path) => ['--lower', path])
  const { process, root } = await openDetachedMount(parts.store.tool, lower)
  try {
    return await fn(root)
  } finally {
    await process.finish()
  }
}

/** The first bytes of compressed files in hexadecimal, and the position in a tar of the word that identifies it. */
const MAGIC = ['1f8b', '425a68', 'fd377a585a00', '28b52ffd']
const TAR_MAGIC_AT = 257

/** If wildcards of ADD match an archive, each matching name becomes an item of its own. */
async function splitArchives(parts: SolverDeps, tree: Tree, item: PathItem): Promise<readonly PathItem[]> {
  if (!item.unpacks || !item.hasWildcards) return [item]
  return withView(parts, tree, async (root) => {
    const names = await expandWildcards(root, item.path)
    for (const name of names) {
      const path = await resolveInRoot(root, name)
      if ((await lstat(path)).isFile() && (await looksLikeArchive(path)))
        return names.map((one) => ({ ...item, path: one, hasWildcards: false }))
    }
    return [item]
  })
}

/** The names in a tree that match a pattern of ADD, sorted. */
async function expandWildcards(root: string, pattern: string): Promise<string[]> {
  let found = ['']
  for (const part of pattern.split('/')) {
    const next: string[] = []
    for (const folder of found) {
      const names = await readdir(await resolveInRoot(root, folder)).catch(() => []) // not a directory
      next.push(...names.filter((name) => matchesPattern(part, name)).map((name) => posix.join(folder, name)))
    }
    found = next.sort()
  }
  return found
}

async function looksLikeArchive(path: string): Promise<boolean> {
  await using file = await open(path)
  const { buffer, bytesRead } = await file.read(Buffer.alloc(512), 0, 512, 0)
  const hex = buffer.subarray(0, bytesRead).toString('hex')
  return MAGIC.some((m) => hex.startsWith(m)) || buffer.toString('latin1', TAR_MAGIC_AT, TAR_MAGIC_AT + 5) === 'ustar'
}

/** Unpacks an archive for ADD. Returns false if the file is none and must be copied. */
async function unpack(
  { parts, signal }: StepRun,
  o: {
    readonly item: PathItem
    readonly tree: Tree
    readonly base: Tree
    readonly step: CopyStep
    readonly owner: Owner | null
    readonly draft: LayerDraft
  },
): Promise<boolean> {
  const { tool } = parts.store
  return withView(parts, o.tree, async (from) => {
    const path = await resolveInRoot(from, o.item.path)
    const found = await lstat(path).catch(() => null)
    if (!found?.isFile() || !(await looksLikeArchive(path)) || !(await tool.isTar(from, relative(from, path))))
      return false
    const owner = o.owner ?? { uid: 0, gid: 0 }
    const to = o.step.destination.replace(/\/*$/, '/')
    const directory = ['--root', o.draft.path, ...lowerArgs(parts, o.base), '--to', to]
    await tool.run('copy', [...directory, '--owner', `${owner.uid}:${owner.gid}`])
    // Names in an archive may go through links of the base, so it is unpacked into the merged tree.
    const lower = treePaths(parts.store, o.base.layers).flatMap((p) => ['--lower', p])
    const { process, root } = await openDetachedMount(tool, [...lower, '--upper', o.draft.path, '--work', o.draft.work])
    try {
      const inside = relative(root, await resolveInRoot(root, to))
      signal.throwIfAborted()
      const applier = tool.apply({ root, path: inside, plain: true })
      // A small archive can expand to any size.
      using _listener = addAbortListener(signal, () => void applier.kill())
      await applier.consume(createReadStream(path))
    } finally {
      await process.finish()
    }
    return true
  })
}

/** Creates the directory for WORKDIR, and missing ones above it. */
export async function createWorkdir(
  parts: SolverDeps,
  o: { readonly base: Tree; readonly path: string; readonly user: string; readonly draft: LayerDraft },
): Promise<void> {
  const nobody = { uid: 0, gid: 0 }
  // The user may not exist in the tree yet. This is no error, as only commands need the user.
  const unlessUnknown = (caught: unknown): Owner => {
    if (['badOwner', 'unknownOwner'].includes(ShoalError.from(caught).code)) return nobody
    throw caught
  }
  const owner = o.user === '' ? nobody : await ownerOf(parts, o.base, o.user).catch(unlessUnknown)
  const args = ['--root', o.draft.path, ...lowerArgs(parts, o.base), '--to', `${o.path.replace(/\/*$/, '')}/`]
  await parts.store.tool.run('copy', [...args, '--owner', `${owner.uid}:${owner.gid}`])
}

/** Copies files from a client or server into a layer that can be part of an image. */
export async function copyAsBase(parts: SolverDeps, source: Tree, draft: LayerDraft): Promise<void> {
  if (!source.isSource) throw internal('noSource', 'only a source tree can be copied as a base')
  const item = { path: '', hasWildcards: false, exclude: [] }
  const from = selectionArgs(parts, source.layers.length === 0 ? EMPTY : source, item)
  await parts.store.tool.run('copy', ['--root', draft.path, '--to', '/', LINKS, ...from, '--', '.'])
}

/** Formats the error of a COPY as docker does. */
export const copyError = (caught: unknown): unknown => {
  const e = ShoalError.from(caught)
  if (e.code !== 'layerTool') return caught
  const path = String(e.fields.path ?? '')
  const message = e.message.replace(/: [^:]* \([^()]*\)$/, '')
  return new ShoalError(e.kind, 'copyFailed', path ? `${message}: /${path}` : message, e.fields, { cause: caught })
}
