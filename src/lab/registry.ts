import { createHash, randomUUID } from 'node:crypto'
import { createReadStream, createWriteStream, existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'

/**
 * A small registry for labs on hosts that have none. It has the OCI distribution specification's push, pull, tags and
 * deletion, without TLS and logins.
 *
 *     blobs/HEX                          what was pushed, by its SHA-256
 *     repositories/NAME/manifests/HEX    the media type of a manifest of NAME; its bytes are a blob
 *     repositories/NAME/tags/TAG         the digest that TAG stands for
 *     uploads/ID                         a push under way
 */
export async function serveRegistry(dir: string, host: string, port: number): Promise<Server> {
  for (const d of ['blobs', 'repositories', 'uploads']) await mkdir(join(dir, d), { recursive: true })
  const server = createServer((request, response) => {
    handleRequest(dir, request, response).catch((caught: unknown) => {
      const refused =
        caught instanceof RegistryError ? caught : new RegistryError(500, 'UNKNOWN', (caught as Error).message)
      if (response.headersSent) {
        response.destroy()
        return
      }
      response.writeHead(refused.status, { 'content-type': 'application/json' })
      response.end(JSON.stringify({ errors: [{ code: refused.code, message: refused.message }] }))
    })
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(port, host, resolve)
  })
  return server
}

class RegistryError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
  ) {
    super(message)
  }
}

/** Far more than any real manifest has. The specification asks for at least 4 MiB. */
const MANIFEST_BYTES_MAX = 16 * 1024 * 1024
const DIGEST = /^sha256:([0-9a-f]{64})$/
/** NAME/{manifests,blobs,...}/REST. Names follow the specification, so none can leave its directory. */
const PATH =
  /^\/v2\/([a-z0-9]+(?:[._/-]+[a-z0-9]+)*)\/(manifests|blobs\/uploads|blobs|tags\/list|referrers)(?:\/([^/]*))?$/
const TAG = /^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$/

async function handleRequest(dir: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const url = new URL(request.url ?? '/', 'http://registry')
  response.setHeader('docker-distribution-api-version', 'registry/2.0')
  if (/^\/v2\/?$/.test(url.pathname)) return sendJson(response, {})
  const [, name, what, rest = ''] = PATH.exec(url.pathname) ?? []
  if (!name || !what) throw new RegistryError(404, 'NAME_UNKNOWN', `no such path: ${url.pathname}`)
  const repository = new Repository(dir, name)
  const verb = `${request.method === 'HEAD' ? 'GET' : request.method} ${what}`
  switch (verb) {
    case 'GET manifests': {
      const { digest, type, bytes } = await repository.manifest(rest)
      response.writeHead(200, {
        'content-type': type,
        'content-length': bytes.length,
        'docker-content-digest': digest,
      })
      response.end(request.method === 'HEAD' ? undefined : bytes)
      return
    }
    case 'PUT manifests': {
      const digest = await repository.putManifest(rest, request.headers['content-type'] ?? '', await read(request))
      response.writeHead(201, { location: `/v2/${name}/manifests/${digest}`, 'docker-content-digest': digest })
      response.end()
      return
    }
    case 'DELETE manifests':
      await repository.deleteManifest(rest)
      response.writeHead(202).end()
      return
    case 'GET blobs':
      return sendBlob(await repository.blob(rest), request, response)
    case 'DELETE blobs':
      await rm(await repository.blob(rest))
      response.writeHead(202).end()
      return
    case 'GET tags/list':
      return sendJson(response, { name, tags: repository.tags() })
    case 'GET referrers':
      response.setHeader('content-type', 'application/vnd.oci.image.index.v1+json')
      return void response.end(JSON.stringify({ schemaVersion: 2, manifests: [] }))
    case 'POST blobs/uploads':
      return beginUpload(repository, url.searchParams, request, response)
    case 'PATCH blobs/uploads':
    case 'PUT blobs/uploads':
    case 'GET blobs/uploads':
      return continueUpload(repository, rest, url.searchParams, request, response)
    case 'DELETE blobs/uploads':
      await rm(repository.upload(rest))
      response.writeHead(204).end()
      return
    default:
      throw new RegistryError(405, 'UNSUPPORTED', `${request.method} is not supported for ${url.pathname}`)
  }
}

class Repository {
  readonly #own: string
  constructor(
    private readonly dir: string,
    readonly name: string,
  ) {
    this.#own = join(dir, 'repositories', name, '_')
  }

  blobFile(hex: string): string {
    return join(this.dir, 'blobs', hex)
  }

  async blob(digest: string): Promise<string> {
    const hex = DIGEST.exec(digest)?.[1]
    if (!hex)
      throw new RegistryError(400, 'DIGEST_INVALID', `"${digest}" is not a digest: expected sha256 and 64 hex digits`)
    if (!existsSync(this.blobFile(hex))) throw new RegistryError(404, 'BLOB_UNKNOWN', `no blob ${digest}`)
    return this.blobFile(hex)
  }

  async newUpload(): Promise<string> {
    const id = randomUUID()
    await writeFile(join(this.dir, 'uploads', id), '')
    return id
  }

  /** Replaces the file atomically, so that readers get the old or the new one. */
  async #write(file: string, data: string | Buffer): Promise<void> {
    const temporary = join(this.dir, 'uploads', randomUUID())
    await writeFile(temporary, data)
    await mkdir(dirname(file), { recursive: true })
    await rename(temporary, file)
  }

  upload(id: string): string {
    const file = join(this.dir, 'uploads', id)
    if (!/^[0-9a-f-]{36}$/.test(id) || !existsSync(file))
      throw new RegistryError(404, 'BLOB_UPLOAD_UNKNOWN', `no upload "${id}"`)
    return file
  }

  tags(): string[] {
    const dir = join(this.#own, 'tags')
    if (!existsSync(dir)) throw new RegistryError(404, 'NAME_UNKNOWN', `no repository "${this.name}"`)
    return readdirSync(dir).sort()
  }

  async manifest(reference: string): Promise<{ digest: string; type: string; bytes: Buffer }> {
    const unknown = new RegistryError(404, 'MANIFEST_UNKNOWN', `no manifest ${this.name}:${reference}`)
    let digest = reference
    if (!DIGEST.test(reference)) {
      const tag = join(this.#own, 'tags', reference)
      if (!TAG.test(reference) || !existsSync(tag)) throw unknown
      digest = readFileSync(tag, 'utf8')
    }
    const hex = DIGEST.exec(digest)![1]!
    const type = join(this.#own, 'manifests', hex)
    if (!existsSync(type)) throw unknown
    return { digest, type: readFileSync(type, 'utf8'), bytes: await readFile(this.blobFile(hex)) }
  }

  async putManifest(reference: string, type: string, bytes: Buffer): Promise<string> {
    const hex = createHash('sha256').update(bytes).digest('hex')
    const digest = `sha256:${hex}`
    const isTag = !DIGEST.test(reference)
    if (isTag ? !TAG.test(reference) : reference !== digest)
      throw new RegistryError(
        400,
        isTag ? 'TAG_INVALID' : 'DIGEST_INVALID',
        `"${reference}" is not the manifest's ${digest}`,
      )
    let manifest: ManifestJson
    try {
      manifest = JSON.parse(bytes.toString('utf8')) as ManifestJson
    } catch {
      throw new RegistryError(400, 'MANIFEST_INVALID', 'the manifest is not JSON')
    }
    // A tag is refused if a part of its image is missing, so that every tag can be pulled.
    for (const part of [manifest.config, ...(manifest.layers ?? []), ...(manifest.manifests ?? [])]) {
      const needed = DIGEST.exec(part?.digest ?? '')?.[1]
      if (needed && !existsSync(this.blobFile(needed)))
        throw new RegistryError(400, 'MANIFEST_BLOB_UNKNOWN', `${part!.digest} was not pushed`)
    }
    await this.#write(this.blobFile(hex), bytes)
    await this.#write(join(this.#own, 'manifests', hex), type || manifest.mediaType || 'application/json')
    if (isTag) await this.#write(join(this.#own, 'tags', reference), digest)
    return digest
  }

  async deleteManifest(reference: string): Promise<void> {
    const { digest } = await this.manifest(reference)
    if (reference !== digest) return rm(join(this.#own, 'tags', reference))
    for (const tag of this.tags())
      if (readFileSync(join(this.#own, 'tags', tag), 'utf8') === digest) await rm(join(this.#own, 'tags', tag))
    await rm(join(this.#own, 'manifests', DIGEST.exec(digest)![1]!))
  }
}

interface ManifestJson {
  mediaType?: string
  config?: { digest: string }
  layers?: { digest: string }[]
  manifests?: { digest: string }[]
}

async function beginUpload(
  repository: Repository,
  query: URLSearchParams,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const mounted = DIGEST.exec(query.get('mount') ?? '')
  if (mounted && existsSync(repository.blobFile(mounted[1]!))) return created(repository, mounted[0], response)
  const id = await repository.newUpload()
  if (query.has('digest')) return continueUpload(repository, id, query, request, response, 'PUT')
  response.writeHead(202, {
    location: `/v2/${repository.name}/blobs/uploads/${id}`,
    'docker-upload-uuid': id,
    range: '0-0',
  })
  response.end()
}

/** PATCH adds bytes, PUT adds the last ones and gives the digest of all, and GET asks how many have arrived. */
async function continueUpload(
  repository: Repository,
  id: string,
  query: URLSearchParams,
  request: IncomingMessage,
  response: ServerResponse,
  method = request.method,
): Promise<void> {
  const file = repository.upload(id)
  if (method !== 'GET') {
    const { size } = await stat(file)
    const from = /^(\d+)-/.exec(request.headers['content-range'] ?? '')?.[1]
    if (from !== undefined && Number(from) !== size)
      throw new RegistryError(416, 'BLOB_UPLOAD_INVALID', `bytes from ${from} were sent, and ${size} are here`)
    await pipeline(request, createWriteStream(file, { flags: 'a' }))
  }
  const { size } = await stat(file)
  if (method === 'PUT') {
    const digest = query.get('digest') ?? ''
    const hash = createHash('sha256')
    await pipeline(createReadStream(file), hash)
    const found = `sha256:${hash.digest('hex')}`
    if (found !== digest) {
      await rm(file)
      throw new RegistryError(400, 'DIGEST_INVALID', `what was sent is ${found}, not "${digest}"`)
    }
    await rename(file, repository.blobFile(DIGEST.exec(digest)![1]!))
    return created(repository, digest, response)
  }
  response.writeHead(method === 'GET' ? 204 : 202, {
    location: `/v2/${repository.name}/blobs/uploads/${id}`,
    'docker-upload-uuid': id,
    range: `0-${Math.max(0, size - 1)}`,
  })
  response.end()
}

function created(repository: Repository, digest: string, response: ServerResponse): void {
  response.writeHead(201, { location: `/v2/${repository.name}/blobs/${digest}`, 'docker-content-digest': digest })
  response.end()
}

async function sendBlob(file: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { size } = await stat(file)
  const headers = { 'content-type': 'application/octet-stream', 'docker-content-digest': `sha256:${file.slice(-64)}` }
  const [, from, to] = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range ?? '') ?? []
  const start = Number(from ?? 0)
  const end = to ? Math.min(Number(to), size - 1) : size - 1
  if (from !== undefined && start > end) throw new RegistryError(416, 'BLOB_UNKNOWN', `the blob has ${size} bytes`)
  response.writeHead(from === undefined ? 200 : 206, {
    ...headers,
    'content-length': end - start + 1,
    ...(from !== undefined && { 'content-range': `bytes ${start}-${end}/${size}` }),
  })
  if (request.method === 'HEAD' || size === 0) return void response.end()
  await pipeline(createReadStream(file, { start, end }), response)
}

function sendJson(response: ServerResponse, value: object): void {
  response.writeHead(200, { 'content-type': 'application/json' })
  response.end(JSON.stringify(value))
}

async function read(request: IncomingMessage): Promise<Buffer> {
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length
    if (bytes > MANIFEST_BYTES_MAX)
      throw new RegistryError(413, 'SIZE_INVALID', `a manifest has ${MANIFEST_BYTES_MAX} bytes at the most`)
    parts.push(part)
  }
  return Buffer.concat(parts)
}
