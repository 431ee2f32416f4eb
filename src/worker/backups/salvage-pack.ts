// The equivalent of `restic repair packs`, which restic 0.14 lacks. The format is that of restic's design document,
// "Pack Format" and "Keys, Encryption and MAC". Blobs are copied as they are, so only the header is encrypted here.
import { createCipheriv, createHmac, hash } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'

/** The output of `restic cat masterkey`, in base64. */
export interface MasterKey {
  readonly mac: { readonly k: string; readonly r: string }
  readonly encrypt: string
}

/** A pack in the output of `restic cat index`. */
export interface IndexedPack {
  readonly id: string
  readonly blobs: readonly {
    readonly id: string
    readonly type: 'data' | 'tree'
    readonly offset: number
    readonly length: number
    readonly uncompressed_length?: number
  }[]
}

const NONCE_BYTES = 16
const MAC_BYTES = 16
const LENGTH_BYTES = 4
/** The type, length and ID of an uncompressed blob. */
const HEADER_ENTRY_BYTES = 1 + LENGTH_BYTES + 32
const TYPE_TREE = 1
const TYPE_COMPRESSED = 2

/** The name that a file with this content has in a repository. */
export const storageId = (content: Buffer): string => hash('sha256', content)

/** Returns the size of a pack's file: its blobs, the encrypted header with an entry for each, and the header's length. */
export function packBytes({ blobs }: IndexedPack): number {
  let bytes = NONCE_BYTES + MAC_BYTES + LENGTH_BYTES
  for (const blob of blobs) bytes += blob.length + HEADER_ENTRY_BYTES + (blob.uncompressed_length ? LENGTH_BYTES : 0)
  return bytes
}

/** A new pack with the intact blobs of a damaged one; null if there are none. */
export async function salvagePack(damaged: Buffer, pack: IndexedPack, key: MasterKey): Promise<Buffer | null> {
  const blobs: Buffer[] = []
  const entries: Buffer[] = []
  for (const { id, type, offset, length, uncompressed_length: plainLength } of pack.blobs) {
    const blob = damaged.subarray(offset, offset + length)
    if (blob.length < Math.max(length, NONCE_BYTES + MAC_BYTES)) continue
    const mac = await macOf(key, blob.subarray(0, NONCE_BYTES), blob.subarray(NONCE_BYTES, -MAC_BYTES))
    if (!blob.subarray(-MAC_BYTES).equals(mac)) continue
    blobs.push(blob)
    entries.push(
      Buffer.of((type === 'tree' ? TYPE_TREE : 0) | (plainLength ? TYPE_COMPRESSED : 0)),
      ...(plainLength ? [length, plainLength] : [length]).map(uint32),
      Buffer.from(id, 'hex'),
    )
  }
  if (blobs.length === 0) return null
  const plain = Buffer.concat(entries)
  const secret = Buffer.from(key.encrypt, 'base64')
  // Derived from the content, so that a repeated repair writes the same file instead of another one.
  const nonce = createHmac('sha256', secret).update(pack.id).update(plain).digest().subarray(0, NONCE_BYTES)
  const header = await encrypt(key, nonce, plain)
  return Buffer.concat([...blobs, header, uint32(header.length)])
}

/** In restic's form: the nonce, the ciphertext and its MAC. */
export async function encrypt(key: MasterKey, nonce: Buffer, plain: Buffer): Promise<Buffer> {
  const ciphertext = createCipheriv('aes-256-ctr', Buffer.from(key.encrypt, 'base64'), nonce).update(plain)
  return Buffer.concat([nonce, ciphertext, await macOf(key, nonce, ciphertext)])
}

/** Poly1305-AES. It runs in JavaScript, so the event loop gets to run before each blob. */
async function macOf({ mac }: MasterKey, nonce: Buffer, ciphertext: Buffer): Promise<Uint8Array> {
  const { poly1305 } = await import('@noble/ciphers/_poly1305.js')
  await setImmediate()
  const encryptedNonce = createCipheriv('aes-128-ecb', Buffer.from(mac.k, 'base64'), null).update(nonce)
  return poly1305(ciphertext, Buffer.concat([Buffer.from(mac.r, 'base64'), encryptedNonce]))
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32LE(value)
  return bytes
}
