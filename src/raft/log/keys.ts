import { createCipheriv, createDecipheriv, hash, hkdfSync } from 'node:crypto'
import { newerFormat, unauthorized } from '../../common/index.js'
import { damaged } from './damage.js'
import type { Disk } from './disk.js'

/** The key that encrypts a member's files. */
export interface DataKey {
  /**
   * The key's number, which rises by one with each new key. The directory of the files that it encrypts is named after
   * it.
   */
  readonly epoch: number
  readonly dek: Uint8Array
  /** The format of the member's directory, which is stored with the key. By default 1. */
  readonly format?: number
}

/** The latest format that this version reads. The formats differ only in what entries and snapshots may contain. */
export const FORMAT_MAX = 6

interface KeysFile {
  readonly format: number
  readonly epoch: number
  /** The key in hex: in plaintext if `nonce` is null, otherwise encrypted. */
  readonly dek: string
  readonly salt: string | null
  readonly nonce: string | null
  readonly tag: string | null
}

type Random = (length: number) => Uint8Array
const hex = (b: Uint8Array): string => Buffer.from(b).toString('hex')
const checksum = (body: string): string => hash('sha256', body)
const wrappingKey = (kek: Uint8Array, salt: Uint8Array): Buffer =>
  Buffer.from(hkdfSync('sha256', kek, salt, 'shoal raft data key', 32))

/**
 * A key for a file beside this member's, which is then as safe as the data key. It stays the same until autolock is
 * turned on, which makes another data key.
 */
export const derivedKey = (dek: Uint8Array, purpose: string): Uint8Array =>
  new Uint8Array(hkdfSync('sha256', dek, '', purpose, 32))

/**
 * Saves the current data key, encrypted with `kek` (null: in plaintext, without autolock). From this moment on, its
 * directory is the one that counts.
 */
export async function saveDataKey(
  disk: Disk,
  path: string,
  key: DataKey,
  kek: Uint8Array | null,
  random: Random,
): Promise<void> {
  let file: KeysFile = {
    format: key.format ?? 1,
    epoch: key.epoch,
    dek: hex(key.dek),
    salt: null,
    nonce: null,
    tag: null,
  }
  if (kek !== null) {
    const salt = random(16)
    const nonce = random(12)
    const cipher = createCipheriv('aes-256-gcm', wrappingKey(kek, salt), nonce)
    cipher.setAAD(Buffer.from(`epoch ${key.epoch}`))
    const dek = Buffer.concat([cipher.update(key.dek), cipher.final()])
    file = { ...file, dek: hex(dek), salt: hex(salt), nonce: hex(nonce), tag: hex(cipher.getAuthTag()) }
  }
  const body = JSON.stringify(file)
  await disk.replaceFile(path, Buffer.from(`${checksum(body)} ${body}\n`))
}

const bodyOf = (text: string): string => text.slice(65, -1)

/** Whether the content of keys.json matches its checksum. */
export const isKeysFileValid = (text: string): boolean => text === `${checksum(bodyOf(text))} ${bodyOf(text)}\n`

/**
 * Loads the data key, or returns null if there is no file. The checksum tells a damaged file from a wrong key. @throws
 * `damaged`, or unauthorized `wrongUnlockKey`
 */
export async function loadDataKey(disk: Disk, path: string, kek: Uint8Array | null): Promise<DataKey | null> {
  const bytes = await disk.readFile(path)
  if (bytes === null) return null
  const text = Buffer.from(bytes).toString('latin1')
  if (!isKeysFileValid(text)) throw damaged(path, 'the data key', 'does not match its checksum')
  const file = JSON.parse(bodyOf(text)) as KeysFile
  if (file.format > FORMAT_MAX) throw newerFormat(`raft state ${path}`, { found: file.format, known: FORMAT_MAX })
  const dek = Buffer.from(file.dek, 'hex')
  if (file.nonce === null || file.tag === null || file.salt === null)
    return { epoch: file.epoch, dek, format: file.format }
  const wrong = (why: string) =>
    unauthorized('wrongUnlockKey', `raft state ${path} cannot be opened: ${why}; unlock with the current unlock key`)
  if (kek === null) throw wrong('it is locked and no unlock key was given')
  const decipher = createDecipheriv(
    'aes-256-gcm',
    wrappingKey(kek, Buffer.from(file.salt, 'hex')),
    Buffer.from(file.nonce, 'hex'),
  )
  decipher.setAAD(Buffer.from(`epoch ${file.epoch}`))
  decipher.setAuthTag(Buffer.from(file.tag, 'hex'))
  const plain = decipher.update(dek)
  try {
    decipher.final()
  } catch {
    throw wrong('the unlock key is wrong')
  }
  return { epoch: file.epoch, dek: plain, format: file.format }
}
