import { createSecureContext } from 'node:tls'
import { proxySettingsOf } from '../../common/index.js'
import { OutboundAgent } from '../../common/outbound.js'
import { CertificateIssuer, type IssuerModules } from './issuer.js'
import { probeDomain } from './reachability.js'
import { DomainReconciler } from './reconciler.js'

export { type GatewayApi, GatewayControl } from './gateway-control.js'
export type { DomainExplanation, DomainSummary, GatewaySummary } from './summaries.js'

/** Starts the leader's components for domains and their certificates. */
export function startDomains(modules: Omit<IssuerModules, 'probe' | 'createAgent'>): { stop(): Promise<void> } {
  const reconciler = new DomainReconciler(modules)
  const issuer = new CertificateIssuer({ ...modules, probe: probeDomain, createAgent: createAcmeAgent })
  return { stop: async () => void (await Promise.all([reconciler.stop(), issuer.stop()])) }
}

/** The daemon puts its proxy settings into the environment (daemon/proxies.ts). */
export const createAcmeAgent = (ca: string): OutboundAgent =>
  new OutboundAgent(
    proxySettingsOf(process.env),
    ca === '' ? null : { connect: { secureContext: createSecureContext({ ca }) } },
  )
