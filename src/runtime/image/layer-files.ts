import { createHash } from 'node:crypto'
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { extract } from 'tar-stream'
import { digestText } from '../../common/rules/source-files.js'
import type { Image } from '../contract.js'
import { type ImageStore, noSuchImage } from './store.js'

/** Reads the blob of an image's last layer, which is a plain or a gzipped tar. Returns the digest of each file and link. */
export async function topLayerFiles(store: ImageStore, { id, config }: Image): Promise<Map<string, string>> {
  const blob = store.db.images.get(id)?.blobs.at(-1)
  if (!blob) throw noSuchImage(id)
  const entries = extract()
  const decoders = blob.digest === config.rootfs.diff_ids.at(-1) ? [] : [createGunzip()]
  // An error of any stream ends the loop below.
  pipeline([Readable.from(store.blobs.stream(blob.digest)), ...decoders, entries], () => {})
  const files = new Map<string, string>()
  for await (const entry of entries) {
    const { name, type, linkname, size = 0, mode = 0 } = entry.header
    const hash = createHash('sha256').update(type === 'symlink' ? linkname! : '')
    for await (const chunk of entry) hash.update(chunk as Buffer)
    if (type === 'file' || type === 'symlink') files.set(name, digestText(hash, { size, mode }))
    else if (type === 'link') files.set(name, files.get(linkname!) ?? '')
  }
  return files
}
