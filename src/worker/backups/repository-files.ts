import { hash } from 'node:crypto'
import { lstat, mkdir, readdir, readFile, realpath, rename, stat, statfs } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { BackupRepository } from '#proto'
import { readStreamStart } from '../../common/bounded-read.js'
import { conflict, type ShoalError, unavailable } from '../../common/index.js'
import { writeDurable } from '../../common/state-files.js'
import { PACK_BYTES_MAX } from './options.js'

/** How much is read of an S3 response that is not a file, such as an error. */
const S3_MESSAGE_BYTES_MAX = 64 * 1024
/** How long all pages of an S3 listing may be together. That is over a million files, or about 20 TB of backups. */
const S3_LISTING_BYTES_MAX = 400 * 1024 * 1024

/** A file in a listing. */
export interface StoredFile {
  /** Its name, which is the hash of its content. */
  readonly id: string
  readonly sizeBytes: number
  /** The time of its last change, in the storage's own format. */
  readonly modified: string
}

/** Direct access to a repository, since restic neither lists sizes nor removes damaged files. Paths count from its root. */
export interface RepositoryFiles {
  /** Lists restic's files below the directory, without reading them. */
  list(dir: 'data' | 'index'): Promise<StoredFile[]>
  /** Null if the file does not exist. */
  read(path: string): Promise<Buffer | null>
  write(path: string, content: Buffer): Promise<void>
  /** Moves a file, which has this content, to a directory that restic ignores. */
  quarantine(path: string, content: Buffer): Promise<void>
  /** Returns the free space, or null if the storage does not tell. */
  freeBytes(): Promise<number | null>
}

/** Whether the path ends like that of an index or data file. */
const isResticPath = (path: string): boolean =>
  /(^|\/)(index\/[0-9a-f]{64}|data\/([0-9a-f]{2})\/\3[0-9a-f]{62})$/.test(path)

/** Returns the text of the first XML element with this name, or "". */
const xmlText = (xml: string, name: string): string => new RegExp(`<${name}>([^<]*)<`).exec(xml)?.[1] ?? ''

const quarantinePath = (path: string): string => `damaged/${basename(path)}`

const notResticFile = (path: string): ShoalError =>
  conflict('notRepaired', `${path} is not a file or directory of restic: move it out of the repository`)

export const repositoryFiles = (location: BackupRepository, signal: AbortSignal): RepositoryFiles =>
  location.url.startsWith('s3:') ? new S3Files(location, signal) : new DirectoryFiles(location.url)

class DirectoryFiles implements RepositoryFiles {
  constructor(private readonly root: string) {}

  async list(dir: string): Promise<StoredFile[]> {
    const files: StoredFile[] = []
    for (const path of await readdir(join(this.root, dir), { recursive: true })) {
      const id = basename(path)
      if (!isResticPath(`${dir}/${path}`)) continue
      const { size, mtimeMs } = await stat(join(this.root, dir, path))
      files.push({ id, sizeBytes: size, modified: String(mtimeMs) })
    }
    return files
  }

  async read(path: string): Promise<Buffer | null> {
    const file = join(this.root, path)
    const stats = await lstat(file).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'ENOENT') throw e
    })
    if (!stats) return null
    if (!stats.isFile() || stats.size > PACK_BYTES_MAX) throw notResticFile(file)
    return readFile(file)
  }

  async write(path: string, content: Buffer): Promise<void> {
    await writeDurable(await this.#destination(path), content)
  }

  async quarantine(path: string): Promise<void> {
    await rename(join(this.root, path), await this.#destination(quarantinePath(path)))
  }

  async freeBytes(): Promise<number> {
    const { bavail, bsize } = await statfs(this.root)
    return bavail * bsize
  }

  /** Other nodes write to the repository too, so symbolic links in it are refused. */
  async #destination(path: string): Promise<string> {
    const file = join(await realpath(this.root), path)
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    if ((await realpath(dirname(file))) !== dirname(file)) throw notResticFile(dirname(file))
    return file
  }
}

class S3Files implements RepositoryFiles {
  /** Without one, the signer takes it from the host name, or uses us-east-1. */
  #region: string | undefined

  constructor(
    private readonly location: BackupRepository,
    private readonly signal: AbortSignal,
  ) {
    this.#region = location.credentials.AWS_DEFAULT_REGION
  }

  async list(dir: string): Promise<StoredFile[]> {
    const { origin, pathname } = new URL(this.#urlOf(`${dir}/`))
    const [, bucket, ...prefix] = decodeURIComponent(pathname).split('/')
    const firstPage = `${origin}/${bucket}?list-type=2&prefix=${encodeURIComponent(prefix.join('/'))}`
    const files: StoredFile[] = []
    for (let url = firstPage, bytes = 0; ;) {
      const page = String(await this.#request('GET', url))
      bytes += page.length
      if (bytes > S3_LISTING_BYTES_MAX)
        throw unavailable(
          'listingTooLong',
          `the listing ${firstPage} has more than ${S3_LISTING_BYTES_MAX / 2 ** 20} MiB: keep fewer backups there, or use another target`,
        )
      for (const entry of page.split('<Contents>').slice(1)) {
        const key = xmlText(entry, 'Key')
        if (isResticPath(key))
          files.push({
            id: basename(key),
            sizeBytes: Number(xmlText(entry, 'Size')),
            modified: xmlText(entry, 'LastModified'),
          })
      }
      if (xmlText(page, 'IsTruncated') === 'false') return files
      const token = xmlText(page, 'NextContinuationToken')
      const nextPage = `${firstPage}&continuation-token=${encodeURIComponent(token)}`
      if (token === '' || nextPage === url)
        throw unavailable('listingIncomplete', `the listing ${firstPage} is incomplete`)
      url = nextPage
    }
  }

  read(path: string): Promise<Buffer | null> {
    return this.#request('GET', this.#urlOf(path))
  }

  async write(path: string, content: Buffer): Promise<void> {
    await this.#request('PUT', this.#urlOf(path), content)
  }

  async quarantine(path: string, content: Buffer): Promise<void> {
    if (content.length > 0) await this.write(quarantinePath(path), content)
    await this.#request('DELETE', this.#urlOf(path))
  }

  async freeBytes(): Promise<null> {
    return null
  }

  #urlOf(path: string): string {
    return `${this.location.url.slice('s3:'.length)}/${path}`
  }

  async #request(
    method: 'GET' | 'PUT' | 'DELETE',
    address: string,
    body: Buffer | null = null,
  ): Promise<Buffer | null> {
    const [{ AwsV4Signer }, { request }] = await Promise.all([import('aws4fetch'), import('undici')])
    const { AWS_ACCESS_KEY_ID = '', AWS_SECRET_ACCESS_KEY = '', AWS_SESSION_TOKEN } = this.location.credentials
    const { url, headers } = await new AwsV4Signer({
      method,
      url: address,
      service: 's3',
      // Buckets with an object lock require it.
      headers: body ? { 'content-md5': hash('md5', body, 'base64') } : {},
      accessKeyId: AWS_ACCESS_KEY_ID,
      secretAccessKey: AWS_SECRET_ACCESS_KEY,
      ...(AWS_SESSION_TOKEN && { sessionToken: AWS_SESSION_TOKEN }),
      ...(this.#region && { region: this.#region }),
    }).sign()
    const response = await request(url, { method, headers: Object.fromEntries(headers), body, signal: this.signal })
    const isFile = response.statusCode < 300 && method === 'GET'
    const content = await readStreamStart(response.body, isFile ? PACK_BYTES_MAX + 1 : S3_MESSAGE_BYTES_MAX)
    if (content.length > PACK_BYTES_MAX) throw notResticFile(url.href)
    if (response.statusCode < 300) return content
    const field = (name: string): string | undefined => new RegExp(`<${name}>([\\w-]+)<`).exec(content.toString())?.[1]
    if (field('Code') === 'NoSuchKey' && method !== 'PUT') return null
    if (!this.#region && field('Region')) {
      this.#region = field('Region')
      return this.#request(method, address, body)
    }
    throw unavailable(
      'notRepaired',
      `${method} ${url.href} failed with status ${response.statusCode} (${field('Code') ?? 'no code'}): check the permissions, any object lock, and that the target names the server of the bucket's region`,
    )
  }
}
