// The gateway's settings for external account binding (RFC 8555, 7.3.4).
import type { GatewaySpec, GatewayState } from '#proto'
import { invalid, type ShoalError } from '../../common/index.js'
import { newKey } from './certificate.js'
import { quoted } from './labels.js'

const badBinding = (message: string): ShoalError => invalid('badGatewaySetting', message)

/**
 * The state with the binding of a new spec. `hmacKey`: "" keeps the stored key, which is possible only for the same
 * directory and key ID. No error quotes the key.
 *
 * @throws invalid
 */
export function withExternalAccount(state: GatewayState, spec: GatewaySpec, hmacKey: string): GatewayState {
  const keyId = spec.acmeEabKeyId
  if (keyId === '') {
    if (hmacKey !== '') throw badBinding('an EAB HMAC key needs its key ID: set --acme-eab-kid ID')
    return { ...state, eabHmacKey: '' }
  }
  if (!/^[!-~]{1,256}$/.test(keyId))
    throw badBinding(`invalid EAB key ID ${quoted(keyId)}: use the one from the CA, in ASCII and without spaces`)
  if (spec.acmeDirectory === '') throw badBinding('external account binding needs an ACME directory: set --acme URL')
  if (hmacKey === '') {
    if (keyId === state.spec?.acmeEabKeyId && spec.acmeDirectory === state.spec.acmeDirectory) return state
    throw badBinding('an EAB key ID needs its HMAC key: set --acme-eab-hmac-key KEY')
  }
  // A CA ignores the binding for an account key that it knows, so another external account needs another key.
  const accountKey = keyId === state.accountEabKeyId ? state.accountKey : newKey()
  return { ...state, accountKey, accountEabKeyId: keyId, eabHmacKey: normalizeHmacKey(hmacKey) }
}

/** CAs hand out the key in base64url or base64, with or without padding. */
function normalizeHmacKey(text: string): string {
  const [, digits] = /^([\w+/-]{2,1024})={0,2}$/.exec(text.trim()) ?? []
  if (!digits || digits.length % 4 === 1)
    throw badBinding('invalid EAB HMAC key: use the one from the CA, which is in base64url')
  return Buffer.from(digits, 'base64').toString('base64url')
}
