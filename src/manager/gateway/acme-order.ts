import { DomainOrder } from '#proto'
import type { Clock } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { type AcmeClient, type AcmeResponse, jsonOf, thumbprintOf } from './acme-client.js'
import { AcmeError, type AcmeProblem, isRefusal, problemText } from './acme-error.js'
import { newKey } from './certificate.js'
import { ACME_POLL_TIMEOUT_MS } from './options.js'
import { renewalId, signingRequest } from './x509.js'

const POLL_MIN_MS = 250
const POLL_MAX_MS = 5_000
/** The longest Retry-After of an authorization that is obeyed. The order's own applies in full. */
const AUTHORIZATION_POLL_MAX_MS = 30_000
/** How often an invalid order is polled for the reason, which a replica may not have yet. */
const REASON_POLLS_MAX = 5
const ORDER_STATUSES: readonly string[] = ['pending', 'ready', 'processing', 'valid', 'invalid']

type ChallengeType = 'http-01' | 'dns-01'

interface OrderJson {
  readonly status: string
  readonly authorizations: readonly string[]
  readonly finalize: string
  readonly certificate: string
  readonly error: AcmeProblem
}

interface ChallengeJson {
  readonly type?: string
  readonly token?: string
  readonly url: string
  readonly status?: string
  readonly error?: AcmeProblem
}

interface Authorization {
  readonly url: string
  readonly status: string | undefined
  /** Its challenge of the type that is used. */
  readonly challenge: ChallengeJson | undefined
  readonly retryAtMs: number | null
}

/**
 * Creates an order (RFC 8555, 7.4), with a new key. `replaces`: the chain that it renews, which exempts the order from
 * the rate limits of a CA with ARI. No certificate is issued until `completeOrder`.
 */
export async function createOrder(
  client: AcmeClient,
  { name, profile, replaces }: { readonly name: string; readonly profile: string; readonly replaces: string | null },
): Promise<DomainOrder> {
  const { newOrder, renewalInfo, meta } = await client.directory()
  const profiles = Object.keys(meta?.profiles ?? {})
  if (profile !== '' && !profiles.includes(profile))
    throw new AcmeError(
      'refused',
      `the CA has no profile ${profile}: change --acme-profile (it offers ${printable(profiles.join(', '), 200) || 'none'})`,
    )
  const payload = { identifiers: [{ type: 'dns', value: name }], ...(profile === '' ? {} : { profile }) }
  const id = renewalInfo && replaces ? renewalId(replaces) : null
  const response = await client.post(newOrder, { ...payload, ...(id ? { replaces: id } : {}) }).catch((e: unknown) => {
    // An order that an earlier leader did not get to store may have replaced the certificate already.
    if (id && isRefusal(e)) return client.post(newOrder, payload)
    throw e
  })
  if (!response.location.startsWith('https://'))
    throw new AcmeError('refused', 'the CA sent no HTTPS URL for the order')
  const { directory, accountKey } = client.options
  const accountThumbprint = await thumbprintOf(accountKey)
  return DomainOrder.create({ directory, accountThumbprint, url: response.location, key: newKey() })
}

/**
 * Continues an order from whatever state the CA has, and returns the certificate chain. The CA finalizes an order only
 * once, so any number of leaders can call this for it.
 *
 *     pending ─ challenge ─> ready ─ finalize ─> processing ─> valid
 *        └──────────────────────┴────────────────────┴───────> invalid
 */
export async function completeOrder(
  client: AcmeClient,
  {
    name,
    order,
    type = 'http-01',
  }: { readonly name: string; readonly order: DomainOrder; readonly type?: ChallengeType },
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<string> {
  const deadlineMs = clock.monotonic() + ACME_POLL_TIMEOUT_MS
  // Boulder keeps a challenge pending while it validates, and a replica can report an earlier status of the order.
  let [isChallengePosted, isFinalized] = [false, false]
  let reasonPolls = 0
  let response = await read(client, order.url)
  for (let pollMs = POLL_MIN_MS; ; pollMs = Math.min(POLL_MAX_MS, pollMs * 2)) {
    if (jsonOf<OrderJson>(response).status === 'ready' && !isFinalized) {
      const finalized = await finalizeOrder(client, jsonOf<OrderJson>(response).finalize ?? '', { name, order })
      isFinalized = finalized !== null
      response = finalized ?? response
    }
    const { status = '', authorizations, certificate = '', error } = jsonOf<OrderJson>(response)
    if (status === 'valid') return (await read(client, certificate)).text
    if (!ORDER_STATUSES.includes(status))
      throw new AcmeError('unreadable', `the CA sent an order with the status "${printable(String(status), 20)}"`)
    const needsAuthorization = status === 'invalid' || (status === 'pending' && !isFinalized)
    const authorization = needsAuthorization ? await readAuthorization(client, authorizations, status, type) : null
    if (authorization?.status === 'invalid')
      throw new AcmeError(
        'validation',
        `the CA could not validate the domain: ${problemText(authorization.challenge?.error ?? error)}`,
      )
    if (status === 'invalid') {
      const isReasonLate = authorization?.status === 'pending' && !error && ++reasonPolls <= REASON_POLLS_MAX
      if (!isReasonLate) throw new AcmeError('refused', `the order is invalid: ${problemText(error)}`)
    } else if (authorization?.status === 'pending' && !isChallengePosted) {
      await postChallenge(client, authorization, type)
      isChallengePosted = true
    }
    const nowMs = clock.now()
    const authorizationMs = Math.min(AUTHORIZATION_POLL_MAX_MS, (authorization?.retryAtMs ?? 0) - nowMs)
    const waitMs = Math.max(pollMs, authorizationMs, (response.retryAtMs ?? 0) - nowMs)
    if (clock.monotonic() + waitMs > deadlineMs) {
      // A CA that repeats a failed validation shows the last error meanwhile (RFC 8555, 8.2).
      const lastError = authorization?.challenge?.error
      const message = `the CA has not completed the order yet: it is ${status}${lastError ? `: ${problemText(lastError)}` : ''}`
      throw new AcmeError('unavailable', message, { retryAtMs: response.retryAtMs })
    }
    await clock.sleep(waitMs, signal)
    response = await read(client, order.url)
  }
}

/** The token of the order's DNS-01 challenge; null if it needs none, since the CA has validated the name. */
export async function dnsTokenOf(client: AcmeClient, order: DomainOrder): Promise<string | null> {
  const { authorization } = await readPending(client, order)
  if (!authorization) return null
  const token = authorization.challenge?.token
  if (typeof token !== 'string' || !/^[\w-]{1,1024}$/.test(token)) throw notOffered('dns-01')
  return token
}

/**
 * Deactivates the order's authorization if that is pending (RFC 8555, 7.5.2), so that the next order gets another token.
 * Returns false if the name was validated, and the order can be completed.
 */
export async function abandonUnlessValidated(client: AcmeClient, order: DomainOrder): Promise<boolean> {
  const { status, authorization } = await readPending(client, order)
  if (!authorization) return status === 'invalid'
  await client.post(authorization.url, { status: 'deactivated' }).catch((caught: unknown) => {
    // Its validation may just have failed.
    if (!isRefusal(caught)) throw caught
  })
  return true
}

/** The order's status, and its authorization if that is pending. */
async function readPending(
  client: AcmeClient,
  order: DomainOrder,
): Promise<{ status: string; authorization: Authorization | null }> {
  const { status = '', authorizations } = jsonOf<OrderJson>(await read(client, order.url))
  const authorization = status === 'pending' ? await readAuthorization(client, authorizations, status, 'dns-01') : null
  return { status, authorization: authorization?.status === 'pending' ? authorization : null }
}

const notOffered = (type: ChallengeType): AcmeError =>
  new AcmeError('refused', `the CA does not offer the ${type.toUpperCase()} challenge for this name`)

/** Reads an order or its certificate. A refusal does not show that no certificate was issued. */
async function read(client: AcmeClient, url: string): Promise<AcmeResponse> {
  try {
    return await client.post(url, null)
  } catch (caught) {
    throw isRefusal(caught) ? new AcmeError('unreadable', caught.message, caught.fields) : caught
  }
}

/** The order's only authorization; null if there is none. */
async function readAuthorization(
  client: AcmeClient,
  urls: unknown,
  orderStatus: string,
  type: ChallengeType,
): Promise<Authorization | null> {
  const url: string | undefined = Array.isArray(urls) ? urls[0] : undefined
  if (url === undefined) return null
  try {
    const response = await client.post(url, null)
    const { status, challenges } = jsonOf<{ status: string; challenges: ChallengeJson[] }>(response)
    const challenge = Array.isArray(challenges) ? challenges.find((c) => c?.type === type) : undefined
    return { url, status, challenge, retryAtMs: response.retryAtMs }
  } catch (caught) {
    // Boulder does not return an expired authorization. The order's own error is then the reason.
    if (orderStatus === 'invalid' && isRefusal(caught)) return null
    throw caught
  }
}

/** Asks the CA to validate, unless it already does. */
async function postChallenge(
  client: AcmeClient,
  { url, challenge }: Authorization,
  type: ChallengeType,
): Promise<void> {
  if (!challenge) throw notOffered(type)
  if (challenge.status !== 'pending') return
  try {
    await client.post(challenge.url, {})
  } catch (caught) {
    // An earlier attempt may have posted it. Boulder answers 409 while it validates, and 400 after a failure.
    if (!isRefusal(caught)) throw caught
    if (caught.fields.status === 409) return
    const current = await readAuthorization(client, [url], 'pending', type)
    if (current?.status === 'pending' && current.challenge?.status === 'pending') throw caught
  }
}

/** Null if the order is not ready: an earlier attempt has finalized it, or the CA's replicas disagree. */
async function finalizeOrder(
  client: AcmeClient,
  url: string,
  { name, order }: { readonly name: string; readonly order: DomainOrder },
): Promise<AcmeResponse | null> {
  try {
    return await client.post(url, { csr: (await signingRequest(name, order.key)).toString('base64url') })
  } catch (caught) {
    if (!isRefusal(caught)) throw caught
    if (caught.fields.type === 'orderNotReady') return null
    if (caught.fields.status === 404) throw new AcmeError('unreadable', caught.message, caught.fields)
    // Not every CA answers a repeated request with orderNotReady.
    const current = await read(client, order.url)
    if (['processing', 'valid'].includes(jsonOf<OrderJson>(current).status ?? '')) return current
    throw caught
  }
}

/** The period in which the CA wants a certificate renewed. */
export interface RenewalWindow {
  readonly startMs: number
  readonly endMs: number
  /** When to ask again; null if the CA does not say. */
  readonly retryAtMs: number | null
}

/** Asks for a certificate's renewal window (RFC 9773, 4.2); null if the CA has no ARI, or sends an invalid window. */
export async function fetchRenewalWindow(client: AcmeClient, chain: string): Promise<RenewalWindow | null> {
  const { renewalInfo } = await client.directory()
  const id = typeof renewalInfo === 'string' ? renewalId(chain) : null
  if (!renewalInfo || !id) return null
  const response = await client.get(`${renewalInfo.replace(/\/$/, '')}/${id}`)
  const { suggestedWindow } = jsonOf<{ suggestedWindow: { start?: string; end?: string } }>(response)
  const [startMs, endMs] = [Date.parse(suggestedWindow?.start ?? ''), Date.parse(suggestedWindow?.end ?? '')]
  return startMs < endMs ? { startMs, endMs, retryAtMs: response.retryAtMs } : null
}
