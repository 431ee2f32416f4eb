import { createHash } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import { chmod, chown, utimes } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { invalid, ShoalError } from '../../../common/index.js'
import { getRemote, type OptionalProxy, type RemoteFile } from '../../context/remote.js'
import type { HttpStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import { digestOfJson, type Tree } from '../tree.js'

/** The URL of a file that the client got from its standard input. */
const UPLOAD = /^https?:\/\/buildkit-session\/([^/]+)$/

/** The keys of a cached file's notes in `CacheMetadata.contents`. */
const [DIGEST, ETAG, MODIFIED] = ['digest', 'etag', 'last-modified']

const treeOf = (id: string): Tree => ({ id: digestOfJson([id]), layers: [{ cached: id }], isSource: true })

/**
 * Gets a file from a server as a tree with only that file. A cached one is used if its checksum is the wanted one, or
 * if the server says that it has not changed.
 */
export async function fetchFile(
  o: StepRun,
  step: HttpStep,
  onBytes: (bytes: number) => void,
  proxy: OptionalProxy,
): Promise<Tree> {
  const { cache } = o.parts
  const { url, filename, mode, uid, gid, checksum } = step
  // The name may come from a graph that a client has made, so it cannot be trusted.
  if (filename !== basename(filename) || /^\.{0,2}$|\0/.test(filename))
    throw invalid('badFilename', `"${filename}" is not a valid file name for ${url}`, { url })
  const upload = UPLOAD.exec(url)
  const key = `http:${digestOfJson([url, filename, mode, uid, gid])}`
  const known = upload || step.ignoreCache ? null : cache.find(key)
  const noted = (what: string): string => (known === null ? '' : (cache.contentOf(known, what) ?? ''))
  if (known !== null && checksum !== null && checksum === noted(DIGEST)) return treeOf(known)
  const headers: Record<string, string> = {}
  if (noted(ETAG)) headers['if-none-match'] = noted(ETAG)
  else if (noted(MODIFIED)) headers['if-modified-since'] = noted(MODIFIED)
  const file = upload
    ? uploaded(o.client.upload(upload[1]!))
    : await getRemote(url, o.signal, o.parts.scope?.diskBytes, { headers, proxy }).catch(explain)
  if (known !== null && file.isUnchanged) {
    check(step, noted(DIGEST))
    return treeOf(known)
  }
  const draft = await cache.layers.begin()
  try {
    const path = join(draft.path, filename)
    const digest = await write(file.body, path, o.signal, onBytes)
    check(step, digest)
    await chown(path, uid, gid)
    await chmod(path, mode)
    await utimes(path, file.modifiedMs / 1000, file.modifiedMs / 1000)
    const id = await cache.commit(draft, { type: 'regular', description: url, key: upload ? null : key, parents: [] })
    cache.setContent(id, DIGEST, digest)
    if (file.etag) cache.setContent(id, ETAG, file.etag)
    if (file.modifiedMs > 0) cache.setContent(id, MODIFIED, new Date(file.modifiedMs).toUTCString())
    return treeOf(id)
  } catch (caught) {
    await cache.layers.discard(draft)
    throw caught
  }
}

const uploaded = (body: Readable): Pick<RemoteFile, 'body' | 'modifiedMs' | 'isUnchanged' | 'etag'> => ({
  body,
  modifiedMs: 0,
  isUnchanged: false,
  etag: '',
})

/** Writes the file and resolves with its digest. */
async function write(
  body: Readable,
  path: string,
  signal: AbortSignal,
  onBytes: (bytes: number) => void,
): Promise<string> {
  const sum = createHash('sha256')
  let bytes = 0
  const watched = async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      sum.update(chunk)
      bytes += chunk.length
      onBytes(bytes)
      yield chunk
    }
  }
  await pipeline(body, watched, createWriteStream(path), { signal })
  return `sha256:${sum.digest('hex')}`
}

function check({ checksum, url }: HttpStep, digest: string): void {
  if (checksum && checksum !== digest)
    throw invalid('digestMismatch', `digest mismatch ${digest}: ${checksum}`, { url })
}

function explain(caught: unknown): never {
  const { kind, code, message, fields } = ShoalError.from(caught)
  const why = fields.status === undefined ? message : `invalid response status ${fields.status}`
  throw new ShoalError(kind, code, `failed to load cache key: ${why}`, fields, { cause: caught })
}
