import { createSecureContext } from 'node:tls'
import { Gateway, type Secret } from '#proto'
import { proxySettingsOf } from '../../common/index.js'
import { OutboundAgent } from '../../common/outbound.js'
import { type Feature, forComponent, type LoopModules } from '../feature/index.js'
import type { DnsSolver } from '../objects/index.js'
import { admitErrorLimit, releaseProblems } from '../releases/index.js'
import { admitAddressJob, admitPublicAddress } from './address-admission.js'
import { addressProblems } from './address-problems.js'
import { AddressReconciler } from './address-reconciler.js'
import { DnsChecks, LegoMonitor } from './dns-checks.js'
import { recordProblems } from './domain-records.js'
import { failingDomainProblems } from './failing-domains.js'
import { GatewayControl } from './gateway-control.js'
import { admitHold, holdProblems } from './hold-checks.js'
import { HoldReconciler } from './hold-reconciler.js'
import { CertificateIssuer } from './issuer.js'
import { Lego } from './lego.js'
import { gatewayProblems } from './problems.js'
import { SYSTEM_DNS } from './reachability.js'
import { DomainReconciler } from './reconciler.js'
import { RecordMonitor } from './record-monitor.js'
import { ignoredOptionProblems } from './route-options.js'
import { maintenanceProblems } from './stack-maintenance.js'
import {
  admitDomains,
  checkFileRemoval,
  checkFileUpdate,
  checkSecretForDomains,
  checkSecretRemoval,
  domainWarnings,
} from './validate.js'

/** The HTTPS gateway, with its domains and their certificates. */
export const gateway: Feature<GatewayControl> = {
  admission: {
    validateService(tx, change) {
      const { next, nowMs } = change
      admitAddressJob(tx, change)
      admitErrorLimit(next)
      admitHold(next)
      admitDomains(tx, { id: next.id, spec: next.spec! }, nowMs)
    },
    validateNode: admitPublicAddress,
    serviceWarnings: (view, service) => domainWarnings(view, service.id),
    validatePayload(view, kind, object, nowMs) {
      if (kind === 'secret') checkSecretForDomains(view, object as Secret, nowMs)
      checkFileUpdate(view, kind, object.spec?.annotations?.name ?? '')
    },
    validatePayloadRemoval(view, kind, name) {
      if (kind === 'secret') checkSecretRemoval(view, name)
      checkFileRemoval(view, kind, name)
    },
  },
  problems: [
    gatewayProblems,
    recordProblems,
    failingDomainProblems,
    releaseProblems,
    addressProblems,
    holdProblems,
    ignoredOptionProblems,
    maintenanceProblems,
  ],
  api: {
    service: Gateway,
    create: (modules) => new GatewayControl(modules, new DnsChecks({ ...modules, solver: solverOf(modules) })),
  },
  startLoops(given, { dnsChecks }) {
    const modules = forComponent(given, 'domains')
    return [
      new DomainReconciler(modules),
      new CertificateIssuer({
        ...modules,
        probe: SYSTEM_DNS.probe,
        createAgent: createAcmeAgent,
        ...given.acme,
        solver: solverOf(modules),
      }),
      new HoldReconciler(forComponent(given, 'holds')),
      new AddressReconciler(forComponent(given, 'addresses')),
      new RecordMonitor(given.acme ?? SYSTEM_DNS, modules),
      new LegoMonitor(dnsChecks!, modules),
    ]
  },
}

const solverOf = (modules: Pick<LoopModules, 'acme' | 'clock' | 'logger'>): DnsSolver =>
  modules.acme?.solver ?? new Lego(process.env, modules)

/** The daemon puts its proxy settings into the environment (daemon/proxies.ts). */
export const createAcmeAgent = (ca: string): OutboundAgent =>
  new OutboundAgent(
    proxySettingsOf(process.env),
    ca === '' ? null : { connect: { secureContext: createSecureContext({ ca }) } },
  )
