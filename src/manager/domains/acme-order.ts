import { DomainOrder } from '#proto'
import type { Clock } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { type AcmeClient, AcmeError, type AcmeProblem, type AcmeResponse, jsonOf, problemText } from './acme-client.js'
import { newKey } from './certificate.js'
import { ACME_POLL_TIMEOUT_MS } from './options.js'
import { renewalId, signingRequest } from './x509.js'

const POLL_MIN_MS = 250
const POLL_MAX_MS = 5_000

interface OrderJson {
  readonly status: string
  readonly authorizations: readonly string[]
  readonly finalize: string
  readonly certificate: string
  readonly error: AcmeProblem
}

interface AuthorizationJson {
  readonly status: string
  readonly challenges: readonly {
    readonly type?: string
    readonly url: string
    readonly status?: string
    readonly error?: AcmeProblem
  }[]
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
    if (id && e instanceof AcmeError && e.kind === 'refused') return client.post(newOrder, payload)
    throw e
  })
  return DomainOrder.create({ directory: client.options.directory, url: response.location, key: newKey() })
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
  { name, order }: { readonly name: string; readonly order: DomainOrder },
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<string> {
  const deadlineMs = clock.monotonic() + ACME_POLL_TIMEOUT_MS
  let pollMs = POLL_MIN_MS
  let response = await client.post(order.url, null)
  for (;;) {
    const { status, authorizations, finalize = '', certificate = '', error } = jsonOf<OrderJson>(response)
    const urls = Array.isArray(authorizations) ? (authorizations as string[]).slice(0, 1) : []
    if (status === 'valid') return (await client.post(certificate, null)).text
    if (status === 'pending' || status === 'invalid')
      for (const url of urls) await authorize(client, url, status === 'pending')
    if (status === 'ready') {
      response = await finalizeOrder(client, finalize, { name, order })
      if (jsonOf<OrderJson>(response).status === 'valid') continue
    } else if (status !== 'pending' && status !== 'processing')
      throw new AcmeError('refused', `the order is ${printable(String(status), 20)}: ${problemText(error)}`)
    const waitMs = Math.max(pollMs, (response.retryAtMs ?? 0) - clock.now())
    if (clock.monotonic() + waitMs > deadlineMs)
      throw new AcmeError('unavailable', `the CA has not completed the order yet: it is ${status}`, {
        retryAtMs: response.retryAtMs,
      })
    await clock.sleep(waitMs, signal)
    pollMs = Math.min(POLL_MAX_MS, pollMs * 2)
    response = await client.post(order.url, null)
  }
}

/** Asks the CA to validate, unless it already does. Gateways compute the response themselves, so none is deployed. */
async function authorize(client: AcmeClient, url: string, mayStart: boolean): Promise<void> {
  const { status, challenges } = jsonOf<AuthorizationJson>(await client.post(url, null))
  const challenge = Array.isArray(challenges)
    ? (challenges as AuthorizationJson['challenges']).find((c) => c?.type === 'http-01')
    : undefined
  if (status === 'invalid')
    throw new AcmeError('validation', `the CA could not validate the domain: ${problemText(challenge?.error)}`)
  if (status !== 'pending' || !mayStart) return
  if (!challenge) throw new AcmeError('refused', 'the CA does not offer the HTTP-01 challenge for this name')
  if (challenge.status === 'pending') await client.post(challenge.url, {})
}

async function finalizeOrder(
  client: AcmeClient,
  url: string,
  { name, order }: { readonly name: string; readonly order: DomainOrder },
): Promise<AcmeResponse> {
  try {
    return await client.post(url, { csr: (await signingRequest(name, order.key)).toString('base64url') })
  } catch (caught) {
    // The previous leader's request has arrived in the meantime.
    if (caught instanceof AcmeError && caught.fields.type === 'orderNotReady') return client.post(order.url, null)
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
