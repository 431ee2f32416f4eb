// SwarmKit's encryption at rest (manager/encryption, manager/deks.go).
import { xsalsa20poly1305 } from '@noble/ciphers/salsa.js'
import { invalid, unimplemented } from '../../../common/errors.js'
import { Message } from './message.js'

/** The fields and algorithms of MaybeEncryptedRecord. */
const RECORD = { algorithm: 1, data: 2, nonce: 3 } as const
const [NOT_ENCRYPTED, SECRETBOX, FERNET] = [0, 1, 2]

/** Decrypts a record with the first key that fits; null if none does. @throws unimplemented `fipsMode` */
export function decrypt(data: Buffer, keys: readonly Buffer[]): Buffer | null {
  const record = new Message(data)
  const algorithm = record.number(RECORD.algorithm)
  if (algorithm === NOT_ENCRYPTED) return record.bytes(RECORD.data)
  if (algorithm === FERNET) throw unimplemented('fipsMode', 'the Raft files are encrypted in FIPS mode')
  if (algorithm !== SECRETBOX) throw new Error(`unknown encryption algorithm ${algorithm}`)
  for (const key of keys)
    try {
      return Buffer.from(xsalsa20poly1305(key, record.bytes(RECORD.nonce)).decrypt(record.bytes(RECORD.data)))
    } catch {
      // During a key rotation the record may be encrypted with the other key.
    }
  return null
}

/**
 * The data encryption keys, which are headers of the node's TLS key. With autolock the unlock key encrypts them.
 *
 * @throws invalid `badUnlockKey`
 */
export function dataKeys(pem: string, unlockKey: string | null): Buffer[] {
  const headers = [...pem.matchAll(/^raft-dek(?:-pending)?: (\S+)\r?$/gm)]
  if (headers.length === 0) throw new Error('it has no header raft-dek')
  const encoded = /^SWMKEY-1-([A-Za-z0-9+/]{43})=?$/.exec(unlockKey ?? '')?.[1]
  return headers.map(([, header]) => {
    const key = decrypt(Buffer.from(header!, 'base64'), encoded ? [Buffer.from(encoded, 'base64')] : [])
    if (key !== null) return key
    const cause = !unlockKey
      ? 'is missing: enter it, or pass it on standard input'
      : encoded
        ? 'is wrong'
        : 'does not have the form SWMKEY-1-...'
    throw invalid('badUnlockKey', `Docker's unlock key ${cause}; "docker swarm unlock-key" shows it`)
  })
}
