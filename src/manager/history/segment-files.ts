import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto'
import { unavailable } from '../../common/index.js'
import { type Disk, FREE_BYTES_FLOOR } from '../../raft/index.js'

export type HistoryDisk = Pick<Disk, 'makeDirectory' | 'readFile' | 'replaceFile' | 'list' | 'remove' | 'freeBytes'>

const FORMAT = 1
const NONCE_BYTES = 12
const TAG_BYTES = 16
const HEADER_BYTES = 1 + NONCE_BYTES + TAG_BYTES
/** The last free space is left to the Raft log. */
const FREE_BYTES_MIN = 2 * FREE_BYTES_FLOOR

/** The files of one directory, encrypted with AES-256-GCM: format, nonce, tag, content. The name is authenticated too. */
export class SegmentFiles {
  #hasDirectory = false

  constructor(
    private readonly disk: HistoryDisk,
    private readonly dir: string,
    readonly key: Uint8Array,
  ) {}

  list(): Promise<readonly string[]> {
    return this.disk.list(this.dir)
  }

  /** Null if the file is missing, damaged, or encrypted with another key. */
  async read(name: string): Promise<Uint8Array | null> {
    const file = await this.disk.readFile(`${this.dir}/${name}`)
    if (!file || file.length < HEADER_BYTES || file[0] !== FORMAT) return null
    const decipher = createDecipheriv('aes-256-gcm', this.key, file.subarray(1, 1 + NONCE_BYTES))
    decipher.setAAD(Buffer.from(name)).setAuthTag(file.subarray(1 + NONCE_BYTES, HEADER_BYTES))
    const content = decipher.update(file.subarray(HEADER_BYTES))
    try {
      decipher.final()
      return content
    } catch {
      // OpenSSL gives no other reason than a wrong tag.
      return null
    }
  }

  async write(name: string, content: Uint8Array): Promise<void> {
    const { disk, dir } = this
    if (!this.#hasDirectory) await disk.makeDirectory(dir)
    // After a failure it is made again, in case somebody has removed it.
    this.#hasDirectory = false
    if ((await disk.freeBytes(dir)) < FREE_BYTES_MIN) throw unavailable('diskFull', `the disk of ${dir} is nearly full`)
    const nonce = randomBytes(NONCE_BYTES)
    const cipher = createCipheriv('aes-256-gcm', this.key, nonce).setAAD(Buffer.from(name))
    const encrypted = [cipher.update(content), cipher.final()]
    await disk.replaceFile(
      `${dir}/${name}`,
      Buffer.concat([Buffer.of(FORMAT), nonce, cipher.getAuthTag(), ...encrypted]),
    )
    this.#hasDirectory = true
  }

  remove(name: string): Promise<void> {
    return this.disk.remove(`${this.dir}/${name}`)
  }
}
