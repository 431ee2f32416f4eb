import { createReadStream, lstatSync, readFileSync, realpathSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { createGunzip } from 'node:zlib'
import { invalid } from '../common/errors.js'

/** The largest file that is read at once. */
const WHOLE_BYTES_MAX = 1 << 20
/** Small pieces are combined into chunks of this size. */
const CHUNK_BYTES = 1 << 20

/**
 * What dockerd keeps of a layer's tar beside its unpacked files (tar-split.json.gz): a JSON object a line, in the order of the
 * tar. Type 2 is a stretch of the tar itself, headers and padding; type 1 stands for a file's contents, if it has any.
 */
interface Entry {
  readonly type: 1 | 2
  readonly name?: string
  /** The name in base64, if it is not UTF-8. */
  readonly name_raw?: string
  readonly size?: number
  readonly payload: string | null
}

async function* entries(path: string): AsyncGenerator<Entry> {
  const damaged = (cause: unknown): Error =>
    invalid('damagedLayer', `${path} is damaged: ${(cause as Error).message}`, { path }, { cause })
  const file = createReadStream(path)
  const plain = file.pipe(createGunzip())
  file.on('error', (e) => plain.destroy(e))
  let rest = ''
  try {
    for await (const chunk of plain.setEncoding('utf8')) {
      const lines = (rest + (chunk as string)).split('\n')
      rest = lines.pop()!
      for (const line of lines) if (line !== '') yield JSON.parse(line) as Entry
    }
    if (rest.trim() !== '') yield JSON.parse(rest) as Entry
  } catch (e) {
    if (e instanceof SyntaxError || /^Z_|^ERR_/.test((e as NodeJS.ErrnoException).code ?? '')) throw damaged(e)
    throw e
  } finally {
    file.destroy()
  }
}

/** The number of bytes that `assembleTar` yields. */
export async function tarBytes(split: string): Promise<number> {
  let bytes = 0
  for await (const e of entries(split))
    bytes += e.type === 2 ? Buffer.byteLength(e.payload ?? '', 'base64') : (e.size ?? 0)
  return bytes
}

/** Restores exactly the tar that a layer was unpacked from. `root` has its unpacked files. */
export async function* assembleTar(split: string, root: string): AsyncGenerator<Uint8Array> {
  const files = new Files(await realpath(root))
  let pieces: Uint8Array[] = []
  let gathered = 0
  for await (const e of entries(split)) {
    const name = e.name_raw ? Buffer.from(e.name_raw, 'base64') : Buffer.from(e.name ?? '')
    const source = e.type === 2 ? [Buffer.from(e.payload ?? '', 'base64')] : e.size ? files.read(name, e.size) : []
    for await (const piece of source) {
      pieces.push(piece)
      gathered += piece.length
      if (gathered < CHUNK_BYTES) continue
      yield Buffer.concat(pieces, gathered)
      pieces = []
      gathered = 0
    }
  }
  if (gathered > 0) yield Buffer.concat(pieces, gathered)
}

/**
 * Reads the files of an unpacked layer. Links are never followed, since they may come from the image. Small files are
 * read synchronously: there are tens of thousands, and each would otherwise take several turns of the event loop.
 */
class Files {
  /** Directories that were checked last, since entries of the same directory follow each other. */
  readonly #known = new Map<string, boolean>()

  constructor(private readonly root: string) {}

  async *read(name: Buffer, size: number): AsyncGenerator<Uint8Array> {
    const path = Buffer.concat([Buffer.from(`${this.root}/`), name])
    const shown = path.toString()
    const damaged = (why: string): Error =>
      invalid('damagedLayer', `${shown} ${why}: the layer is not as it was unpacked`, { path: shown })
    const found = lstatSync(path, { throwIfNoEntry: false })
    if (!found || !this.#isInside(path)) throw damaged('is missing')
    if (!found.isFile() || found.size !== size) throw damaged(`is not a file of ${size} bytes`)
    if (size <= WHOLE_BYTES_MAX) {
      yield readFileSync(path)
      return
    }
    let read = 0
    for await (const chunk of createReadStream(path, { highWaterMark: CHUNK_BYTES })) {
      read += (chunk as Buffer).length
      yield chunk as Buffer
    }
    if (read !== size) throw damaged(`changed while it was read`)
  }

  #isInside(path: Buffer): boolean {
    // Each byte becomes one character, so that names in any encoding can be compared.
    const directory = path.subarray(0, path.lastIndexOf('/')).toString('latin1')
    let inside = this.#known.get(directory)
    if (inside === undefined) {
      // The directory exists, since the file in it does.
      const real = realpathSync(Buffer.from(directory, 'latin1'), { encoding: 'buffer' })
      const root = Buffer.from(this.root).toString('latin1')
      inside = `${real.toString('latin1')}/`.startsWith(`${root}/`)
      if (this.#known.size > 1000) this.#known.clear()
      this.#known.set(directory, inside)
    }
    return inside
  }
}
