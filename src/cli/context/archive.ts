// A context as one file, in the tar format of `docker context export`.
import { buffer } from 'node:stream/consumers'
import { extract, pack } from 'tar-stream'
import { fileText } from '../../common/file-text.js'
import type { ContextMeta } from './store.js'

/** The limit of `docker context import`. */
export const ARCHIVE_BYTES_MAX = 10 * 1024 * 1024
const BLOCK_BYTES = 512
const END_MARKER = Buffer.alloc(2 * BLOCK_BYTES)
const TLS_FILE = /^tls\/docker\/((?:ca|cert|key)\.pem)$/

export interface ContextFiles {
  readonly meta: ContextMeta
  /** The contents of ca.pem, cert.pem and key.pem, by name. */
  readonly tls: Readonly<Record<string, Buffer>>
}

export function packContext({ meta, tls }: ContextFiles): Promise<Buffer> {
  const archive = pack()
  archive.entry({ name: 'meta.json', mode: 0o644 }, JSON.stringify(meta))
  for (const [name, content] of Object.entries(tls)) archive.entry({ name: `tls/docker/${name}`, mode: 0o600 }, content)
  archive.finalize()
  return buffer(archive)
}

/** @throws with the reason why the bytes are not a context */
export async function unpackContext(bytes: Buffer): Promise<ContextFiles> {
  const files = await filesOf(bytes).catch(() => {
    throw new Error(`it is not a complete tar archive${hintFor(bytes)}`)
  })
  const json = files.get('meta.json')
  if (!json) throw new Error(bytes.length === 0 ? 'it is empty' : 'it has no meta.json')
  const meta = JSON.parse(fileText(json)) as Partial<ContextMeta> | null
  if (typeof meta?.Endpoints?.docker?.Host !== 'string') throw new Error('its meta.json names no Docker endpoint')
  const tls: Record<string, Buffer> = {}
  for (const [path, content] of files) {
    const name = TLS_FILE.exec(path)?.[1]
    if (name) tls[name] = content
  }
  return { meta: { Name: meta.Name ?? '', Metadata: meta.Metadata ?? {}, Endpoints: meta.Endpoints }, tls }
}

async function filesOf(bytes: Buffer): Promise<Map<string, Buffer>> {
  const files = new Map<string, Buffer>()
  const archive = extract()
  // What follows the end-of-archive marker is ignored, such as a line end that an editor has added.
  const blocks = bytes.subarray(0, bytes.length - (bytes.length % BLOCK_BYTES))
  archive.end(blocks.subarray(-END_MARKER.length).equals(END_MARKER) ? blocks : bytes)
  for await (const entry of archive) files.set(entry.header.name.replace(/^\.\//, ''), await buffer(entry))
  return files
}

function hintFor(bytes: Buffer): string {
  const start = bytes.toString('latin1', 0, 200)
  if (start.startsWith('PK')) return ': zip files are not supported'
  if (/^[A-Za-z0-9+/=\s]+$/.test(start)) return ': if it is in base64, decode it with base64 -d'
  return ': it may have been saved as text, or cut off'
}
