import { createPrivateKey } from 'node:crypto'
import { readDerivedKey } from '../../raft/index.js'

/** The purpose for which the key is derived that encrypts a node's private key. */
export const NODE_KEY = 'shoal node key'

const SEALED = '-----BEGIN ENCRYPTED PRIVATE KEY-----'
const passphrase = (secret: Uint8Array): string => Buffer.from(secret).toString('hex')

/** Encrypts a node's private key (PKCS #8 PEM) for the disk of a locked manager. */
export const sealNodeKey = (pem: string, secret: Uint8Array): string =>
  createPrivateKey(pem)
    .export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: passphrase(secret) })
    .toString()

/**
 * Returns the private key in plaintext, and the secret that it was encrypted with (null if it was not). `raftDir`: the
 * directory with the data key from which that secret is derived. @throws unauthorized `wrongUnlockKey` if the data key
 * is locked and `unlockKey` does not open it
 */
export async function openNodeKey(
  pem: string,
  raftDir: string,
  unlockKey: Uint8Array | null,
): Promise<{ readonly key: string; readonly secret: Uint8Array | null }> {
  if (!pem.startsWith(SEALED)) return { key: pem, secret: null }
  const secret = await readDerivedKey(raftDir, unlockKey, NODE_KEY)
  const key = createPrivateKey({ key: pem, passphrase: passphrase(secret) })
  return { key: key.export({ type: 'pkcs8', format: 'pem' }).toString(), secret }
}
