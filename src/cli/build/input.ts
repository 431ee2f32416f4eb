import { existsSync, lstatSync, mkdtempSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { readStreamBounded } from '../../common/bounded-read.js'
import { TEXT_FILE_BYTES_MAX } from '../../common/file-text.js'
import { Exit } from '../command.js'
import { HEAD_BYTES, isArchive, isRemote } from './build-context.js'

/** What PATH and --file mean, in the engine's terms. */
export interface BuildInput {
  readonly attributes: Readonly<Record<string, string>>
  readonly folders: ReadonlyMap<string, string>
  readonly uploads: ReadonlyMap<string, Readable>
  readonly close: () => void
}

/** The name under which an engine asks for a tar from standard input. */
const UPLOAD = 'stdin'

/** Opens a build's input. `path` is a directory, a URL, or - for a tar or a Dockerfile on standard input. */
export async function openInput(path: string, file: string, stdin: Readable): Promise<BuildInput> {
  const none = { uploads: new Map<string, Readable>(), close: () => {} }
  if (path === '-') {
    if (file === '-') throw new Exit(1, "invalid argument: can't use stdin for both build context and dockerfile")
    return fromInput(stdin, file)
  }
  if (isRemote(path)) {
    if (file === '-') throw new Exit(1, 'cannot read the Dockerfile of a remote context from stdin: specify its path')
    return { ...none, attributes: { context: path, ...(file ? { filename: file } : {}) }, folders: new Map() }
  }
  if (!existsSync(path)) throw new Exit(1, `unable to prepare context: path ${JSON.stringify(path)} not found`)
  if (!statSync(path).isDirectory())
    throw new Exit(1, `unable to prepare context: context must be a directory: ${path}`)
  const context = realpathSync(path)
  if (file !== '-') {
    const { folder, name } = locateDockerfile(file || join(context, 'Dockerfile'))
    return {
      ...none,
      attributes: { filename: name },
      folders: new Map([...pair('context', context), ...pair('dockerfile', folder)]),
    }
  }
  const written = writeTempDockerfile(await readDockerfile(stdin))
  return { ...none, ...written, folders: new Map([['context', context], ...written.folders]) }
}

const pair = (name: string, folder: string): [string, string][] => [[name, folder]]

/** Writes a Dockerfile from standard input to a temporary directory. */
function writeTempDockerfile(text: Buffer): Pick<BuildInput, 'attributes' | 'folders' | 'close'> {
  const folder = mkdtempSync(join(tmpdir(), 'shoal-build-'))
  writeFileSync(join(folder, 'Dockerfile'), text)
  return {
    attributes: { filename: 'Dockerfile' },
    folders: new Map([['dockerfile', folder]]),
    close: () => rmSync(folder, { recursive: true, force: true }),
  }
}

const readDockerfile = (from: AsyncIterable<unknown>): Promise<Buffer> =>
  readStreamBounded(from, TEXT_FILE_BYTES_MAX, 'Dockerfile on stdin')

async function fromInput(stdin: Readable, file: string): Promise<BuildInput> {
  const input = stdin[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  for (let isOver = false; head.length < HEAD_BYTES && !isOver;) {
    const next = await input.next()
    isOver = next.done === true
    if (!isOver) head = Buffer.concat([head, Buffer.from(next.value as Buffer)])
  }
  if (head.length === 0) throw new Exit(1, 'failed to peek context header from STDIN: EOF')
  const whole = async function* (): AsyncGenerator<Buffer> {
    yield head
    for (let next = await input.next(); !next.done; next = await input.next()) yield next.value as Buffer
  }
  if (!isArchive(head)) {
    const written = writeTempDockerfile(await readDockerfile(whole()))
    // The build's context is empty.
    const folder = mkdtempSync(join(tmpdir(), 'shoal-build-'))
    return {
      ...written,
      uploads: new Map(),
      folders: new Map([['context', folder], ...written.folders]),
      close: () => {
        written.close()
        rmSync(folder, { recursive: true, force: true })
      },
    }
  }
  const body = new PassThrough()
  const pump = async (): Promise<void> => {
    for await (const piece of whole())
      if (!body.write(piece)) await new Promise((resolve) => body.once('drain', resolve).once('close', resolve))
    body.end()
  }
  pump().catch((e: Error) => body.destroy(e))
  return {
    attributes: { context: `http://buildkit-session/${UPLOAD}`, ...(file ? { filename: file } : {}) },
    folders: new Map(),
    uploads: new Map([[`/${UPLOAD}`, body]]),
    close: () => body.destroy(),
  }
}

/** The directory and base name of a Dockerfile, after following a symlink. */
function locateDockerfile(file: string): { readonly folder: string; readonly name: string } {
  const path = resolve(file)
  const place = lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? realpathSync(path) : path
  if (!existsSync(dirname(place)))
    throw new Exit(
      1,
      `failed to read dockerfile: open ${join(dirname(path), basename(path))}: no such file or directory`,
    )
  return { folder: dirname(place), name: basename(place) }
}
