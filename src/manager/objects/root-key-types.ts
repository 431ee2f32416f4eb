import { createPrivateKey } from 'node:crypto'
import type { RootCA } from '#proto'

/** The feature of managers that can sign with RSA, P-384 and P-521 keys. */
export const ROOT_KEY_TYPES = 'root-key-types'

/** Whether the root, or the one that is to follow it, has such a key. */
export const usesRootKeyTypes = (root: Partial<RootCA> | null | undefined): boolean =>
  [root?.key, root?.rotation?.key].some(
    (key) => key?.length && createPrivateKey(Buffer.from(key)).asymmetricKeyDetails?.namedCurve !== 'prime256v1',
  )
