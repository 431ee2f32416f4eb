// Local OCI image layout directories. They hold caches (`type=local`), named contexts (oci-layout://) and images
// (`tar=false`).

import { createHash, randomUUID } from 'node:crypto'
import { createReadStream, createWriteStream, existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { Content, ReadBlobResponse, WriteAction, type WriteBlobRequest, WriteBlobResponse } from '#proto/buildkit'
import type { IncomingCall } from '../../buildkit/wire/call-server.js'
import { conflict, invalid, notFound } from '../../common/errors.js'
import { readJsonFile } from '../../common/json-file.js'
import { Exit } from '../command.js'

const DIGEST = /^sha256:([0-9a-f]{64})$/
const TAG = 'org.opencontainers.image.ref.name'

interface LayoutDescriptor {
  readonly mediaType: string
  readonly digest: string
  readonly size: number
  readonly annotations?: Readonly<Record<string, string>>
}

const blobPath = (root: string, digest: string): string => {
  const hex = DIGEST.exec(digest)?.[1]
  if (!hex) throw invalid('badDigest', `"${digest}" is not a sha256 digest`)
  return join(root, 'blobs/sha256', hex)
}

function manifestsOf(root: string): readonly LayoutDescriptor[] {
  try {
    return (readJsonFile(join(root, 'index.json')) as { manifests?: LayoutDescriptor[] }).manifests ?? []
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw new Exit(1, `${join(root, 'index.json')}: ${(e as Error).message}`)
  }
}

/** The digest that a layout has for a tag, or its only one if no tag is given; "" if there is none. */
export function digestInLayout(root: string, tag: string): string {
  const all = manifestsOf(root)
  const named = all.find((m) => m.annotations?.[TAG] === (tag || 'latest'))
  return (named ?? (tag === '' && all.length === 1 ? all[0] : undefined))?.digest ?? ''
}

/** Adds a tag to a layout, for what an engine has written there. */
export function tagInLayout(root: string, tag: string, top: LayoutDescriptor): void {
  const others = manifestsOf(root).filter((m) => (m.annotations?.[TAG] ?? 'latest') !== tag)
  const manifests = [...others, { ...top, annotations: { ...top.annotations, [TAG]: tag } }]
  const write = (name: string, content: object): void => {
    const path = join(root, `.${name}-${randomUUID()}`)
    writeFileSync(path, JSON.stringify(content))
    renameSync(path, join(root, name))
  }
  write('oci-layout', { imageLayoutVersion: '1.0.0' })
  write('index.json', { schemaVersion: 2, mediaType: 'application/vnd.oci.image.index.v1+json', manifests })
}

/** Sends a blob of a layout to the engine. */
export async function readBlob(incoming: IncomingCall, root: string): Promise<void> {
  const call = incoming.as(Content.Read)
  for await (const [request] of call) {
    const { digest, offset, size } = request!
    const path = blobPath(root, digest)
    if (!existsSync(path)) throw notFound('noBlob', `content ${digest}: not found in ${root}`)
    let at = offset
    const end = size > 0 ? { end: offset + size - 1 } : {}
    for await (const data of createReadStream(path, { start: offset, highWaterMark: 1 << 20, ...end })) {
      await call.send(ReadBlobResponse.create({ offset: at, data: data as Buffer }))
      at += (data as Buffer).length
    }
    return
  }
}

/** Receives a blob. It only appears under its digest when it is complete. */
export async function writeBlob(incoming: IncomingCall, root: string): Promise<void> {
  const call = incoming.as(Content.Write)
  const hash = createHash('sha256')
  let offset = 0
  mkdirSync(join(root, 'blobs/sha256'), { recursive: true })
  const partial = join(root, `blobs/.${randomUUID()}`)
  const file = createWriteStream(partial, { flags: 'wx' })
  file.on('error', () => {}) // `finished` reports it
  const take = async (request: WriteBlobRequest): Promise<void> => {
    const { action, data, expected } = request
    if (expected && existsSync(blobPath(root, expected)))
      throw conflict('blobExists', `content ${expected}: already exists`)
    hash.update(data)
    offset += data.length
    if (data.length > 0 && !file.write(data))
      await new Promise<void>((resolve) => file.once('drain', resolve).once('close', resolve))
    if (action === WriteAction.ADD) return
    if (action === WriteAction.COMMIT) {
      file.end()
      await finished(file)
      const digest = `sha256:${hash.digest('hex')}`
      if (expected && expected !== digest)
        throw invalid('badDigest', `digest mismatch: expected ${expected}, got ${digest}`)
      renameSync(partial, blobPath(root, digest))
      return call.send(WriteBlobResponse.create({ action, offset, digest }))
    }
    await call.send(WriteBlobResponse.create({ action, offset }))
  }
  try {
    for await (const requests of call)
      for (const request of requests) {
        await take(request)
        if (request.action === WriteAction.COMMIT) return
      }
  } finally {
    file.destroy()
    rmSync(partial, { force: true })
  }
}
