// Tests each new version of the DNS provider's secret. An order does not show that it works: a CA that has validated a name
// recently asks for no record, so a wrong token would stay unnoticed until a later renewal.
import type { DnsCredentialsCheck, GatewayState } from '#proto'
import type { DnsSolver } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { testRecords } from './dns-checks.js'
import { dnsProviderOf } from './dns-settings.js'

const currentSecretId = (view: ReadView, { spec }: GatewayState): string =>
  (spec?.dns && view.byName('secret', spec.dns.credentialsSecret)?.id) || ''

/** The result for settings that `gateway enable` has tested. */
export const passedCheck = (view: ReadView, gateway: GatewayState): DnsCredentialsCheck | null =>
  gateway.spec?.dns ? { secretId: currentSecretId(view, gateway), error: '' } : null

/** Why the current version of the secret does not work; "" if it does, and null if it has not been tested. */
export function credentialsError(view: ReadView, gateway: GatewayState): string | null {
  const secretId = currentSecretId(view, gateway)
  if (secretId === '') return ''
  return gateway.dnsCredentialsCheck?.secretId === secretId ? gateway.dnsCredentialsCheck.error : null
}

/** Creates and removes a record for each domain, and stores the result. No DNS-01 order may run meanwhile. */
export async function checkCredentials(
  gateway: GatewayState,
  { store, solver }: { readonly store: Store; readonly solver: DnsSolver },
  signal: AbortSignal,
): Promise<void> {
  const view = store.view()
  const error = await testRecords(solver, dnsProviderOf(view, gateway.spec!), gateway.spec!.dns!.domains, signal)
  signal.throwIfAborted()
  if (error === credentialsError(view, gateway)) return
  const dnsCredentialsCheck = { secretId: currentSecretId(view, gateway), error }
  await store.update((tx) => {
    const cluster = tx.cluster()!
    if (cluster.gateway?.revision === gateway.revision)
      tx.update('cluster', { ...cluster, gateway: { ...cluster.gateway, dnsCredentialsCheck } })
  })
}
