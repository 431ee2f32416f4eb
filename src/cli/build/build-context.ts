import { createReadStream, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, isAbsolute, join, relative, resolve } from 'node:path'
import { PassThrough, type Readable, Transform } from 'node:stream'
import { createGzip } from 'node:zlib'
import { pack } from 'tar-stream'
import { readStreamBounded } from '../../common/bounded-read.js'
import { readFileText, TEXT_FILE_BYTES_MAX } from '../../common/file-text.js'
import { ignoreMatcher, readIgnoreFile } from '../../common/path-patterns.js'
import { isBackupKeyFile, reportBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import { packPath } from '../container/copy.js'
import { excludePatterns } from './exclude-patterns.js'

/** The build context that is sent to the engine. */
export interface SentContext {
  /** A tar; null if the engine fetches `remote` itself. */
  readonly body: Readable | null
  readonly remote: string
  /** The Dockerfile's path in the context; "" for the default. */
  readonly dockerfile: string
  /** The number of bytes of `body`, once it has ended. */
  readonly count: { bytes: number }
}

interface ContextOptions {
  readonly file: string
  readonly compress: boolean
  readonly stdin: Readable
  /** Patterns that count after those of .dockerignore. */
  readonly excludes?: readonly string[]
}

/** Whether the path of a build is a URL, which the engine fetches by itself. */
export const isRemote = (path: string): boolean => /^(?:https?:\/\/|git:\/\/|github\.com\/|git@)/.test(path)

/** How many bytes are needed to tell an archive from a Dockerfile. */
export const HEAD_BYTES = 512
const ARCHIVES: readonly (readonly number[])[] = [
  [0x1f, 0x8b],
  [0x42, 0x5a, 0x68],
  [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0x00],
  [0x28, 0xb5, 0x2f, 0xfd],
]
/** Whether a file is an archive, by its first bytes. 262 bytes are enough. */
export const isArchive = (head: Buffer): boolean =>
  ARCHIVES.some((magic) => magic.every((b, i) => head[i] === b)) || head.toString('latin1', 257, 262) === 'ustar'

/** Opens the context. `path` is a directory, a URL, or - for a tar or a Dockerfile on standard input. */
export async function openContext(path: string, o: ContextOptions): Promise<SentContext> {
  if (path === '-') {
    if (o.file === '-') throw new Exit(1, "invalid argument: can't use stdin for both build context and dockerfile")
    return fromInput(o.stdin, o.file)
  }
  if (isRemote(path)) {
    if (o.file === '-') throw new Exit(1, 'cannot read the Dockerfile of a remote context from stdin: specify its path')
    return { body: null, remote: path, dockerfile: o.file, count: { bytes: 0 } }
  }
  return fromDirectory(path, o)
}

async function fromInput(stdin: Readable, file: string): Promise<SentContext> {
  const chunks: Buffer[] = []
  const body = new PassThrough()
  const input = stdin[Symbol.asyncIterator]()
  for (let next = await input.next(); !next.done; next = await input.next()) {
    chunks.push(Buffer.from(next.value as Buffer))
    if (Buffer.concat(chunks).length >= HEAD_BYTES) break
  }
  const head = Buffer.concat(chunks)
  if (head.length === 0) throw new Exit(1, 'failed to peek context header from STDIN: EOF')
  const count = { bytes: 0 }
  if (isArchive(head)) {
    body.write(head)
    const rest = async (): Promise<void> => {
      for (let next = await input.next(); !next.done; next = await input.next()) {
        if (!body.write(next.value)) await new Promise((done) => body.once('drain', done))
      }
      body.end()
    }
    rest().catch((e: Error) => body.destroy(e))
    return { body: counted(body, count), remote: '', dockerfile: file, count }
  }
  const whole = async function* (): AsyncGenerator<Buffer> {
    yield head
    yield* input
  }
  const text = await readStreamBounded(whole(), TEXT_FILE_BYTES_MAX, 'Dockerfile on stdin')
  const tar = pack()
  tar.entry({ name: 'Dockerfile', mode: 0o600 }, text)
  tar.finalize()
  return { body: counted(tar.pipe(body), count), remote: '', dockerfile: 'Dockerfile', count }
}

async function fromDirectory(path: string, o: ContextOptions): Promise<SentContext> {
  const stats = statSync(path, { throwIfNoEntry: false })
  if (!stats) throw new Exit(1, `unable to prepare context: path ${JSON.stringify(path)} not found`)
  if (!stats.isDirectory())
    throw new Exit(1, `unable to prepare context: context must be a directory: ${resolve(path)}`)
  const root = realpathSync(path)
  const ignoreFile = readIgnoreText(root)
  const patterns = [...readIgnoreFile(ignoreFile ?? ''), ...excludePatterns(root, o.excludes ?? [])]
  // The engine needs these two even if they are ignored. It removes them itself.
  const kept = new Set(['.dockerignore'])
  const outside = await outsideDockerfile(root, o)
  const dockerfile = outside ? outside.name : dockerfileIn(root, o.file)
  kept.add(dockerfile)
  const hasExceptions = patterns.some((p) => p.startsWith('!'))
  const keepsBelow = (name: string): boolean => [...kept].some((k) => k.startsWith(`${name}/`))
  const tar = pack()
  const count = { bytes: 0 }
  const isIgnored = ignoreMatcher(patterns)
  const rules = {
    isPacked: (name: string) =>
      !(outside && name === '.dockerignore') && (kept.has(name) || !isIgnored(name)) && isSent(join(root, name)),
    isEntered: (name: string) => hasExceptions || keepsBelow(name),
    owner: { uid: 0, gid: 0 },
  }
  const packing = async (): Promise<void> => {
    for (const name of readdirSync(root).sort()) await packPath(tar, join(root, name), name, { bytes: 0 }, rules)
    if (outside) {
      tar.entry({ name: outside.name, mode: 0o600 }, outside.text)
      // This hides the added files from COPY.
      tar.entry({ name: '.dockerignore', mode: 0o600 }, `${ignoreFile ?? '.dockerignore'}\n${outside.name}\n`)
    }
    tar.finalize()
  }
  packing().catch((e: Error) => tar.destroy(e))
  const plain = tar.pipe(new PassThrough())
  tar.on('error', (e) => plain.destroy(e))
  return { body: counted(o.compress ? plain.pipe(createGzip()) : plain, count), remote: '', dockerfile, count }
}

function counted(from: Readable, count: { bytes: number }): Readable {
  const to = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      count.bytes += chunk.length
      done(null, chunk)
    },
  })
  from.on('error', (e) => to.destroy(e))
  return from.pipe(to)
}

/** Whether a context can hold the file. It holds no sockets, for example, and no backup key, which is reported. */
function isSent(path: string): boolean {
  const s = lstatSync(path)
  if (isBackupKeyFile(path, s)) {
    reportBackupKeyFile(path, 'build')
    return false
  }
  return s.isFile() || s.isDirectory() || s.isSymbolicLink()
}

function readIgnoreText(root: string): string | null {
  try {
    return readFileText(join(root, '.dockerignore'))
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw new Exit(1, `error reading .dockerignore: ${(e as Error).message}`)
  }
}

/** Adds a Dockerfile from outside the context, under a name that nothing in the context has. */
async function outsideDockerfile(
  root: string,
  o: { readonly file: string; readonly stdin: Readable },
): Promise<{ name: string; text: Buffer } | null> {
  const name = unusedDockerfileName(root)
  if (o.file === '-')
    return { name, text: await readStreamBounded(o.stdin, TEXT_FILE_BYTES_MAX, 'Dockerfile on stdin') }
  if (o.file === '' || isInside(root, resolve(o.file))) return null
  try {
    return { name, text: await readStreamBounded(createReadStream(o.file), TEXT_FILE_BYTES_MAX, o.file) }
  } catch (e) {
    throw new Exit(
      1,
      `unable to prepare context: unable to open Dockerfile ${basename(o.file)}: ${(e as Error).message}`,
    )
  }
}

/** A name that is the same in each build, since it is added to .dockerignore, which COPY's cache key may include. */
function unusedDockerfileName(root: string): string {
  let name = '.dockerfile.external'
  while (lstatSync(join(root, name), { throwIfNoEntry: false })) name += '_'
  return name
}

function isInside(root: string, path: string): boolean {
  const inside = relative(root, path)
  return inside !== '' && !inside.startsWith('..') && !isAbsolute(inside)
}

function dockerfileIn(root: string, file: string): string {
  let path = file === '' ? join(root, 'Dockerfile') : resolve(file)
  if (file === '' && !statSync(path, { throwIfNoEntry: false })) {
    const lower = join(root, 'dockerfile')
    if (statSync(lower, { throwIfNoEntry: false })) path = lower
  }
  if (!lstatSync(path, { throwIfNoEntry: false }))
    throw new Exit(
      1,
      `unable to prepare context: unable to evaluate symlinks in Dockerfile path: lstat ${path}: no such file or directory`,
    )
  return relative(root, path)
}
